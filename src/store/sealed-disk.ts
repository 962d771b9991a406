/**
 * A {@link Disk} whose Secrets are encrypted (sealing.ts). Without a key it is the disk below it, but for a clear
 * refusal.
 */
import type { Disk, DiskOperation } from './disk.js';
import { UnreadableData } from './log-entry.js';
import { META } from './replication/storage.js';
import { guardIn, Sealing, WrongKey } from './sealing.js';

/** What `reseal` writes at a time, in bytes. */
const RESEAL_BYTES = 256 * 1024;
/** No value has this key. */
const NO_KEY = '\0';

export class SealedDisk implements Disk {
  private sealing: Sealing | undefined;
  /** During `reseal`: the keys that were written or deleted since it began. */
  private written: Set<string> | undefined;
  readonly salvage?: NonNullable<Disk['salvage']>;

  constructor(
    private readonly disk: Disk,
    /** 32 bytes. */
    private secret: Uint8Array | undefined,
    /** The key of a `reseal` that was interrupted. */
    next?: Uint8Array,
  ) {
    this.sealing = secret && new Sealing(secret, next);
    const salvage = disk.salvage?.bind(disk);
    if (salvage) this.salvage = (aside) => openedEntries(salvage(aside), this.sealing);
  }

  open(): Promise<void> {
    return this.disk.open();
  }

  async get(key: string): Promise<Uint8Array | undefined> {
    const value = await this.disk.get(key);
    if (!value) return undefined;
    if (!this.sealing && key === META && guardIn(value)) {
      throw new WrongKey('the store is encrypted, and store.key beside it is missing');
    }
    return this.sealing ? this.sealing.open(key, value) : value;
  }

  getSync(key: string): Uint8Array | undefined {
    const value = this.disk.getSync(key);
    return value && this.sealing ? this.sealing.open(key, value) : value;
  }

  scan(from: string, to: string): AsyncIterable<readonly [string, Uint8Array]> {
    return openedEntries(this.disk.scan(from, to), this.sealing);
  }

  write(operations: readonly DiskOperation[], options: { readonly sync: boolean }): Promise<void> {
    const { sealing } = this;
    if (!sealing) return this.disk.write(operations, options);
    if (this.written) for (const { key } of operations) this.written.add(key);
    const sealed = operations.map((operation) =>
      operation.type === 'put' ? { ...operation, value: sealing.close(operation.key, operation.value) } : operation,
    );
    return this.disk.write(sealed, options);
  }

  /**
   * Encrypts everything with another key while the disk is in use. Until it resolves, the disk needs both keys; after a
   * failure it must be repeated with the same one.
   */
  async reseal(next: Uint8Array, signal: AbortSignal): Promise<void> {
    if (!this.secret) throw new Error('the store is not encrypted');
    const sealing = (this.sealing = new Sealing(this.secret, next));
    const written = (this.written = new Set());
    // A value that was replaced after it was read here must not come back.
    const rewrite = (values: readonly (readonly [string, Uint8Array])[]) =>
      this.disk.write(
        values.flatMap(([key, value]) =>
          written.has(key) ? [] : [{ type: 'put' as const, key, value: sealing.close(key, value) }],
        ),
        { sync: true },
      );
    try {
      // Waits for earlier writes, which have the old key.
      await rewrite([]);
      // The note is written first, so that with only the old key the store is refused rather than treated as damaged.
      const note = await this.get(META);
      if (note) await rewrite([[META, note]]);
      let batch: (readonly [string, Uint8Array])[] = [];
      let bytes = 0;
      for await (const [key, stored] of this.disk.scan('', '\uffff')) {
        signal.throwIfAborted();
        const value = sealing.outdated(key, stored);
        if (!value) continue;
        batch.push([key, value]);
        bytes += value.length;
        if (bytes < RESEAL_BYTES) continue;
        await rewrite(batch);
        [batch, bytes] = [[], 0];
      }
      await rewrite(batch);
      // The batch is not empty, so that it is executed: it syncs the unsynced writes that were skipped above.
      await this.disk.write([{ type: 'del', key: NO_KEY }], { sync: true });
    } finally {
      this.written = undefined;
    }
    await this.disk.compact?.();
    this.secret = next;
    this.sealing = new Sealing(next);
  }

  close(): Promise<void> {
    return this.disk.close();
  }

  vacate(from: string, to: string): void {
    this.disk.vacate?.(from, to);
  }

  onWaiting(listener: (why: Error | undefined) => void): void {
    this.disk.onWaiting?.(listener);
  }

  setAside(): Promise<string> {
    return this.disk.setAside();
  }
}

/** Values as they were written. What cannot be opened is passed on as it is: its reader knows no such format. */
export async function* openedEntries(
  entries: AsyncIterable<readonly [string, Uint8Array]>,
  sealing: Sealing | undefined,
): AsyncGenerator<readonly [string, Uint8Array]> {
  for await (const [key, value] of entries) yield [key, sealing ? openedOr(sealing, key, value) : value];
}

function openedOr(sealing: Sealing, key: string, value: Uint8Array): Uint8Array {
  try {
    return sealing.open(key, value);
  } catch (error) {
    if (error instanceof UnreadableData) return value;
    throw error;
  }
}
