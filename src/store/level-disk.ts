/**
 * {@link Disk} on classic-level (LevelDB): crash-safe by its write-ahead log. All its files are checked before they are
 * opened (`level/files.ts`), and every batch is counted: what is on the medium is noted beside the store
 * (`level/mark.ts`), so that a store that was cut off, rolled back or removed is told from a new one.
 *
 * A full disk stops writes until there is room: LevelDB cannot go on after a failed write, so it is opened again, and
 * what was waiting is written again.
 */
import { existsSync } from 'node:fs';
import { mkdir, readdir, rename, rm } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { ClassicLevel } from 'classic-level';
import { errorText, silentLogger, type Logger } from '../base/log.js';
import { meterMemory, shareOf } from '../base/memory-budget.js';
import { systemClock, type Clock } from '../base/clock.js';
import { WorkSlices } from '../base/work-slices.js';
import { DiskCorrupt, DiskUnavailable, type Disk, type DiskOperation } from './disk.js';
import { isNoRoom, plainError } from './level/errors.js';
import { checkFiles } from './level/files.js';
import { LARGE_BATCH_BYTES, writeLargeBatch } from './level/large-batch.js';
import { Mark, markOf, readMark } from './level/mark.js';
import { lockStore, viewPrefix, viewStore } from './level/view.js';
import { bytesOf, WriteBuffer } from './level/write-buffer.js';

export { markOf } from './level/mark.js';

interface Group {
  readonly operations: DiskOperation[];
  sync: boolean;
  readonly done: PromiseWithResolvers<void>;
}

/** Number of the newest batch: a key that each of them writes. */
export const BATCH_COUNT_KEY = 'd/batches';
export const batchCount = (value: Uint8Array | undefined): number =>
  value ? Number(Buffer.from(value).toString('latin1')) : 0;
/** How often a full disk is tried again, in milliseconds. */
const RETRY_MS = 500;
/** How many damaged stores are kept; the oldest is removed first. */
export const MAX_SET_ASIDE = 3;
const PROBLEMS_TOLD = 5;
/** Entries read in one go, and about how many bytes of them: each time costs a way to LevelDB's thread and back. */
const SCAN_ENTRIES = 1_000;
const SCAN_BYTES = 256 * 1024;
/** The block size of LevelDB's files: each is compressed, checked and written separately, and rarely read alone. */
const BLOCK_BYTES = 64 * 1024;
/** The cache of blocks that were read: the store is mostly read once, from end to end. */
const CACHE_BYTES = 256 * 1024;
/** LevelDB's minimum. It maps open tables of 2 MiB into memory, where a start would leave the whole store resident. */
const OPEN_FILES = 74;
/** The size at which a vacated range is compacted. That maps it into memory, and rewrites the tables at its ends. */
const vacatedLimit = (bufferBytes: number): number => Math.max(16 * 2 ** 20, 4 * bufferBytes);
/** No key is this one. */
const NO_KEY = '\0';
/** Operations handed over in one go, time permitting: frames wait for this batch, also during its pauses. */
const SLICE_OPERATIONS = 2_000;

/** LevelDB shares an open store with any caller in this process, but only the thread of a large batch may share it. */
const opened = new Set<string>();

export class LevelDisk implements Disk {
  private level: ClassicLevel<string, Uint8Array> | undefined;
  /** Writes that arrived while a batch was in flight; they are written as one batch after it (group commit). */
  private next: Group | undefined;
  private writing: Promise<void> | undefined;
  private batches = 0;
  /** Up to here on the medium, as far as is known. */
  private durable = 0;
  private mark: Mark | undefined;
  private closing = false;
  private readonly buffer: WriteBuffer;
  /** The write buffer is on its way into a table. */
  private emptying: Promise<void> | undefined;
  private vacated: readonly [from: string, to: string] | undefined;
  private waiting: (why: Error | undefined) => void = () => undefined;

  constructor(
    readonly path: string,
    private readonly clock: Clock = systemClock,
    /** What LevelDB buffers of writes at most, in bytes. */
    private readonly bufferBytes = shareOf('disk_buffer'),
    private readonly log: Logger = silentLogger,
  ) {
    this.buffer = new WriteBuffer(bufferBytes);
  }

  /**
   * Throws {@link DiskCorrupt} when files are damaged or something is missing, and an ordinary error when another
   * process has them open or they cannot be reached.
   */
  async open(): Promise<void> {
    const marked = await readMark(this.path);
    await this.check(marked);
    await this.openLevel();
    this.batches = this.durable = await this.readCount();
    if (marked !== undefined && marked > this.batches) {
      throw new DiskCorrupt(
        `the store in ${this.path} lacks its end: ${marked} batches were written, ${this.batches} are there`,
      );
    }
    this.closing = false;
    meterMemory('disk_buffer', () => this.buffer.usedBytes);
    this.mark = await Mark.open(this.path, this.batches, this.clock, this.log);
  }

  async get(key: string): Promise<Uint8Array | undefined> {
    try {
      return await this.db.get(key);
    } catch (error) {
      throw plainError(this.path, error);
    }
  }

