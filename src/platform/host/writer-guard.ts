/**
 * Fences the writers of a subject, which is a volume or an exclusive namespace: at once, or at a deadline even if the
 * agent is dead, frozen or starved by then. At the deadline a namespace's containers are killed. A volume's writers are
 * frozen, and continue with the next deadline: the caller must end them first if another node had the volume meanwhile.
 *
 * A resident program (native/src/guard) watches one file for each subject, which holds its deadline and a pattern for
 * its writers. It is started before the first deadline is accepted. From then on, neither a renewal nor a fence needs a
 * new process or a disk. The files are in memory, and are accessed synchronously because a slow disk can occupy the
 * thread pool. A data directory must have only one `WriterGuard`, since each replaces the other's program.
 *
 * The kernel says who writes (`writers.ts`), so a container that an engine was about to start is not missed. A fenced
 * volume stays read-only until the right to write is renewed. For a btrfs subvolume that is its `ro` property; the
 * mounts of other volumes are remounted, and listed in a file so that this can be undone.
 *
 * The time of the file `SUBJECT.ended` is when writers were last killed. Those containers did not fail by themselves.
 */
import { existsSync, readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { systemCommand, type Command } from './command.js';
import { guardDirectoryIn, watchersOf } from './guard-directory.js';
import { GuardError, GuardProcess, joinFields, type Answer } from './guard-process.js';
import { refusesWrites } from './mounts.js';

/** No subject's name ends like this. */
const INSTANT = '@instant';
const FENCE_SUFFIXES = ['.paused', '.lapsed', '.frozen'];
/** How long the pool may take to make a volume writable or read-only. */
const DISK_WAIT_MS = 30_000;
/** A renewal or a freeze waits only this long for that, and the guard completes it afterwards. */
const BRIEF_WAIT_MS = 3_000;
/** A subvolume that is writable is not looked at with every renewal. */
const LOOK_AGAIN_MS = 10_000;
const SNAPSHOT_FREEZE_MS = 20_000;
/** The pauses between these tries add up to about two seconds. */
const KILL_TRIES = 28;

/** The name becomes that of a file. */
function checkName(subject: string): void {
  if (!/^[a-z0-9][a-z0-9.-]{0,252}$/.test(subject)) throw new Error(`invalid name ${JSON.stringify(subject)}`);
}

/** The clock of the guard. Reading it never blocks. */
const uptimeSeconds = (): number => Number.parseFloat(readFileSync('/proc/uptime', 'utf8'));

/** The names of the subjects that have a file with this suffix. */
const subjectsWith = (directory: string, suffix: string): string[] =>
  (existsSync(directory) ? readdirSync(directory) : [])
    .filter((file) => file.endsWith(suffix))
    .map((file) => file.slice(0, -suffix.length));

const WHY_NO_INSTANT = new Map([
  ['ESTALE', 'a container started meanwhile'],
  ['ETIME', 'it took too long'],
]);

function checkInstant({ error, text }: Answer, what: string): string {
  if (error) throw new GuardError(`${what}: ${WHY_NO_INSTANT.get(error) ?? 'it failed'}`, error);
  return text;
}

/**
 * Starts a guard if there are deadlines and none runs, since an agent takes a while to set its own. Never rejects: the
 * agent tries again then.
 */
export async function ensureGuard(dataDir: string): Promise<void> {
  const directory = guardDirectoryIn(dataDir);
  const guard = new GuardProcess(systemCommand, directory);
  const startIfNeeded = async () => {
    if (subjectsWith(directory, '.hold').length > 0 && !watchersOf(directory).some(({ isCurrent }) => isCurrent))
      await guard.start();
  };
  await startIfNeeded().catch(() => undefined);
  guard.disconnect();
}

/**
 * Kills the writers that are frozen past their deadline, and resolves with their subjects. Those stay fenced. Call it
 * only before this agent's `WriterGuard` is used.
 */
export async function killFencedWriters(dataDir: string): Promise<string[]> {
  const directory = guardDirectoryIn(dataDir);
  const held = subjectsWith(directory, '.hold');
  const subjects = subjectsWith(directory, '.paused').filter((subject) => held.includes(subject));
  const guard = new GuardProcess(systemCommand, directory);
  try {
    for (const subject of subjects) {
      const [, writers = ''] = readFileSync(join(directory, `${subject}.hold`), 'utf8').split('\n');
      await killUsers(guard, subject, writers);
    }
    return subjects;
  } finally {
    guard.disconnect();
  }
}

async function killUsers(guard: GuardProgram, subject: string, mounts: string): Promise<void> {
  for (let tries = 1; (await guard.ask('kill', subject, Math.min(100, 5 * tries), mounts)).error; tries++)
    if (tries === KILL_TRIES) throw new GuardError(`the processes that use ${subject} do not exit`, 'EAGAIN');
}

export type GuardProgram = Pick<GuardProcess, 'start' | 'ask'>;

interface Held {
  /** By this agent's monotonic clock. */
  untilMs: number;
  writers: string;
  subvolume: string | undefined;
  isLookingAtDisk?: boolean;
  /** When its subvolume was last found writable. */
  writableMs?: number;
}

export class WriterGuard {
  private readonly directory: string;
  private readonly process: GuardProgram;
  /** Taking, renewing and giving back may overlap, and have one file. */
  private readonly turns = new KeyedMutex();
  /** The deadlines that this agent has set. */
  private readonly held = new Map<string, Held>();
  /** Subjects that this agent has made read-only, and that the next deadline must make writable. */
  private readonly sealed = new Set<string>();
  private freezes = 0;

  constructor(
    private readonly deps: {
      readonly command: Command;
      readonly monotonicMs: () => number;
      /** Reaches the guard of a directory; a {@link GuardProcess} unless given. */
      readonly guardOf?: (directory: string) => GuardProgram;
      /** Returns what identifies the writers of a subject; undefined while no process can have it. */
      readonly writersOf: (subject: string) => Promise<string | undefined> | string | undefined;
      /** The btrfs subvolume that is the subject; undefined for others. It may wait for a disk. */
      readonly subvolumeOf: (subject: string) => Promise<string | undefined>;
    },
    dataDir: string,
  ) {
    this.directory = guardDirectoryIn(dataDir);
    this.process = deps.guardOf?.(this.directory) ?? new GuardProcess(deps.command, this.directory);
  }

  /**
   * Whoever writes to the subject is fenced in `ms`, unless this is called again. `Infinity` removes the deadline. Only
   * the first call for a subject, and the first after {@link end}, wait for its disk.
   */
  async hold(subject: string, ms: number): Promise<void> {
    checkName(subject);
    const untilMs = this.deps.monotonicMs() + ms;
    const { held, isFirst } = await this.turns.take(subject, async () => {
      const isNew = !this.held.has(subject) || this.sealed.has(subject);
      return { held: await this.setDeadline(subject, untilMs, isNew), isFirst: isNew };
    });
    if (!held) return;
    if (isFirst) {
      this.sealed.delete(subject);
      return this.settle(subject, held, DISK_WAIT_MS);
    }
    if (this.has(subject, ...FENCE_SUFFIXES)) await this.settle(subject, held, BRIEF_WAIT_MS);
    // The next renewal tries again.
    else this.lookAtDisk(subject, held).catch(() => undefined);
  }

  /** Freezes the writers without waiting for their deadline, unless a call of {@link hold} has come first. */
  async pause(subject: string): Promise<void> {
    checkName(subject);
    const held = await this.turns.take(subject, async () => {
      const nowMs = this.deps.monotonicMs();
      if ((this.held.get(subject)?.untilMs ?? nowMs) > nowMs) return undefined;
      return (await this.setDeadline(subject, nowMs)) ?? this.held.get(subject);
    });
    if (held) await this.settle(subject, held, BRIEF_WAIT_MS);
  }

  /** The subjects that have frozen writers. */
  paused(): Promise<string[]> {
    return new Promise((resolve) =>
      resolve(subjectsWith(this.directory, '.paused').filter((subject) => !subject.endsWith(INSTANT))),
    );
  }

  /**
   * Takes read-only snapshots of subvolumes while all their writers are frozen, and thaws none that is fenced. Resolves
   * with the paths of their cgroups.
   */
  async snapshotFrozen(parts: readonly { volume: string; source: string; path: string }[]): Promise<string> {
    const volumes = parts.map(({ volume }) => volume);
    const paths = parts.flatMap(({ source, path }) => [source, path]);
    const name = `${volumes[0]}${INSTANT}`;
    const pattern = await this.writersOfAll(volumes);
    const answer = await this.process.ask('snapshot', name, SNAPSHOT_FREEZE_MS, pattern, '', ...paths);
    return checkInstant(answer, 'no snapshots of one instant');
  }

  /**
   * Runs `work` while the writers of the volumes are frozen. They are thawed after `limitMs` at the latest, or when
   * this process exits. Rejects if that came first, or if a container that uses a volume has started meanwhile.
   */
  async whileFrozen<T>(volumes: readonly string[], work: () => Promise<T>, limitMs: number): Promise<T> {
    const name = `${++this.freezes}@${INSTANT}`;
    const what = 'the writers could not be kept frozen';
    checkInstant(await this.process.ask('freeze', name, Math.ceil(limitMs), await this.writersOfAll(volumes)), what);
    const [done] = await Promise.allSettled([Promise.resolve().then(work)]);
    const answer = await this.process.ask('thaw', name);
    if (done.status === 'rejected') throw done.reason;
    checkInstant(answer, what);
    return done.value;
  }

  /** Sets a deadline only if there is none, and leaves a fenced volume read-only. */
  async ensureDeadline(subject: string, ms: number): Promise<void> {
    checkName(subject);
    const untilMs = this.deps.monotonicMs() + ms;
    await this.turns.take(subject, async () => {
      await this.process.start();
      if (this.has(subject, '.hold')) return;
      if (await this.setDeadline(subject, untilMs)) this.sealed.add(subject);
    });
  }

  /** The time until the deadline that this agent or an earlier one has set; undefined without a deadline. */
  async remainingMs(subject: string): Promise<number | undefined> {
    checkName(subject);
    const read = () => readFileSync(this.file(subject, '.hold'), 'utf8');
    const text = await new Promise<string>((resolve) => resolve(read())).catch(() => '');
    const deadline = Number.parseInt(text, 10);
    return Number.isNaN(deadline) ? undefined : (deadline - uptimeSeconds()) * 1000;
  }

  async release(subject: string): Promise<void> {
    checkName(subject);
    await this.turns.take(subject, async () => {
      const files = ['.hold', '.ended', '.lock', ...FENCE_SUFFIXES];
      // The guard refuses while writers are frozen, because without a deadline they would continue.
      for (let tries = 0; this.has(subject, ...files) && (await this.process.ask('release', subject)).error; tries++) {
        if (tries === 3) throw new GuardError(`${subject} still has frozen writers`, 'EBUSY');
        await this.end(subject);
      }
      this.held.delete(subject);
      this.sealed.delete(subject);
    });
  }

  /** When writers of the subject were last ended here, by the machine's clock; 0 means never. */
  endedAtMs(subject: string): Promise<number> {
    return new Promise((resolve) => {
      checkName(subject);
      resolve(statSync(this.file(subject, '.ended'), { throwIfNoEntry: false })?.mtimeMs ?? 0);
    });
  }

  /** Resolves when no process on this machine writes to the subject any more. */
  async end(subject: string): Promise<void> {
    checkName(subject);
    const writers = await this.deps.writersOf(subject);
    if (writers === undefined && !this.has(subject, '.hold', '.paused')) return;
    // Killing waits for no disk. A writer that survives it is stuck in the kernel, so the volume is sealed all the
    // same.
    const kill = () => this.kill(subject, writers ?? '');
    await kill().catch(() => undefined);
    const [sealed] = await Promise.allSettled([this.seal(subject, writers ?? '')]);
    // A container may have started before the seal.
    await kill();
    rmSync(this.file(subject, '.paused'), { force: true });
    if (sealed.status === 'rejected') throw sealed.reason;
  }

  /**
   * Kills the processes whose mounts match, and leaves the subject itself as it is. If some do not exit, it throws a
   * {@link GuardError} with the reason `EAGAIN`.
   */
  async kill(subject: string, mounts: string): Promise<void> {
    checkName(subject);
    await killUsers(this.process, subject, mounts);
  }

  private async seal(subject: string, writers: string): Promise<void> {
    const subvolume = await this.deps.subvolumeOf(subject);
    const waitMs = subvolume === undefined ? BRIEF_WAIT_MS : DISK_WAIT_MS;
    const answer = this.process.ask('seal', subject, waitMs, writers, subvolume ?? '');
    const { error } = await answer.finally(() => this.held.has(subject) && this.sealed.add(subject));
    // The server of another volume may be gone.
    if (error && subvolume !== undefined) throw new GuardError(`${subject} could not be made read-only`, error);
  }

  /** The guard runs before a deadline is accepted: it could not be started on a machine that has no process left. */
  private async setDeadline(subject: string, untilMs: number, isNew = !this.held.has(subject)) {
    const writers = await this.deps.writersOf(subject);
    if (writers === undefined) return undefined;
    await this.process.start();
    const held = this.held.get(subject) ?? { untilMs, writers, subvolume: undefined };
    Object.assign(held, { untilMs, writers });
    if (isNew) {
      // An earlier agent's deadline approaches while the disk is asked.
      if (this.has(subject, '.hold')) this.write(subject, { ...held, subvolume: this.notedSubvolume(subject) });
      held.subvolume = await this.deps.subvolumeOf(subject);
    }
    this.write(subject, held);
    this.held.set(subject, held);
    return held;
  }

  private notedSubvolume(subject: string): string | undefined {
    return readFileSync(this.file(subject, '.hold'), 'utf8').split('\n')[2] || undefined;
  }

  private write(subject: string, { untilMs, writers, subvolume }: Held): void {
    const file = this.file(subject, '.hold');
    if (untilMs === Infinity) return rmSync(file, { force: true });
    const deadline = Math.max(0, Math.floor(uptimeSeconds() + (untilMs - this.deps.monotonicMs()) / 1000));
    writeFileSync(`${file}.new`, joinFields([deadline, writers, subvolume ?? ''], '\n'));
    renameSync(`${file}.new`, file);
  }

  /** The subvolume may have been created since the first deadline, or be read-only from a time when its disk was. */
  private async lookAtDisk(subject: string, held: Held): Promise<void> {
    const nowMs = this.deps.monotonicMs();
    if (held.isLookingAtDisk || nowMs - (held.writableMs ?? -Infinity) < LOOK_AGAIN_MS) return;
    held.isLookingAtDisk = true;
    try {
      const subvolume = await this.deps.subvolumeOf(subject);
      const isReadOnly = subvolume !== undefined && (await refusesWrites(subvolume));
      if (this.held.get(subject) !== held || this.sealed.has(subject)) return;
      if (subvolume !== held.subvolume) this.write(subject, Object.assign(held, { subvolume }));
      if (isReadOnly) await this.settle(subject, held, DISK_WAIT_MS);
      else if (subvolume !== undefined) held.writableMs = nowMs;
    } finally {
      held.isLookingAtDisk = false;
    }
  }

  /** Has the guard freeze or thaw now, as the deadline says. */
  private async settle(subject: string, { writers, subvolume }: Held, waitMs: number): Promise<void> {
    const { error } = await this.process.ask('settle', subject, waitMs, writers, subvolume ?? '');
    if (error && !(error === 'ETIME' && waitMs === BRIEF_WAIT_MS))
      throw new GuardError(`the guard failed to apply the deadline of ${subject}`, error);
  }

  private async writersOfAll(volumes: readonly string[]): Promise<string> {
    volumes.forEach(checkName);
    const writers = await Promise.all(volumes.map(async (volume) => this.deps.writersOf(volume)));
    return writers.filter((one) => one !== undefined).join('\\|');
  }

  /** The guard's head comment lists the suffixes. */
  private file(subject: string, suffix: string): string {
    return join(this.directory, subject + suffix);
  }

  private has(subject: string, ...suffixes: readonly string[]): boolean {
    return suffixes.some((suffix) => existsSync(this.file(subject, suffix)));
  }
}
