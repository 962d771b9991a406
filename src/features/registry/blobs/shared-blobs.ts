/** The blobs of all peers: both ends of the `blobs` methods, each of which concerns the called machine's own copy. */
import type { Readable } from 'node:stream';
import { RegistryError } from '../../../api/registry/errors.js';
import type { Descriptor } from '../../../api/registry/manifest.js';
import { errorText, type Logger } from '../../../base/log.js';
import { NodeCallError, type NodeCalls, type NodeHandlers } from '../../../client/node-calls/calls.js';
import type { Blob, BlobStore } from './blob-store.js';
import { COPIES, rankHolders } from './placement.js';

export interface BlobPeers {
  readonly self: string;
  /** The other peers that are alive. */
  others(): readonly string[];
  readonly calls: NodeCalls;
  /** Ends all calls. */
  readonly signal?: AbortSignal;
}

/** The number of peers that are queried concurrently. */
const BATCH = 8;
/** Peers that are tried for a second copy, in case some are full. */
const MAX_COPY_TARGETS = 4;

export class SharedBlobs {
  constructor(
    private readonly store: BlobStore,
    private readonly peers: BlobPeers,
    private readonly log: Logger,
  ) {}

  /** This machine and the other live peers, in the order in which they are to keep the blob. */
  ranked(digest: string): string[] {
    return rankHolders(digest, [this.peers.self, ...this.peers.others()]);
  }

  async has(machine: string, digest: string): Promise<boolean> {
    if (machine === this.peers.self) return (await this.store.sizeOf(digest)) !== undefined;
    const { calls, signal } = this.peers;
    return calls.call(machine, 'blobs.has', { digest }, { signal }).then(
      () => true,
      () => false,
    );
  }

  /** This machine if it has a copy, else the holder that answers first, which is the nearest. */
  async nearestHolder(digest: string): Promise<string | undefined> {
    const { self } = this.peers;
    if (await this.has(self, digest)) return self;
    const others = this.ranked(digest).filter((name) => name !== self);
    for (let at = 0; at < others.length; at += BATCH) {
      const asked = others.slice(at, at + BATCH).map(async (name) => {
        if (await this.has(name, digest)) return name;
        throw new Error('no copy');
      });
      const holder = await Promise.any(asked).catch(() => undefined);
      if (holder !== undefined) return holder;
    }
    return undefined;
  }

  /** Throws `UNAVAILABLE` if no live machine has it. */
  async open({ digest, size }: Descriptor): Promise<Blob> {
    const holder = await this.nearestHolder(digest);
    let content: Readable | undefined;
    if (holder === this.peers.self) content = (await this.store.read(digest))?.content;
    else if (holder !== undefined) {
      const { calls, signal } = this.peers;
      const answer = await calls.call(holder, 'blobs.read', { digest }, { signal }).catch((error: unknown) => {
        if (!(error instanceof NodeCallError)) throw error;
      });
      content = answer?.content;
    }
    if (!content) throw new RegistryError('UNAVAILABLE', `no machine that is up has ${digest}`);
    return { size, content };
  }

  /** Makes sure that two machines have the blob, or the only one. False if no second machine took it. */
  async replicate(blob: Descriptor): Promise<boolean> {
    const { digest } = blob;
    const ranked = this.ranked(digest);
    const candidates = [...new Set([...ranked.slice(0, MAX_COPY_TARGETS), this.peers.self])];
    const present = await Promise.all(candidates.map((name) => this.has(name, digest)));
    let missing = Math.min(COPIES, ranked.length) - present.filter(Boolean).length;
    for (const name of candidates.filter((_, at) => !present[at])) {
      if (missing <= 0) break;
      try {
        await this.copyTo(name, blob);
        missing--;
      } catch (error) {
        this.log.warn('could not copy a blob of the registry', { node: name, digest, error: errorText(error) });
      }
    }
    return missing <= 0;
  }

  async copyTo(machine: string, descriptor: Descriptor): Promise<void> {
    const blob = await this.open(descriptor);
    try {
      if (machine === this.peers.self) return await this.store.put(descriptor.digest, blob);
      const parameters = { digest: descriptor.digest, size: String(blob.size) };
      await this.peers.calls.call(machine, 'blobs.write', parameters, {
        data: blob.content,
        signal: this.peers.signal,
      });
    } finally {
      blob.content.destroy();
    }
  }
}

export function blobHandlers(store: BlobStore): NodeHandlers {
  const absent = () => Promise.reject(new NodeCallError(404, 'no such blob'));
  function refuse(error: unknown): never {
    throw error instanceof RegistryError ? new NodeCallError(error.status, error.message, error.code) : error;
  }
  return {
    'blobs.has': async ({ digest }) => (await store.sizeOf(digest).catch(refuse)) ?? absent(),
    async 'blobs.read'({ digest }) {
      const { size, content } = (await store.read(digest).catch(refuse)) ?? (await absent());
      return { size: String(size), content };
    },
    'blobs.write': ({ digest, size = '0' }, { data }) =>
      store.put(digest, { size: Number(size), content: data }).catch(refuse),
  };
}
