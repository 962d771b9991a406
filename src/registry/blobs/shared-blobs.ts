/**
 * The blobs of all peers. The other side is {@link SharedBlobs.serve} on each kubelet port, which only peers and administrators reach:
 * HEAD and GET read that machine's own copy, and PUT gives it one.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { pipeline } from 'node:stream/promises';
import type { Readable } from 'node:stream';
import { RegistryError } from '../../api/registry/errors.js';
import type { Descriptor } from '../../api/registry/manifest.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Blob, BlobStore } from './blob-store.js';
import { BLOB_PREFIX, COPIES, rankHolders } from './placement.js';

export interface BlobPeers {
  readonly self: string;
  /** The other peers that are alive. */
  others(): readonly string[];
  /** Rejects, or fails the response, when the peer stays silent. */
  request(peer: string, method: 'HEAD' | 'GET' | 'PUT', path: string, body?: Blob): Promise<IncomingMessage>;
}

/** Peers that are asked at the same time. */
const BATCH = 8;
/** Peers that are tried for a second copy, in case some are full or of an earlier release. */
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
    const response = await this.peers.request(machine, 'HEAD', BLOB_PREFIX + digest).catch(() => undefined);
    return response?.resume().statusCode === 200;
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
      const response = await this.peers.request(holder, 'GET', BLOB_PREFIX + digest);
      if (response.statusCode === 200) content = response;
      else response.resume();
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
      const { statusCode } = (await this.peers.request(machine, 'PUT', BLOB_PREFIX + descriptor.digest, blob)).resume();
      if (statusCode !== 201) throw new Error(`it answers ${statusCode}`);
    } finally {
      blob.content.destroy();
    }
  }

  /** Never rejects. */
  async serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const digest = (request.url ?? '').slice(BLOB_PREFIX.length);
    try {
      if (request.method === 'PUT') {
        await this.store.put(digest, { size: Number(request.headers['content-length'] ?? 0), content: request });
        return void response.writeHead(201).end();
      }
      const blob = await this.store.read(digest);
      if (!blob) return void response.writeHead(404).end();
      response.writeHead(200, { 'Content-Length': blob.size });
      if (request.method === 'HEAD') response.end();
      else await pipeline(blob.content, response);
    } catch (error) {
      this.log.warn('could not serve a blob of the registry', { error: errorText(error) });
      if (response.headersSent) response.destroy();
      else response.writeHead(error instanceof RegistryError ? error.status : 500).end();
    }
  }
}
