/**
 * The logs that this machine has received, in `VOLUME/LOG` below one directory. The receiver's process writes them.
 *
 * Invariant: a log goes only when a snapshot after its last cut is here, or when the volume's copy goes. Until then
 * every volume that is made from a snapshot with a cut gets what follows that cut.
 */
import { mkdir, readdir, rename, rm, rmdir } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { waitAtMost } from '../../base/at-most.js';
import type { Clock } from '../../base/clock.js';
import { syncDirectory } from '../../base/directories.js';
import { fallBackOn, ifMissing } from '../../base/expected-errors.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { checkVolumeName } from '../pool/volume-pool.js';
import type { Member } from '../replicated/groups.js';
import { compareNumbers, newestOf, type SnapshotNumber } from '../replicated/snapshot-number.js';
import type { Snapshots } from '../replicated/snapshots.js';
import { Refused } from '../replicated/transfer.js';
import { firstDifference } from './audit.js';
import type { Endpoint, ReceiverMethods, ReceiverStatus } from './contracts.js';
import { Control } from './control.js';
import { cutOf, DamagedLog, LogReader, spanAfter } from './log/log-reader.js';
import { SEGMENT_BYTES } from './log/log-writer.js';
import { startProcess } from './process.js';
import type { Replays } from './replays.js';

export interface CopyLogsDeps {
  readonly clock: Clock;
  readonly replays: Replays;
  readonly snapshots: () => Promise<Snapshots>;
  readonly snapshotsOf: (volume: string) => Promise<SnapshotNumber[]>;
  /** The room that a replay may take in the pool. */
  readonly roomBytes: () => Promise<number>;
}

interface Stored {
  readonly log: string;
  readonly directory: string;
}

/** Of one volume. An earlier one stays until the next round has arrived. */
const MAX_LOGS = 4;
const ANSWER_MS = 10_000;
/** A replay whose volume was not taken after all is kept this long. */
const STAGED_MS = 120_000;

export class CopyLogs {
  private receiver: Control<ReceiverMethods, ReceiverStatus> | undefined;
  private readonly turns = new KeyedMutex();
  /** By volume. The logs were sealed, so the result holds for as long as the base is the same. */
  private readonly staged = new Map<string, { readonly uuid: string; readonly path: string; readonly atMs: number }>();
  /** By directory, the number of a sealed log's last cut. */
  private readonly lastCuts = new Map<string, SnapshotNumber | undefined>();
  private known: Promise<Set<string>> | undefined;

  constructor(
    private readonly deps: CopyLogsDeps,
    private readonly root: string,
  ) {}

  /** The volumes that have logs here. No other volume costs any work. */
  volumes(): Promise<Set<string>> {
    const list = async () => {
      const entries = await readdir(this.root, { withFileTypes: true }).catch(ifMissing([]));
      return new Set(entries.filter((entry) => entry.isDirectory()).map(({ name }) => name));
    };
    return (this.known ??= list().catch((error: unknown) => {
      this.known = undefined;
      throw error;
    }));
  }

  async list(volume: string): Promise<string[]> {
    return (await this.stored(volume)).map(({ log }) => log);
  }

  leave(): void {
    this.receiver?.disconnect();
  }

  /** A volume has one writer, so its earlier logs are sealed. */
  open(volume: string, terms: { log: string; host: string; source: string }): Promise<Endpoint> {
    const { log, host, source } = terms;
    return this.turns.take(volume, async () => {
      const earlier = await this.sealAll(volume);
      if (earlier.length >= MAX_LOGS || earlier.some((one) => one.log === log))
        throw new Refused('it has too many logs of the volume that wait for a round');
      if ((await this.deps.roomBytes()) < 2 * SEGMENT_BYTES) throw new Refused('its volume pool is nearly full');
      const directory = join(this.directoryOf(volume), log);
      (await this.volumes()).add(volume);
      await mkdir(directory, { recursive: true, mode: 0o700 });
      for (const parent of ['..', '../..', '../../..']) await syncDirectory(join(directory, parent));
      const endpoint = await this.ask('open', { directory, log, host, source }, true);
      if (!endpoint) throw new Error('the receiver of logs has exited');
      return endpoint;
    });
  }

  /**
   * Seals the volume's logs, so that its former writer completes no more fsyncs, and replays what they add to the
   * snapshot. Resolves with the path of the result, or with undefined if they add nothing.
   * @param marked this log must prove that the two lack nothing.
   */
  replay(member: Member, marked?: string): Promise<string | undefined> {
    const { clock, replays } = this.deps;
    const { volume } = member;
    return this.turns.take(volume, async () => {
      const logs = await this.sealAll(volume);
      if (marked !== undefined && !logs.some(({ log }) => log === marked)) throw new DamagedLog('it has gone');
      if (logs.length === 0) return undefined;
      const base = await replays.baseOf(member);
      const [staged, uuid] = [this.staged.get(volume), Buffer.from(base.uuid).toString('hex')];
      if (staged?.uuid === uuid && marked === undefined) return staged.path;
      for (const { log, directory } of logs.filter((one) => one.log === (marked ?? one.log))) {
        const reader = new LogReader(directory, log);
        const outline = await reader.outline();
        const span = (log === marked || cutOf(outline, base)) && spanAfter(outline, base);
        if (!span) continue;
        this.staged.delete(volume);
        const path = await replays.replay('takeover', { volume, base }, { reader, span });
        this.staged.set(volume, { uuid, path, atMs: clock.monotonicMs() });
        return path;
      }
      return undefined;
    });
  }