  getSync(key: string): Uint8Array | undefined {
    return this.db.getSync(key);
  }

  async *scan(from: string, to: string): AsyncGenerator<readonly [string, Uint8Array]> {
    try {
      const entries = this.db.iterator({ gte: from, lt: to, highWaterMarkBytes: SCAN_BYTES });
      try {
        const read = () => {
          const some = entries.nextv(SCAN_ENTRIES);
          // A read ahead is not awaited if the caller ends the scan.
          some.catch((error: unknown) => this.log.debug('a read of the store failed', { error: errorText(error) }));
          return some;
        };
        let next = read();
        for (let some = await next; some.length > 0; some = await next) {
          // The next read runs on LevelDB's thread while these entries are consumed here.
          next = read();
          yield* some;
        }
      } finally {
        await entries.close();
      }
    } catch (error) {
      throw plainError(this.path, error);
    }
  }

  /** Writes one batch at a time: LevelDB runs batches on a thread pool, where a later one could overtake. */
  write(operations: readonly DiskOperation[], options: { readonly sync: boolean }): Promise<void> {
    this.next ??= { operations: [], sync: false, done: Promise.withResolvers<void>() };
    const group = this.next;
    for (const operation of operations) group.operations.push(operation);
    group.sync ||= options.sync;
    this.writing ??= this.drain();
    return group.done.promise;
  }

  vacate(from: string, to: string): void {
    this.vacated = [from, to];
  }

  onWaiting(listener: (why: Error | undefined) => void): void {
    this.waiting = listener;
  }

  async close(): Promise<void> {
    this.closing = true;
    await this.writing;
    // Sync once, so that the mark may count the batches that were not synced individually.
    if (this.level && this.durable < this.batches) await this.put([], true).catch(this.warn('sync the store'));
    await this.mark?.close();
    this.mark = undefined;
    await this.closeLevel();
  }

  /** Rewrites the files, so that nothing is left in them of what was overwritten. */
  async compact(): Promise<void> {
    await this.writing;
    await this.db.compactRange('', '\uffff');
  }

  /** At most {@link MAX_SET_ASIDE} are kept. */
  async setAside(): Promise<string> {
    await this.close();
    const parent = dirname(this.path);
    const prefix = `${basename(this.path)}.damaged-`;
    const numbers = (await readdir(parent))
      .filter((name) => name.startsWith(prefix))
      .map((name) => Number(name.slice(prefix.length)))
      .filter((n) => n > 0)
      .toSorted((a, b) => a - b);
    const aside = join(parent, `${prefix}${(numbers.at(-1) ?? 0) + 1}`);
    if (existsSync(this.path)) await rename(this.path, aside);
    else await mkdir(aside);
    if (existsSync(markOf(this.path))) await rename(markOf(this.path), join(aside, 'mark'));
    for (const n of numbers.slice(0, Math.max(0, numbers.length + 1 - MAX_SET_ASIDE))) {
      await rm(join(parent, `${prefix}${n}`), { recursive: true });
    }
    return aside;
  }

  async *salvage(aside: string): AsyncGenerator<readonly [string, Uint8Array]> {
    const view = await viewStore(aside, { repair: true, within: dirname(aside) });
    try {
      yield* view.scan('', '\uffff');
    } finally {
      await view.close();
    }
  }

  /** LevelDB makes a new store where it finds no `CURRENT`: not where there was one before. */
  private async check(marked: number | undefined): Promise<void> {
    if (!existsSync(join(this.path, 'CURRENT'))) {
      const files = existsSync(this.path) ? await readdir(this.path) : [];
      const left = files.some((name) => /^MANIFEST-|\.(ldb|sst)$/.test(name));
      if (left) throw new DiskCorrupt(`the store in ${this.path} is damaged: CURRENT is missing`);
      if (marked !== undefined && marked > 0) throw new DiskCorrupt(`the store in ${this.path} is gone`);
      return;
    }
    const parent = dirname(this.path);
    for (const name of await readdir(parent)) {
      if (name.startsWith(viewPrefix(this.path))) await rm(join(parent, name), { recursive: true, force: true });
    }
    const unlock = await lockStore(this.path, parent);
    try {
      const problems: string[] = [];
      for await (const { file, problem } of checkFiles(this.path)) problems.push(`${file} ${problem}`);
      if (problems.length === 0) return;
      const more = problems.length > PROBLEMS_TOLD ? `, and ${problems.length - PROBLEMS_TOLD} more` : '';
      const told = problems.slice(0, PROBLEMS_TOLD).join(', ');
      throw new DiskCorrupt(`the store in ${this.path} is damaged: ${told}${more}`);
    } finally {
      await unlock();
    }
  }

  private get db(): ClassicLevel<string, Uint8Array> {
    if (!this.level) throw new Error(`the store in ${this.path} is not open`);
    return this.level;
  }

