/**
 * Kills the writers of a subject, which is a volume or an exclusive namespace: at once, or at a deadline even if the
 * agent is dead, frozen or starved by then.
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
import { readFileSync } from 'node:fs';
import { mkdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { runOrThrow, type Command } from './command.js';
import { nativeScript } from './native.js';
import { KeyedMutex } from '../base/keyed-mutex.js';
import { mountPoints, refusesWrites } from './mounts.js';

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

export class WriterGuard {
  private readonly directory: string;
  /** Taking, renewing and giving back may overlap, and have one file. */
  private readonly turns = new KeyedMutex();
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
    this.directory = join(dataDir, 'volumes', 'guard');
  }

  /** Whoever writes to the subject is killed in `ms`, unless this is called again. `Infinity` removes the deadline. */
  async hold(subject: string, ms: number): Promise<void> {
    checkName(subject);
    const untilMs = this.deps.monotonicMs() + ms;
    const noted = await this.turns.take(subject, () => this.noteDeadline(subject, untilMs));
    if (!noted) return;
    const { writers, subvolume } = noted;
    if (ms !== Infinity) this.start();
    if (subvolume === undefined) await this.thaw(subject, writers);
    else if (await refusesWrites(subvolume)) await this.freeze(subvolume, false);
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
    const file = join(this.directory, `${subject}.hold`);
    if (ms === Infinity) return rm(file, { force: true }).then(() => ({ writers, subvolume }));
    await writeFile(`${file}.new`, `${Math.floor(uptime + ms / 1000)}\n${writers}\n${subvolume ?? ''}\n`);
    await rename(`${file}.new`, file);
    return { writers, subvolume };
  }

  /** The time until the deadline that this agent or an earlier one has set; undefined without a deadline. */
  async remainingMs(subject: string): Promise<number | undefined> {
    checkName(subject);
    const file = join(this.directory, `${subject}.hold`);
    const deadline = Number.parseInt(await readFile(file, 'utf8').catch(() => ''), 10);
    const uptime = uptimeSeconds();
    return Number.isNaN(deadline) ? undefined : (deadline - uptime) * 1000;
  }

  async release(subject: string): Promise<void> {
    checkName(subject);
    await this.turns.take(subject, () => rm(join(this.directory, `${subject}.hold`), { force: true }));
    await rm(this.frozenFile(subject), { force: true });
    await rm(this.endedFile(subject), { force: true });
  }

  /** When writers of the subject were last ended here, by the machine's clock; 0 means never. */
  async endedAtMs(subject: string): Promise<number> {
    checkName(subject);
    const file = await stat(this.endedFile(subject)).catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return undefined;
      throw error;
    });
    return file?.mtimeMs ?? 0;
  }

  /** Resolves when no process on this machine writes to the subject any more. */
  async end(subject: string): Promise<void> {
    await this.noteEnd(subject);
    const subvolume = await this.deps.subvolumeOf(subject);
    const frozen = subvolume === undefined ? Promise.resolve() : this.freeze(subvolume, true);
    // The writers are stopped whether or not the subvolume could be frozen.
    await frozen.catch(() => undefined);
    const writers = await this.deps.writersOf(subject);
    if (writers !== undefined) {
      const work = subvolume === undefined ? ['freeze', writers, this.frozenFile(subject)] : ['end', writers];
      await runOrThrow(this.deps.command, '/bin/sh', guardArguments(...work));
    }
    await frozen;
  }

  /** Kills the processes whose mounts match, and leaves the subject itself as it is. */
  async kill(subject: string, mounts: string): Promise<void> {
    await this.noteEnd(subject);
    await runOrThrow(this.deps.command, '/bin/sh', guardArguments('end', mounts));
  }

  private async noteEnd(subject: string): Promise<void> {
    checkName(subject);
    // Without the record, writers only restart later, so a failure here is no reason to let them keep writing.
    await mkdir(this.directory, { recursive: true, mode: 0o700 })
      .then(() => writeFile(this.endedFile(subject), ''))
      .catch(() => undefined);
  }

  private frozenFile(subject: string): string {
    return join(this.directory, `${subject}.frozen`);
  }

  private endedFile(subject: string): string {
    return join(this.directory, `${subject}.ended`);
  }

  /** Undoes `freeze` for the mounts of a volume that is not of this machine's btrfs. */
  private async thaw(subject: string, writers: string): Promise<void> {
    const file = this.frozenFile(subject);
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

  /**
   * Starts the guard shell, which itself ensures that only one runs. Repeating this is cheap, and the shell may have
   * been killed.
   */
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
