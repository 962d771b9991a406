/**
 * Keeps this machine's share of the registry's blobs: fetches those it is to have, and deletes those it has not needed
 * for an hour.
 */
import type { Clock } from '../../../base/clock.js';
import { errorText, type Logger } from '../../../base/log.js';
import type { BlobStore } from './blob-store.js';
import { COPIES } from './placement.js';
import type { SharedBlobs } from './shared-blobs.js';

/** Longer than an upload may wait for its manifest. */
export const BLOB_GRACE_MS = 3_600_000;

export interface KeeperDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly self: string;
  readonly store: BlobStore;
  readonly blobs: Pick<SharedBlobs, 'ranked' | 'has' | 'copyTo'>;
}

export class BlobKeeper {
  /** The times are on the monotonic clock. */
  private readonly unneededSince = new Map<string, number>();

  constructor(private readonly deps: KeeperDeps) {
    deps.store.onAdded = (digest) => void this.unneededSince.delete(digest);
  }

  /**
   * `referenced` has the sizes of all blobs in the catalog. Resolves with the number that this machine lacks and could
   * not get.
   */
  async sweep(referenced: ReadonlyMap<string, number>): Promise<number> {
    const { store, blobs, self, log } = this.deps;
    const present = new Set(await store.list());
    let missing = 0;
    for (const [digest, size] of referenced) {
      if (present.has(digest) || !this.holdersOf(digest).includes(self)) continue;
      await blobs.copyTo(self, { digest, size }).catch((error: unknown) => {
        if (missing++ === 0) log.warn('could not fetch a blob of the registry', { digest, error: errorText(error) });
      });
    }
    for (const digest of present) await this.collect(digest, referenced.has(digest));
    return missing;
  }

  private holdersOf(digest: string): string[] {
    return this.deps.blobs.ranked(digest).slice(0, COPIES);
  }

  private async collect(digest: string, isReferenced: boolean): Promise<void> {
    const { clock, store, blobs, self } = this.deps;
    const holders = this.holdersOf(digest);
    if (isReferenced && holders.includes(self)) return void this.unneededSince.delete(digest);
    const sinceMs = this.unneededSince.get(digest) ?? clock.monotonicMs();
    this.unneededSince.set(digest, sinceMs);
    if (clock.monotonicMs() - sinceMs < BLOB_GRACE_MS) return;
    if (isReferenced && (await Promise.all(holders.map((name) => blobs.has(name, digest)))).includes(false)) return;
    if (this.unneededSince.delete(digest)) await store.remove(digest);
  }
}
