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
import { nativeScript } from '../../../host/native.js';
import { KeyedMutex } from '../keyed-mutex.js';
import { mountPoints } from '../mounts.js';
import { checkVolumeName, refusesWrites } from '../pool/volume-pool.js';

const guardArguments = (...words: readonly string[]): string[] => [
  '-c',
  nativeScript('shell/volume-guard.sh'),
  'skein-volume-guard',
  ...words,
];

export class VolumeGuard {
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

  /** Whoever writes to the volume is killed in `ms`, unless this is called again. `Infinity` removes the deadline. */
  async hold(volume: string, ms: number): Promise<void> {
    checkVolumeName(volume);
    const untilMs = this.deps.monotonicMs() + ms;
    const noted = await this.turns.take(volume, () => this.noteDeadline(volume, untilMs));
    if (!noted) return;
    const { writers, subvolume } = noted;
    if (ms !== Infinity) this.start();
    if (subvolume === undefined) await this.thaw(volume, writers);
    else if (await refusesWrites(subvolume)) await this.freeze(subvolume, false);
  }

  /** Sets a deadline only if there is none, and leaves a fenced volume read-only. */
  async ensureDeadline(volume: string, ms: number): Promise<void> {
    const untilMs = this.deps.monotonicMs() + ms;
    await this.turns.take(volume, async () => {
      if ((await this.remainingMs(volume)) === undefined) await this.noteDeadline(volume, untilMs);
    });
    this.start();
  }

  private async noteDeadline(volume: string, untilMs: number) {
    const writers = await this.deps.writersOf(volume);
    if (writers === undefined) return undefined;
    await mkdir(this.directory, { recursive: true, mode: 0o700 });
    const uptime = Number.parseFloat(await readFile('/proc/uptime', 'utf8'));
    const ms = untilMs - this.deps.monotonicMs();
    const file = join(this.directory, `${volume}.hold`);
    const subvolume = await this.deps.subvolumeOf(volume);
    if (ms === Infinity) return rm(file, { force: true }).then(() => ({ writers, subvolume }));
    await writeFile(`${file}.new`, `${Math.floor(uptime + ms / 1000)}\n${writers}\n${subvolume ?? ''}\n`);
    await rename(`${file}.new`, file);
    return { writers, subvolume };
  }

  /** Until the deadline that this agent or an earlier one has set; undefined without one. */
  async remainingMs(volume: string): Promise<number | undefined> {
    checkVolumeName(volume);
    const file = join(this.directory, `${volume}.hold`);
    const deadline = Number.parseInt(await readFile(file, 'utf8').catch(() => ''), 10);
    const uptime = Number.parseFloat(await readFile('/proc/uptime', 'utf8'));
    return Number.isNaN(deadline) ? undefined : (deadline - uptime) * 1000;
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
    await this.noteEnd(volume);
    const subvolume = await this.deps.subvolumeOf(volume);
    const frozen = subvolume === undefined ? Promise.resolve() : this.freeze(subvolume, true);
    // Whether it could be frozen or not, nobody goes on.
    await frozen.catch(() => undefined);
    const writers = await this.deps.writersOf(volume);
    if (writers !== undefined) {
      const work = subvolume === undefined ? ['freeze', writers, this.frozenFile(volume)] : ['end', writers];
      await runOrThrow(this.deps.command, '/bin/sh', guardArguments(...work));
    }
    await frozen;
  }

  /** Kills the processes whose mounts match, and leaves the volume itself as it is. */
  async kill(volume: string, mounts: string): Promise<void> {
    await this.noteEnd(volume);
    await runOrThrow(this.deps.command, '/bin/sh', guardArguments('end', mounts));
  }

  private async noteEnd(volume: string): Promise<void> {
    checkVolumeName(volume);
    // Without the note they only start again later: no reason to let them write on.
    await mkdir(this.directory, { recursive: true, mode: 0o700 })
      .then(() => writeFile(this.endedFile(volume), ''))
      .catch(() => undefined);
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
    await runOrThrow(this.deps.command, '/bin/sh', guardArguments('end', writers));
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
    const child = spawn('/bin/sh', guardArguments('watch', this.directory), {
      detached: true,
      stdio: 'ignore',
    });
    child.on('error', () => undefined);
    child.unref();
  }
}
