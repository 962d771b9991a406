/**
 * Fences the writers of a subject, which is a volume or an exclusive namespace: at once, or at a deadline even if the
 * agent is dead, frozen or starved by then. At the deadline a namespace's containers are killed. A volume's writers are
 * frozen, and continue with the next deadline: the caller must end them first if another node had the volume meanwhile.
 *
 * A shell process watches one file for each subject, which holds its deadline and a pattern for its writers. The shell
 * exits some time after the last file is removed, and starts again with the next. A new agent uses the old one's files.
 *
 * The kernel says who writes (`writers.ts`), so a container that an engine was about to start is not missed. A fenced
 * volume stays read-only until the right to write is renewed. For a btrfs subvolume that is its `ro` property; the
 * mounts of other volumes are remounted, and listed in a file so that this can be undone.
 *
 * The time of the file `SUBJECT.ended` is when writers were last killed. Those containers did not fail by themselves.
 */
import { spawn } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { mkdir, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { runOrThrow, type Command } from './command.js';
import { nativeScript } from './native.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { refusesWrites } from './mounts.js';

const guardArguments = (...words: readonly string[]): string[] => [
  '-c',
  nativeScript('shell/volume-guard.sh'),
  'skein-volume-guard',
  ...words,
];

/** The name becomes that of a file. */
function checkName(subject: string): void {
  if (!/^[a-z0-9][a-z0-9.-]{0,252}$/.test(subject)) throw new Error(`invalid name ${JSON.stringify(subject)}`);
}

/** The clock of the shell. Reading it never blocks. */
const uptimeSeconds = (): number => Number.parseFloat(readFileSync('/proc/uptime', 'utf8'));

/** No subject's name ends like this. */
const INSTANT = '@instant';

const directoryIn = (dataDir: string) => join(dataDir, 'volumes', 'guard');

const unlessMissing = (error: NodeJS.ErrnoException): undefined => {
  if (error.code !== 'ENOENT') throw error;
};

/** The names of the subjects that have a file with this suffix. */
async function subjectsWith(directory: string, suffix: string): Promise<string[]> {
  const files = (await readdir(directory).catch(unlessMissing)) ?? [];
  return files.filter((file) => file.endsWith(suffix)).map((file) => file.slice(0, -suffix.length));
}

/** The shell itself ensures that only one runs. */
function startWatcher(directory: string): void {
  const child = spawn('/bin/sh', guardArguments('watch', directory), { detached: true, stdio: 'ignore' });
  child.on('error', () => undefined);
  child.unref();
}

/**
 * Replaces the watcher of an earlier release, which would kill writers while this build's agent starts. That release's
 * agent works with either. Never rejects.
 */
export async function takeOverGuard(dataDir: string): Promise<void> {
  const held = await subjectsWith(directoryIn(dataDir), '.hold').catch(() => []);
  if (held.length > 0) startWatcher(directoryIn(dataDir));
}

export class WriterGuard {
  private readonly directory: string;
  /** Taking, renewing and giving back may overlap, and have one file. */
  private readonly turns = new KeyedMutex();
  /** The deadlines that this agent has set, by its monotonic clock. */
  private readonly deadlines = new Map<string, number>();
  private startedMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly deps: {
      readonly command: Command;
      readonly monotonicMs: () => number;
      /** Returns what identifies the writers of a subject; undefined while no process can have it. */
      readonly writersOf: (subject: string) => Promise<string | undefined>;
      /** The btrfs subvolume that is the subject; undefined for others. */
      readonly subvolumeOf: (subject: string) => Promise<string | undefined>;
    },
    dataDir: string,
  ) {
    this.directory = directoryIn(dataDir);
  }

  /** Whoever writes to the subject is fenced in `ms`, unless this is called again. `Infinity` removes the deadline. */
  async hold(subject: string, ms: number): Promise<void> {
    checkName(subject);
    const untilMs = this.deps.monotonicMs() + ms;
    const noted = await this.turns.take(subject, () => this.noteDeadline(subject, untilMs));
    if (!noted) return;
    const { writers, subvolume } = noted;
    if (ms !== Infinity) this.start();
    const isMarked = ['.paused', '.lapsed', '.frozen'].some((suffix) => existsSync(this.file(subject, suffix)));
    if (isMarked || (subvolume !== undefined && (await refusesWrites(subvolume))))
      await this.run('resume', this.file(subject), writers, subvolume ?? '');
  }

  /** Freezes the writers without waiting for the watcher, unless a call of {@link hold} has come first. */
  async pause(subject: string): Promise<void> {
    await this.turns.take(subject, async () => {
      const nowMs = this.deps.monotonicMs();
      if ((this.deadlines.get(subject) ?? nowMs) <= nowMs) await this.noteDeadline(subject, nowMs);
    });
    this.start();
    await this.run('fence', this.file(subject));
  }

  /** The subjects that have frozen writers. */
  async paused(): Promise<string[]> {
    return (await subjectsWith(this.directory, '.paused')).filter((subject) => !subject.endsWith(INSTANT));
  }

  /**
   * Takes read-only snapshots of subvolumes while all their writers are frozen, and thaws none that is fenced. Resolves
   * with the paths of their cgroups.
   */
  async snapshotFrozen(parts: readonly { volume: string; source: string; path: string }[]): Promise<string> {
    const writers = await Promise.all(parts.map(({ volume }) => this.deps.writersOf(volume)));
    const pattern = writers.filter((one) => one !== undefined).join('\\|');
    const paths = parts.flatMap(({ source, path }) => [source, path]);
    await mkdir(this.directory, { recursive: true, mode: 0o700 });
    // The watcher thaws them if the shell is killed.
    this.start();
    const name = this.file(parts[0]?.volume ?? '', INSTANT);
    const args = guardArguments('instant', name, pattern, '', ...paths);
    const { code, stdout, stderr } = await this.deps.command.run('/bin/sh', args);
    if (code === 0) return stdout;
    throw new Error(`no snapshots of one instant: ${stderr.trim() || 'a container started, or it took too long'}`);
  }

  /** Sets a deadline only if there is none, and leaves a fenced volume read-only. */
  async ensureDeadline(subject: string, ms: number): Promise<void> {
    const untilMs = this.deps.monotonicMs() + ms;
    await this.turns.take(subject, async () => {
      if ((await this.remainingMs(subject)) === undefined) await this.noteDeadline(subject, untilMs);
    });
    this.start();
  }

  /** The old deadline approaches meanwhile, and each step waits for a turn of the event loop: there are few. */
  private async noteDeadline(subject: string, untilMs: number) {
    const [writers, subvolume] = await Promise.all([this.deps.writersOf(subject), this.deps.subvolumeOf(subject)]);
    if (writers === undefined) return undefined;
    await mkdir(this.directory, { recursive: true, mode: 0o700 });
    const uptime = uptimeSeconds();
    const ms = untilMs - this.deps.monotonicMs();
    const file = this.file(subject, '.hold');
    if (ms === Infinity) await rm(file, { force: true });
    else {
      await writeFile(`${file}.new`, `${Math.floor(uptime + ms / 1000)}\n${writers}\n${subvolume ?? ''}\n`);
      await rename(`${file}.new`, file);
    }
    this.deadlines.set(subject, untilMs);
    return { writers, subvolume };
  }

  /** The time until the deadline that this agent or an earlier one has set; undefined without a deadline. */
  async remainingMs(subject: string): Promise<number | undefined> {
    const file = this.file(subject, '.hold');
    const deadline = Number.parseInt(await readFile(file, 'utf8').catch(() => ''), 10);
    const uptime = uptimeSeconds();
    return Number.isNaN(deadline) ? undefined : (deadline - uptime) * 1000;
  }

  async release(subject: string): Promise<void> {
    await this.turns.take(subject, async () => {
      // Without a deadline they would continue.
      if (existsSync(this.file(subject, '.paused'))) await this.end(subject);
      await this.remove(subject, '.lapsed', '.hold', '.frozen', '.ended', '.lock');
      this.deadlines.delete(subject);
    });
  }

  /** When writers of the subject were last ended here, by the machine's clock; 0 means never. */
  async endedAtMs(subject: string): Promise<number> {
    const file = await stat(this.file(subject, '.ended')).catch(unlessMissing);
    return file?.mtimeMs ?? 0;
  }

  /** Resolves when no process on this machine writes to the subject any more. */
  async end(subject: string): Promise<void> {
    await this.noteEnd(subject);
    const subvolume = await this.deps.subvolumeOf(subject);
    const sealed = subvolume === undefined ? Promise.resolve() : this.seal(subvolume);
    // The writers are stopped whether or not the subvolume could be made read-only.
    await sealed.catch(() => undefined);
    const writers = await this.deps.writersOf(subject);
    if (writers !== undefined)
      await (subvolume === undefined ? this.run('seal', this.file(subject), writers) : this.run('end', writers));
    if (existsSync(this.file(subject, '.paused'))) await this.remove(subject, '.paused');
    await sealed;
  }

  /** Kills the processes whose mounts match, and leaves the subject itself as it is. */
  async kill(subject: string, mounts: string): Promise<void> {
    await this.noteEnd(subject);
    await this.run('end', mounts);
  }

  private async noteEnd(subject: string): Promise<void> {
    checkName(subject);
    // Without the record, writers only restart later, so a failure here is no reason to let them keep writing.
    await mkdir(this.directory, { recursive: true, mode: 0o700 })
      .then(() => writeFile(this.file(subject, '.ended'), ''))
      .catch(() => undefined);
  }

  /** The shell's head comment lists the suffixes. */
  private file(subject: string, suffix = ''): string {
    checkName(subject);
    return join(this.directory, subject + suffix);
  }

  private async remove(subject: string, ...suffixes: readonly string[]): Promise<void> {
    for (const suffix of suffixes) await rm(this.file(subject, suffix), { force: true });
  }

  private async run(...words: readonly string[]): Promise<void> {
    await runOrThrow(this.deps.command, '/bin/sh', guardArguments(...words));
  }

  private async seal(subvolume: string): Promise<void> {
    // The whole disk can only be read: no reason to end who reads.
    if (await refusesWrites(dirname(subvolume))) return;
    await runOrThrow(this.deps.command, 'btrfs', ['property', 'set', '-t', 'subvol', subvolume, 'ro', 'true']);
  }

  /** Repeating this is cheap, and the watcher may have been killed. */
  private start(): void {
    const now = this.deps.monotonicMs();
    if (now - this.startedMs < 10_000) return;
    this.startedMs = now;
    startWatcher(this.directory);
  }
}
