/**
 * Ends writers of a volume: at once, or when the agent cannot any more because it was killed, is frozen or starved. For that a small shell of
 * its own watches files that the agent leaves, one a volume with a deadline and what its writers are known by. It ends some time after the last
 * one went, and is started anew with the next; a new agent carries on with the files of the old one.
 *
 * Who writes is told by the kernel (`writers.ts`), so nothing is missed that an engine was about to start. The volume can only be read from then on,
 * until the right to write is renewed: what starts late writes nothing that would be lost, or that another machine does not expect. Of this machine's btrfs
 * that is a property of the subvolume; of others their mounts here are made read-only, which containers inherit, and listed in a file to be undone.
 *
 * The time of a file `VOLUME.ended` is when that happened last: those containers are not to blame for their end.
 */
import { spawn } from 'node:child_process';
import { mkdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { runOrThrow, type Command } from '../../../host/command.js';
import { KeyedMutex } from '../keyed-mutex.js';
import { mountPoints } from '../mounts.js';
import { checkVolumeName, refusesWrites } from '../pool/volume-pool.js';

/**
 * `end PATTERN` kills until nobody is left. Drivers and programs that see all of the machine have the volume where the node has it: they are
 * not its users. Nor is any program with the machine's own root that sees it only where the machine itself does: somebody may have mounted it by
 * hand, and then that is every program there is.
 */
const END = `
users() {
  {
    grep -s -e "$1" /proc/self/mountinfo | sed 's/^/own /'
    timeout -s KILL 2 stat -L -c 'root %d:%i %n' /proc/self/root/ /proc/[0-9]*/root/ 2>/dev/null
    grep -H -s -e "$1" /proc/[0-9]*/mountinfo | grep -v -e 'kubernetes.io[~/]csi' -e '/pods/[^/ ]*/volume-subpaths/'
  } | awk '
    $1 == "own" { own[$6] = 1; next }
    { split($1 == "root" ? $3 : $1, path, "/"); pid = path[3] }
    $1 == "root" && pid == "self" { machine = $2; next }
    $1 == "root" { if ($2 != machine) contained[pid] = 1; next }
    !($5 in own) || pid in contained { print pid }' | sort -u
}
end() {
  for round in 1 2 3 4 5 6 7 8 9 10; do
    pids=$(users "$1")
    [ -n "$pids" ] || return 0
    kill -9 $pids 2>/dev/null
    sleep 0.1
  done
  return 1
}
`;
/** `freeze PATTERN FILE`. A mount whose server is gone must not hold up what is to be done for others. */
const FREEZE = `
freeze() {
  grep -s -e "$1" /proc/self/mountinfo | while read -r _ _ _ _ point options _; do
    case $options in rw*) ;; *) continue ;; esac
    printf '%b\\n' "$point" >>"$2"
    timeout -s KILL 2 mount -o remount,bind,ro "$(printf '%b' "$point")"
  done
}
`;
const WATCH = `${END}${FREEZE}
cd "$1" || exit 1
exec 9>lock
flock -n 9 || exit 0
idle=0
while [ $idle -lt 30 ]; do
  idle=$((idle + 1))
  for file in *.hold; do
    [ -e "$file" ] || continue
    idle=0
    read -r up rest </proc/uptime
    pattern= volume=
    { read -r deadline && IFS= read -r pattern; IFS= read -r volume; } <"$file"
    [ -n "$pattern" ] && [ "\${up%%.*}" -ge "$deadline" ] || continue
    # Side by side, and whatever the disk does: it may be full, take no writes, or hang.
    (
      timeout -s KILL 0.5 touch "\${file%.hold}.ended"
      # An engine may still start what it was asked for before: that finds a volume that can only be read, and is killed too.
      if [ -n "$volume" ]; then timeout -s KILL 1 btrfs property set -t subvol "$volume" ro true; else freeze "$pattern" "\${file%.hold}.frozen"; fi
      end "$pattern" && [ "\${up%%.*}" -ge $((deadline + 60)) ] && rm -f "$file"
    ) 9>&- &
  done
  wait
  sleep 1
done
find . -name '*.ended' -mmin +60 -exec rm -f {} +
`;

export class Guard {
  private readonly directory: string;
  /** Taking, renewing and giving back may overlap, and have one file. */
  private readonly turns = new KeyedMutex();
  private startedMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly deps: {
      readonly command: Command;
      readonly monotonicMs: () => number;
      /** What the writers of a volume are known by; undefined while nobody can have it. */
      readonly writersOf: (volume: string) => Promise<string | undefined>;
      /** The btrfs subvolume that is the volume; undefined for others. */
      readonly subvolumeOf: (volume: string) => Promise<string | undefined>;
    },
    dataDir: string,
  ) {
    this.directory = join(dataDir, 'volumes', 'guard');
  }

  /** Whoever writes to the volume is killed in `ms`, unless this is called again. */
  async hold(volume: string, ms: number): Promise<void> {
    checkVolumeName(volume);
    const untilMs = this.deps.monotonicMs() + ms;
    const noted = await this.turns.take(volume, () => this.noteDeadline(volume, untilMs));
    if (!noted) return;
    const { writers, subvolume } = noted;
    this.start();
    if (subvolume === undefined) await this.thaw(volume, writers);
    else if (await refusesWrites(subvolume)) await this.freeze(subvolume, false);
  }

  private async noteDeadline(volume: string, untilMs: number) {
    const writers = await this.deps.writersOf(volume);
    if (writers === undefined) return undefined;
    await mkdir(this.directory, { recursive: true, mode: 0o700 });
    const uptime = Number.parseFloat(await readFile('/proc/uptime', 'utf8'));
    const ms = untilMs - this.deps.monotonicMs();
    const file = join(this.directory, `${volume}.hold`);
    const subvolume = await this.deps.subvolumeOf(volume);
    await writeFile(`${file}.new`, `${Math.floor(uptime + ms / 1000)}\n${writers}\n${subvolume ?? ''}\n`);
    await rename(`${file}.new`, file);
    return { writers, subvolume };
  }

  async release(volume: string): Promise<void> {
    checkVolumeName(volume);
    await this.turns.take(volume, () => rm(join(this.directory, `${volume}.hold`), { force: true }));
    await rm(this.frozenFile(volume), { force: true });
    await rm(this.endedFile(volume), { force: true });
  }

  /** When writers of the volume were last ended here, as the machine's clock says; 0: never. */
  async endedAtMs(volume: string): Promise<number> {
    checkVolumeName(volume);
    const file = await stat(this.endedFile(volume)).catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return undefined;
      throw error;
    });
    return file?.mtimeMs ?? 0;
  }

  /** Resolves when nobody on this machine writes to the volume any more. */
  async end(volume: string): Promise<void> {
    checkVolumeName(volume);
    // Without the note they only start again later: no reason to let them write on.
    await mkdir(this.directory, { recursive: true, mode: 0o700 })
      .then(() => writeFile(this.endedFile(volume), ''))
      .catch(() => undefined);
    const subvolume = await this.deps.subvolumeOf(volume);
    const frozen = subvolume === undefined ? Promise.resolve() : this.freeze(subvolume, true);
    // Whether it could be frozen or not, nobody goes on.
    await frozen.catch(() => undefined);
    const writers = await this.deps.writersOf(volume);
    if (writers !== undefined) {
      const work = subvolume === undefined ? 'freeze "$1" "$2"; end "$1"' : 'end "$1"';
      const script = `${END}${FREEZE}${work}`;
      await runOrThrow(this.deps.command, '/bin/sh', ['-c', script, 'end', writers, this.frozenFile(volume)]);
    }
    await frozen;
  }

  private frozenFile(volume: string): string {
    return join(this.directory, `${volume}.frozen`);
  }

  private endedFile(volume: string): string {
    return join(this.directory, `${volume}.ended`);
  }

  /** Undoes `freeze` for the mounts of a volume that is not of this machine's btrfs. */
  private async thaw(volume: string, writers: string): Promise<void> {
    const file = this.frozenFile(volume);
    const text = await readFile(file, 'utf8').catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return '';
      throw error;
    });
    if (text === '') return;
    // What started in the meantime has a mount of its own that would stay read-only.
    await runOrThrow(this.deps.command, '/bin/sh', ['-c', `${END}end "$1"`, 'end', writers]);
    const mounted = await mountPoints();
    for (const point of new Set(text.split('\n'))) {
      if (mounted.includes(point)) await runOrThrow(this.deps.command, 'mount', ['-o', 'remount,bind,rw', point]);
    }
    await rm(file, { force: true });
  }

  private async freeze(subvolume: string, frozen: boolean): Promise<void> {
    // The whole disk can only be read: no reason to end who reads.
    if (await refusesWrites(dirname(subvolume))) return;
    await runOrThrow(this.deps.command, 'btrfs', ['property', 'set', '-t', 'subvol', subvolume, 'ro', String(frozen)]);
  }

  /** One at a time, which the shell itself sees to: asking again costs little, and it may have been killed. */
  private start(): void {
    const now = this.deps.monotonicMs();
    if (now - this.startedMs < 10_000) return;
    this.startedMs = now;
    const child = spawn('/bin/sh', ['-c', WATCH, 'skein-volume-guard', this.directory], {
      detached: true,
      stdio: 'ignore',
    });
    child.on('error', () => undefined);
    child.unref();
  }
}
