/**
 * Blob uploads at this peer, and the finished ones that no manifest names yet. They are not shared: a push must go to
 * one peer. Their `owner` is the uid of a namespace, so that a later namespace of the same name cannot read them.
 */
import { RegistryError } from '../../../api/registry/errors.js';
import type { Cancel, Clock } from '../../../base/clock.js';
import { uuid, type Random } from '../../../base/random.js';
import type { BlobStore, PartialBlob } from '../blobs/blob-store.js';

const MAX_UPLOADS_PER_NAMESPACE = 32;
const MAX_FINISHED_PER_NAMESPACE = 1000;
const IDLE_MS = 600_000;
/**
 * An upload that has been idle for this long makes room for a new one. A client that is still pushing resumes sooner.
 */
const ABANDONED_MS = 10_000;
/** Shorter than the time for which the keeper leaves a blob that nothing refers to. */
const FINISHED_MS = 3_000_000;

interface Upload {
  readonly blob: PartialBlob;
  isBusy: boolean;
  /** The time from which the upload may be discarded to make room, on the monotonic clock. */
  abandonedMs: number;
  cancel: Cancel;
}

interface OfNamespace {
  readonly open: Map<string, Upload>;
  /** By digest. */
  readonly finished: Map<string, { readonly size: number; readonly cancel: Cancel }>;
}

export class Uploads {
  private readonly namespaces = new Map<string, OfNamespace>();

  constructor(private readonly deps: { readonly clock: Clock; readonly random: Random; readonly store: BlobStore }) {}

  async begin(owner: string): Promise<string> {
    const blob = await this.deps.store.begin();
    const own = this.namespaces.get(owner) ?? { open: new Map(), finished: new Map() };
    const isFull = own.open.size >= MAX_UPLOADS_PER_NAMESPACE;
    const abandoned = isFull ? this.longestAbandoned(own) : undefined;
    if ((isFull && !abandoned) || own.finished.size >= MAX_FINISHED_PER_NAMESPACE)
      throw new RegistryError('TOOMANYREQUESTS', 'the namespace has too many unfinished pushes');
    const id = uuid(this.deps.random);
    this.namespaces.set(owner, own);
    own.open.set(id, {
      blob,
      isBusy: false,
      abandonedMs: this.deps.clock.monotonicMs() + ABANDONED_MS,
      cancel: this.expireLater(owner, id),
    });
    if (abandoned) {
      const [oldId, old] = abandoned;
      old.cancel();
      own.open.delete(oldId);
      await old.blob.discard();
    }
    return id;
  }

  /** Runs `work` on an upload that nothing else is using. */
  async use<T>(owner: string, id: string, work: (blob: PartialBlob) => Promise<T>): Promise<T> {
    const upload = this.namespaces.get(owner)?.open.get(id);
    if (!upload)
      throw new RegistryError(
        'BLOB_UPLOAD_UNKNOWN',
        'this peer does not know the upload: it has expired, or began at another',
      );
    if (upload.isBusy) throw new RegistryError('BLOB_UPLOAD_INVALID', 'another request is writing to this upload');
    upload.cancel();
    upload.isBusy = true;
    try {
      const result = await work(upload.blob);
      upload.abandonedMs = this.deps.clock.monotonicMs() + ABANDONED_MS;
      return result;
    } catch (error) {
      upload.abandonedMs = this.deps.clock.monotonicMs();
      throw error;
    } finally {
      upload.isBusy = false;
      if (this.namespaces.get(owner)?.open.has(id)) upload.cancel = this.expireLater(owner, id);
    }
  }

  /** With a digest, the blob is stored and the namespace may refer to it for a while. */
  async end(owner: string, id: string, digest?: string): Promise<void> {
    const own = this.namespaces.get(owner);
    const upload = own?.open.get(id);
    if (!own || !upload) return;
    try {
      if (digest === undefined) return await upload.blob.discard();
      await upload.blob.commit(digest);
      own.finished.get(digest)?.cancel();
      const cancel = this.deps.clock.timer(FINISHED_MS, () => this.forget(owner, [digest]));
      own.finished.set(digest, { size: upload.blob.size, cancel });
    } finally {
      own.open.delete(id);
      this.forget(owner, []);
    }
  }

  sizeOf(owner: string, digest: string): number | undefined {
    return this.namespaces.get(owner)?.finished.get(digest)?.size;
  }

  /** What the namespace has on this disk besides its images, in bytes. */
  pendingBytes(owner: string): number {
    const own = this.namespaces.get(owner);
    const all = own ? [...[...own.open.values()].map(({ blob }) => blob), ...own.finished.values()] : [];
    return all.reduce((sum, { size }) => sum + size, 0);
  }

  /** Called once a manifest references the blobs. */
  forget(owner: string, digests: readonly string[]): void {
    const own = this.namespaces.get(owner);
    for (const digest of digests) {
      own?.finished.get(digest)?.cancel();
      own?.finished.delete(digest);
    }
    if (own && own.open.size + own.finished.size === 0) this.namespaces.delete(owner);
  }

  stop(): void {
    for (const { open, finished } of this.namespaces.values())
      for (const { cancel } of [...open.values(), ...finished.values()]) cancel();
    this.namespaces.clear();
  }

  /**
   * containerd neither resumes nor cancels an upload that was interrupted, so one whose last request failed counts at
   * once.
   */
  private longestAbandoned({ open }: OfNamespace): readonly [string, Upload] | undefined {
    const nowMs = this.deps.clock.monotonicMs();
    return [...open]
      .filter(([, { isBusy, abandonedMs }]) => !isBusy && abandonedMs <= nowMs)
      .toSorted(([, a], [, b]) => a.abandonedMs - b.abandonedMs)[0];
  }

  private expireLater(owner: string, id: string): Cancel {
    // A file that cannot be deleted now is deleted at the next start.
    return this.deps.clock.timer(IDLE_MS, () => void this.end(owner, id).catch(() => undefined));
  }
}
