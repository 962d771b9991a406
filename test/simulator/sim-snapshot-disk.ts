/**
 * One replicated volume of a pool, its snapshots and a trash, in memory. Each operation takes simulated time on the
 * agent's clock, so an agent can die between any two. What the real pool syncs is durable at once.
 */
import { Readable } from 'node:stream';
import type { Point } from '../../src/volumes/points/point.js';
import { PoolError } from '../../src/volumes/pool/volume-pool.js';
import type { Lineage } from '../../src/volumes/replicated/lineage.js';
import type { Receipt } from '../../src/volumes/replicated/receipts.js';
import type { Pin, ReplicaDisk, SnapshotStore } from '../../src/volumes/replicated/replica-disk.js';
import { compareNumbers, numberText, type SnapshotNumber } from '../../src/volumes/replicated/snapshot-number.js';

/** The files of a volume, as the last of the writes that made them. */
export interface Content {
  readonly label: string;
  readonly depth: number;
  readonly before: Content | undefined;
}

export const written = (before: Content | undefined, label: string): Content => ({
  label,
  depth: (before?.depth ?? 0) + 1,
  before,
});

/** Whether `whole` has every write of `part`. */
export function includes(whole: Content | undefined, part: Content): boolean {
  let at = whole;
  while (at && at.depth > part.depth) at = at.before;
  return at === part;
}

export interface SimSnapshot {
  readonly number: SnapshotNumber;
  readonly content: Content;
  /** Taken here, not received. */
  readonly isOwn: boolean;
}

/** What a snapshot is on the wire. */
export interface SimStream {
  readonly content: Content;
  readonly base: Content | undefined;
}

/** The volume after a write, or at the snapshot of a cut. */
export interface LogEntry {
  readonly content: Content;
  readonly cut?: SnapshotNumber;
}

export interface SimLog {
  readonly entries: LogEntry[];
  /** A power cut drops the entries beyond this many. */
  flushed: number;
  /** It comes from an image of the disk, so its end may be missing. */
  readonly isRestored: boolean;
}

/** All that is on a machine's disk. */
export class DiskImage {
  volume: Content | undefined;
  snapshots = new Map<string, SimSnapshot>();
  lineage: Lineage = [];
  points = new Map<string, { readonly point: Point; readonly content: Content }>();
  trash: Content[] = [];
  /** The logs of a journal that it has received. */
  logs = new Map<string, SimLog>();
  receipts = new Map<string, Receipt>();
  /** An old block has rotted. The volume and all snapshots share it, and no difference contains it. */
  isRotten = false;
  /** The further volumes on this disk. */
  others = new Map<string, DiskImage>();

  copy(): DiskImage {
    const { volume, snapshots, lineage, trash, receipts } = this;
    const parts = { volume, snapshots: new Map(snapshots), lineage, trash: [...trash], receipts: new Map(receipts) };
    const others = new Map([...this.others].map(([name, image]) => [name, image.copy()]));
    const logs = new Map(
      [...this.logs].map(([name, log]) => [name, { ...log, entries: [...log.entries], isRestored: true }]),
    );
    return Object.assign(new DiskImage(), parts, {
      isRotten: this.isRotten,
      points: new Map(this.points),
      others,
      logs,
    });
  }

  /** Whether the volume, a snapshot or a log has these writes. */
  has(content: Content): boolean {
    if ([...this.logs.values()].some(({ entries }) => includes(entries.at(-1)?.content, content))) return true;
    return includes(this.volume, content) || [...this.snapshots.values()].some((one) => includes(one.content, content));
  }
}

export interface SimSnapshotDiskDeps {
  readonly image: DiskImage;
  readonly pause: () => Promise<void>;
  readonly isReadOnly: () => boolean;
  readonly onSnapshot: (number: SnapshotNumber) => void;
  readonly onReceived: (content: Content) => void;
  readonly journal?: { onSnapshot(snapshot: SimSnapshot): void; replayed(snapshot: SimSnapshot): Content } | undefined;
  /** What the new volume begins with. */
  readonly onRestore: (content: Content) => Content;
  /** Writes were erased that this disk has nowhere else, not even in its trash. */
  readonly onLost: (content: Content, how: string) => void;
}

/** As many as the real pool keeps. */
const KEPT = 2;
/** What each write overwrites, and the room that a pool has left. */
const WRITE_BYTES = 2 ** 20;
export const FREE_BYTES = 40 * WRITE_BYTES;

export class SimSnapshotDisk {
  private staged: (SimStream & { readonly number: SnapshotNumber; readonly isRotten: boolean }) | undefined;

  constructor(private readonly deps: SimSnapshotDiskDeps) {}

  async probe(writes: boolean): Promise<void> {
    if (writes) await this.deps.pause();
  }

  list(): Promise<SnapshotNumber[]> {
    return Promise.resolve([...this.deps.image.snapshots.values()].map(({ number }) => number));
  }

  hasVolume(): Promise<boolean> {
    return Promise.resolve(this.deps.image.volume !== undefined);
  }

  lineageOf(): Promise<Lineage> {
    return Promise.resolve(this.deps.image.lineage);
  }

  saveLineage(_volume: string, lineage: Lineage): Promise<void> {
    return this.change((image) => (image.lineage = lineage));
  }

  restore(_volume: string, from: SnapshotNumber): Promise<void> {
    return this.change((image) => {
      if (image.volume) throw new Error('the volume exists');
      image.volume = this.deps.onRestore(this.deps.journal?.replayed(this.need(from)) ?? this.need(from).content);
    });
  }