  /** Resolves with the first difference between the later snapshot and a replay up to its cut. */
  async audit(volume: string, log: string, from: SnapshotNumber, to: SnapshotNumber): Promise<string | undefined> {
    const { replays } = this.deps;
    const found = (await this.stored(volume)).find((one) => one.log === log);
    if (!found) throw new Refused('it has no such log');
    return this.turns.take(`audit ${volume}`, async () => {
      const snapshots = await this.deps.snapshots();
      const [base, expected] = [
        await replays.baseOf({ volume, number: from }),
        await replays.baseOf({ volume, number: to }),
      ];
      const reader = new LogReader(found.directory, log);
      const outline = await reader.outline();
      const [start, end] = [cutOf(outline, base), cutOf(outline, expected)];
      if (!start || !end) throw new Refused('the log lacks the cut of one of these snapshots');
      const span = { from: start.position, to: end.position };
      return snapshots.whileKept(volume, [from, to], async ([basePath = '', expectedPath = '']) => {
        try {
          const replayed = await replays.replay('audit', { volume, base }, { reader, span });
          return await firstDifference({ base: basePath, replayed, expected: expectedPath });
        } finally {
          await replays.discard('audit', volume);
        }
      });
    });
  }

  /**
   * Removes the logs that a snapshot has overtaken, and seals one that the pool has no room to replay.
   * @param marked the log that the volume's Lease names.
   */
  sweep(volume: string, marked: string | undefined): Promise<void> {
    const { clock, roomBytes, snapshotsOf } = this.deps;
    return this.turns.take(volume, async () => {
      if (clock.monotonicMs() - (this.staged.get(volume)?.atMs ?? Infinity) > STAGED_MS) await this.unstage(volume);
      const open = (await this.connect(false))?.status?.open ?? [];
      const newest = newestOf(await snapshotsOf(volume));
      for (const { log, directory } of await this.stored(volume)) {
        if (open.includes(directory)) {
          const bytes = (await readdir(directory)).length * SEGMENT_BYTES;
          if (bytes > (await roomBytes())) await this.ask('seal', { directory });
          continue;
        }
        if (log === marked) continue;
        if (!this.lastCuts.has(directory))
          this.lastCuts.set(directory, (await new LogReader(directory, log).outline()).cuts.at(-1)?.number);
        const last = this.lastCuts.get(directory);
        if (!last || !newest || compareNumbers(newest, last) > 0) await this.erase(directory);
      }
      await this.removeIfEmpty(volume);
    });
  }

  /** For a copy that goes. */
  async drop(volume: string): Promise<void> {
    await this.removeAll(volume, (directory) => this.erase(directory));
    await rm(this.asideOf(volume), { recursive: true, force: true });
  }

  /** For logs whose loss a user has accepted. They count no more, and stay for a repair by hand. */
  giveUp(volume: string): Promise<void> {
    return this.removeAll(volume, async (directory) => {
      await mkdir(this.asideOf(volume), { recursive: true, mode: 0o700 });
      await rename(directory, join(this.asideOf(volume), basename(directory)));
      this.lastCuts.delete(directory);
    });
  }

  private asideOf(volume: string): string {
    checkVolumeName(volume);
    return join(`${this.root}-given-up`, volume);
  }

  private removeAll(volume: string, remove: (directory: string) => Promise<void>): Promise<void> {
    return this.turns.take(volume, async () => {
      const logs = await this.sealAll(volume);
      if (logs.length === 0) return;
      await this.unstage(volume);
      for (const { directory } of logs) await remove(directory);
      await syncDirectory(this.directoryOf(volume));
      await this.removeIfEmpty(volume);
    });
  }

  async unstage(volume: string): Promise<void> {
    if (this.staged.delete(volume)) await this.deps.replays.discard('takeover', volume);
  }

  private directoryOf(volume: string): string {
    checkVolumeName(volume);
    return join(this.root, volume);
  }

  private async stored(volume: string): Promise<Stored[]> {
    if (!(await this.volumes()).has(volume)) return [];
    return (await readdir(this.directoryOf(volume)).catch(ifMissing([]))).map((log) => ({
      log,
      directory: join(this.directoryOf(volume), log),
    }));
  }

  private async sealAll(volume: string): Promise<Stored[]> {
    const logs = await this.stored(volume);
    for (const { directory } of logs) await this.ask('seal', { directory });
    return logs;
  }

  private async erase(directory: string): Promise<void> {
    await this.ask('seal', { directory });
    await rm(directory, { recursive: true, force: true });
    this.lastCuts.delete(directory);
  }

  private async removeIfEmpty(volume: string): Promise<void> {
    if (this.staged.has(volume) || (await this.stored(volume)).length > 0) return;
    await rmdir(this.directoryOf(volume)).catch(fallBackOn(['ENOENT'], undefined));
    (await this.volumes()).delete(volume);
  }

  /** Resolves with undefined if no receiver runs, and then no log can grow. */
  private async ask<Name extends keyof ReceiverMethods>(
    method: Name,
    request: Parameters<ReceiverMethods[Name]>[0],
    mayStart = false,
  ) {
    const receiver = await this.connect(mayStart);
    return receiver && this.inTime(receiver.ask(method, request));
  }

  private connect(mayStart: boolean): Promise<CopyLogs['receiver']> {
    return this.turns.take('', async () => {
      if (!this.receiver?.isOpen) this.receiver = await Control.connect(this.root);
      if (!this.receiver && mayStart) {
        await startProcess(new URL('./receiver/main.js', import.meta.url), this.root);
        this.receiver = await Control.connect(this.root);
      }
      if (this.receiver) await this.inTime(this.receiver.ready);
      return this.receiver;
    });
  }

  private async inTime<T>(answer: Promise<T>): Promise<T> {
    const [outcome] = (await waitAtMost(this.deps.clock, ANSWER_MS, Promise.allSettled([answer]))) ?? [];
    if (!outcome) throw new Error('the receiver of logs does not answer');
    return answer;
  }
}