  private async openLevel(): Promise<void> {
    if (opened.has(this.path)) throw new DiskUnavailable(`${this.path} is in use by this process already`);
    opened.add(this.path);
    // Made here: it begins to open by itself.
    const level = new ClassicLevel<string, Uint8Array>(this.path, { keyEncoding: 'utf8', valueEncoding: 'view' });
    try {
      await level.open({
        createIfMissing: true,
        compression: true,
        multithreading: true,
        blockSize: BLOCK_BYTES,
        cacheSize: CACHE_BYTES,
        maxOpenFiles: OPEN_FILES,
        writeBufferSize: this.buffer.ownLimitBytes,
      });
    } catch (error) {
      opened.delete(this.path);
      throw plainError(this.path, error);
    }
    this.level = level;
    this.buffer.renew();
  }

  private async closeLevel(): Promise<void> {
    const { level } = this;
    this.level = undefined;
    await this.emptying;
    await level?.close().finally(() => opened.delete(this.path));
  }

  private async readCount(): Promise<number> {
    return batchCount(await this.get(BATCH_COUNT_KEY));
  }

  private async drain(): Promise<void> {
    // Lets the writes of this turn of the event loop gather.
    await Promise.resolve();
    for (let group = this.next; group; group = this.next) {
      this.next = undefined;
      try {
        if (group.operations.length > 0) await this.putWhenThereIsRoom(group);
        group.done.resolve();
      } catch (error) {
        group.done.reject(error);
      }
    }
    this.writing = undefined;
  }

  private async putWhenThereIsRoom({ operations, sync }: Group): Promise<void> {
    for (let broken = false; ; broken = true) {
      try {
        if (broken) await this.reopen();
        await this.put(operations, sync);
        if (broken) this.waiting(undefined);
        return;
      } catch (error) {
        if (!isNoRoom(error) || this.closing) throw error;
        if (!broken) this.waiting(new Error('there is no room left on the disk', { cause: error }));
      }
      await this.clock.sleep(RETRY_MS);
    }
  }

  /**
   * Reopens the store after a failed write: the log ends in the middle of a batch, and nothing may be appended to that.
   */
  private async reopen(): Promise<void> {
    const { batches } = this;
    await this.closeLevel();
    await this.openLevel();
    this.batches = await this.readCount();
    if (this.batches < batches) throw new DiskCorrupt(`the store in ${this.path} lost batches when the disk was full`);
  }

  private async put(operations: readonly DiskOperation[], isForced: boolean): Promise<void> {
    const batches = this.batches + 1;
    const all = operations.concat({ type: 'put', key: BATCH_COUNT_KEY, value: Buffer.from(String(batches), 'latin1') });
    const bytes = all.reduce((sum, operation) => sum + bytesOf(operation), 0);
    const isLast = this.buffer.endsWith(bytes, this.clock.monotonicMs());
    // While the buffer is emptied, any batch may be the last of the old log.
    const sync = isForced || isLast || this.emptying !== undefined;
    const { db } = this;
    const isWritten = bytes >= LARGE_BATCH_BYTES && (await writeLargeBatch(db.location, all, sync, this.log));
    if (!isWritten) await this.writeBatch(all, sync);
    this.batches = batches;
    if (isLast && !this.closing) this.emptying ??= this.emptyBuffer(db);
    if (!sync) return;
    this.durable = batches;
    this.mark?.note(batches);
  }

  /** Handing operations over is what takes time: one by one it is a third of what LevelDB takes for a list of them. */
  private async writeBatch(operations: readonly DiskOperation[], sync: boolean): Promise<void> {
    const batch = this.db.batch();
    try {
      const slices = new WorkSlices(this.clock, SLICE_OPERATIONS);
      for (const operation of operations) {
        if (operation.type === 'put') batch.put(operation.key, operation.value);
        else batch.del(operation.key);
        if (slices.isOver()) await slices.pause();
      }
      await batch.write({ sync });
    } catch (error) {
      await batch.close();
      throw error;
    }
  }

  /**
   * Any compaction begins so, also one of nothing. If the table cannot be written, LevelDB refuses the next batch with
   * the reason.
   */
  private async emptyBuffer(level: ClassicLevel<string, Uint8Array>): Promise<void> {
    this.buffer.renew();
    await level.compactRange(NO_KEY, NO_KEY).catch(this.warn('empty the write buffer'));
    await this.compactVacated(level).catch(this.warn('compact the store'));
    this.emptying = undefined;
  }

  /**
   * LevelDB compacts each level in key order, starting where it last stopped. With ever higher keys, as in the log, it
   * never returns to the deletions behind them. This also starts a new log file, so it runs only while `emptying`.
   */
  private async compactVacated(level: ClassicLevel<string, Uint8Array>): Promise<void> {
    const { vacated } = this;
    if (vacated && (await level.approximateSize(...vacated)) >= vacatedLimit(this.bufferBytes))
      await level.compactRange(...vacated);
  }

  private warn(what: string): (error: unknown) => void {
    return (error) => this.log.warn(`cannot ${what}`, { error: errorText(error) });
  }
}
