/**
 * The disk seam: an ordered key-value store with atomic batches. Implemented on classic-level and, for the simulator,
 * in memory.
 */
export type DiskOperation =
  | { readonly type: 'put'; readonly key: string; readonly value: Uint8Array }
  | { readonly type: 'del'; readonly key: string };

export interface Disk {
  open(): Promise<void>;
  get(key: string): Promise<Uint8Array | undefined>;
  /** The same, but it blocks the thread: for what is kept for later and rarely read. */
  getSync(key: string): Uint8Array | undefined;
  /** Entries with `from <= key < to`, in key order. */
  scan(from: string, to: string): AsyncIterable<readonly [key: string, value: Uint8Array]>;
  /**
   * Applies all operations or none, after those of earlier calls. With `sync` it resolves only once they survive a loss
   * of power. While the disk is full it waits (see `onWaiting`) and resumes by itself; a rejection is permanent.
   */
  write(operations: readonly DiskOperation[], options: { readonly sync: boolean }): Promise<void>;
  /** Waits for operations in progress. */
  close(): Promise<void>;
  /** Called with what keeps writes waiting, a full disk, and with undefined when they go on. One listener. */
  onWaiting?(listener: (why: Error | undefined) => void): void;
  /**
   * Moves all data aside unchanged, and returns its new location; `open` then begins with an empty disk. Used for
   * damaged data.
   */
  setAside(): Promise<string>;
  /** Rewrites the files, so that they keep nothing that was overwritten. */
  compact?(): Promise<void>;
  /** A hint that all keys in this range are deleted and no new ones will come. It replaces the previous hint. */
  vacate?(from: string, to: string): void;
  /** Whatever can still be read of what was set aside there, in key order; values may be damaged. */
  salvage?(aside: string): AsyncIterable<readonly [key: string, value: Uint8Array]>;
}

/** The store on disk cannot be opened or read. */
export class DiskCorrupt extends Error {
  readonly code = 'ERR_DISK_CORRUPT';
}

/** The store on disk cannot be reached at present, for want of rights, room or the like: it may well be whole. */
export class DiskUnavailable extends Error {
  readonly code = 'ERR_DISK_UNAVAILABLE';
}