  async removeVolume(...[, disposal]: Parameters<ReplicaDisk['removeVolume']>): Promise<void> {
    if (!this.deps.image.volume) return;
    await this.change((image) => {
      const { volume } = image;
      image.volume = undefined;
      if (volume) this.dispose(volume, disposal !== undefined, 'the volume');
    });
  }

  removeSnapshot(...[, number, disposal]: Parameters<ReplicaDisk['removeSnapshot']>): Promise<void> {
    return this.change(() => this.drop(number, disposal !== undefined));
  }

  /** Throws, or returns what takes the snapshot. */
  taking(number: SnapshotNumber): () => void {
    this.deps.onSnapshot(number);
    const { volume, snapshots } = this.deps.image;
    if (!volume) throw new Error('there is no volume');
    return () => {
      if (snapshots.has(numberText(number))) return;
      snapshots.set(numberText(number), { number, content: volume, isOwn: true });
      this.deps.journal?.onSnapshot(this.need(number));
    };
  }

  hasChanged(_volume: string, since: SnapshotNumber): Promise<boolean> {
    const { snapshots, volume } = this.deps.image;
    const snapshot = snapshots.get(numberText(since));
    return Promise.resolve(!snapshot?.isOwn || snapshot.content !== volume);
  }

  pins(): Promise<Pin[]> {
    const { snapshots, volume } = this.deps.image;
    if (!volume) return Promise.resolve([]);
    const bytesOf = ({ depth }: Content) => Math.max(0, volume.depth - depth) * WRITE_BYTES;
    return Promise.resolve([...snapshots.values()].map(({ number, content }) => ({ number, bytes: bytesOf(content) })));
  }

  isAllIn(snapshot: SnapshotNumber): Promise<boolean> {
    const { snapshots, volume } = this.deps.image;
    return Promise.resolve(volume !== undefined && snapshots.get(numberText(snapshot))?.content === volume);
  }

  async send(_volume: string, number: SnapshotNumber, base: SnapshotNumber | undefined): Promise<Readable> {
    await Promise.resolve();
    if (this.deps.isReadOnly()) throw new PoolError('ERR_POOL', 'read-only file system');
    const parent = base && this.deps.image.snapshots.get(numberText(base));
    if (!parent && this.deps.image.isRotten) throw new Error('input/output error');
    return streamOf({ content: this.need(number).content, base: parent?.content });
  }

  async receive(...[, number, stream, admit]: Parameters<SnapshotStore['receive']>): Promise<void> {
    if (this.deps.image.snapshots.has(numberText(number))) return;
    await this.stage(number, stream);
    const commit = this.committing(number);
    if (!admit) return this.change(commit);
    if (!(await admit(() => this.change(commit)))) throw new Error('the snapshot is no longer needed');
  }

  stage(number: SnapshotNumber, stream: Readable): Promise<void> {
    const { content, base } = readStream(stream);
    return this.change(({ snapshots, isRotten }) => {
      // btrfs finds the parent by its UUID, not by its name.
      if (base && ![...snapshots.values()].some((one) => one.content === base)) throw new Error('no such parent');
      this.staged = { number, content, base, isRotten };
    });
  }

  /** Throws, or returns what lets the staged snapshot count. */
  committing(number: SnapshotNumber): () => void {
    const { staged } = this;
    const { image, onReceived } = this.deps;
    if (!staged || compareNumbers(staged.number, number) !== 0) throw new Error('it has not arrived');
    return () => {
      image.snapshots.set(numberText(number), { number, content: staged.content, isOwn: false });
      image.isRotten = staged.base !== undefined && (staged.isRotten || image.isRotten);
      onReceived(staged.content);
    };
  }

  async prune(_volume: string, keep: readonly SnapshotNumber[] = [], newest = KEPT): Promise<void> {
    const older = (await this.list()).sort((a, b) => compareNumbers(b, a)).slice(newest);
    const due = older.filter((number) => !keep.some((one) => compareNumbers(one, number) === 0));
    if (due.length > 0) await this.change(() => due.forEach((number) => this.drop(number, false)));
  }

  private need(number: SnapshotNumber): SimSnapshot {
    const found = this.deps.image.snapshots.get(numberText(number));
    if (!found) throw new Error(`there is no snapshot ${numberText(number)}`);
    return found;
  }

  private drop(number: SnapshotNumber, toTrash: boolean): void {
    const { snapshots } = this.deps.image;
    const found = snapshots.get(numberText(number));
    snapshots.delete(numberText(number));
    if (found) this.dispose(found.content, toTrash, `snapshot ${numberText(number)}`);
  }

  private dispose(content: Content, toTrash: boolean, what: string): void {
    const { image, onLost } = this.deps;
    image.isRotten &&= image.volume !== undefined || image.snapshots.size > 0;
    if (toTrash) image.trash.push(content);
    else if (!image.has(content) && !image.trash.some((one) => includes(one, content))) onLost(content, what);
  }

  async change(apply: (image: DiskImage) => unknown): Promise<void> {
    await this.deps.pause();
    if (this.deps.isReadOnly()) throw new PoolError('ERR_POOL', 'read-only file system');
    apply(this.deps.image);
  }
}

export function streamOf(stream: SimStream): Readable {
  const readable = new Readable({ objectMode: true, read: () => undefined });
  readable.push(stream);
  return readable;
}

export const readStream = (readable: Readable): SimStream => readable.read() as SimStream;

/** The size that a real stream of these writes would have. The stream stays unread. */
export function sizeOfStream(readable: Readable): number {
  const stream = readStream(readable);
  readable.unshift(stream);
  return 1_000 * Math.abs(stream.content.depth - (stream.base?.depth ?? 0));
}
