/**
 * The registry's files on this machine, named by their digests. A file appears only when it is complete, verified and
 * on disk.
 */
import { createHash, type Hash } from 'node:crypto';
import { createWriteStream } from 'node:fs';
import { mkdir, open, readdir, rename, rm, stat, statfs, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { RegistryError } from '../../../api/registry/errors.js';
import { isDigest } from '../../../api/registry/names.js';
import { uuid, type Random } from '../../../base/random.js';

/** Above the default threshold for evicting pods, 2 GiB, by more than concurrent uploads write between two checks. */
const MIN_FREE_BYTES = 3 * 2 ** 30;
const CHECK_SPACE_EVERY_BYTES = 8 * 2 ** 20;

export interface Blob {
  readonly size: number;
  readonly content: Readable;
}

const digestOf = (hash: Hash) => `sha256:${hash.digest('hex')}`;

async function sync(path: string): Promise<void> {
  const handle = await open(path, 'r');
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}

/** A blob that is being written. Calls must not overlap. */
export class PartialBlob {
  size = 0;
  private hash = createHash('sha256');

  constructor(
    private readonly path: string,
    private readonly store: Pick<BlobStore, 'adopt' | 'checkSpace'>,
  ) {}

  /**
   * Appends all of `source` or, if that fails, nothing. `admit` is called with the size as it grows, and throws to
   * refuse it.
   */
  async append(source: AsyncIterable<Buffer>, admit: (size: number) => void): Promise<void> {
    const [before, hash, { store }] = [this.size, this.hash.copy(), this];
    const grow = (bytes: number) => admit((this.size += bytes));
    async function* counted(): AsyncGenerator<Buffer> {
      let unchecked = CHECK_SPACE_EVERY_BYTES;
      for await (const chunk of source) {
        if (unchecked >= CHECK_SPACE_EVERY_BYTES) unchecked = await store.checkSpace().then(() => 0);
        unchecked += chunk.length;
        grow(chunk.length);
        hash.update(chunk);
        yield chunk;
      }
    }
    const file = createWriteStream(this.path, { flags: 'a', mode: 0o600 });
    const closed = new Promise<void>((resolve) => file.once('close', resolve));
    try {
      await pipeline(counted, file);
      this.hash = hash;
    } catch (error) {
      this.size = before;
      await closed;
      await truncate(this.path, before);
      throw error;
    }
  }

  /** Throws `DIGEST_INVALID` and discards the data unless it has this digest. */
  async commit(digest: string): Promise<void> {
    const actual = digestOf(this.hash.copy());
    if (actual === digest) return this.store.adopt(this.path, digest);
    await this.discard();
    throw new RegistryError('DIGEST_INVALID', `the content has the digest ${actual}, not ${digest}`);
  }

  discard(): Promise<void> {
    return rm(this.path, { force: true });
  }
}

export class BlobStore {
  private readonly blobs: string;
  private readonly partial: string;
  private prepared: Promise<void> | undefined;
  /** Told whenever a blob is written. */
  onAdded: (digest: string) => void = () => undefined;

  constructor(
    private readonly random: Random,
    directory: string,
    private readonly minFreeBytes = MIN_FREE_BYTES,
  ) {
    this.blobs = join(directory, 'blobs');
    this.partial = join(directory, 'partial');
  }

  async begin(): Promise<PartialBlob> {
    this.prepared ??= this.prepare().catch((error: unknown) => {
      this.prepared = undefined;
      throw error;
    });
    await this.prepared;
    return new PartialBlob(join(this.partial, uuid(this.random)), this);
  }

  /** Stores a whole blob of a known size. */
  async put(digest: string, { size, content }: Blob): Promise<void> {
    const partial = await this.begin();
    try {
      await partial.append(content, (written) => {
        if (written > size) throw new RegistryError('SIZE_INVALID', `${digest} is larger than ${size} bytes`);
      });
      await partial.commit(digest);
    } finally {
      await partial.discard();
    }
  }

  async sizeOf(digest: string): Promise<number | undefined> {
    return (await stat(this.pathOf(digest)).catch(() => undefined))?.size;
  }

  /**
   * A file that turns out to be damaged fails the stream before its last chunk, and is deleted so that it gets copied
   * again.
   */
  async read(digest: string): Promise<Blob | undefined> {
    const path = this.pathOf(digest);
    const size = await this.sizeOf(digest);
    if (size === undefined) return undefined;
    async function* verified(): AsyncGenerator<Buffer> {
      const hash = createHash('sha256');
      let last: Buffer | undefined;
      for await (const chunk of (await open(path)).createReadStream() as AsyncIterable<Buffer>) {
        if (last) yield last;
        hash.update((last = chunk));
      }
      if (digestOf(hash) !== digest) {
        await rm(path, { force: true });
        throw new RegistryError('UNAVAILABLE', `this machine's copy of ${digest} was damaged`);
      }
      if (last) yield last;
    }
    return { size, content: Readable.from(verified(), { objectMode: false }) };
  }

  async list(): Promise<string[]> {
    return (await readdir(this.blobs).catch(() => [])).map((name) => `sha256:${name}`).filter(isDigest);
  }

  remove(digest: string): Promise<void> {
    return rm(this.pathOf(digest), { force: true });
  }

  async adopt(path: string, digest: string): Promise<void> {
    await sync(path);
    this.onAdded(digest);
    await rename(path, this.pathOf(digest));
    await sync(this.blobs);
  }

  async checkSpace(): Promise<void> {
    const { bavail, bsize } = await statfs(this.partial);
    if (bavail * bsize < this.minFreeBytes)
      throw new RegistryError('UNAVAILABLE', "this machine's disk is nearly full");
  }

  private pathOf(digest: string): string {
    if (!isDigest(digest)) throw new RegistryError('DIGEST_INVALID', 'only sha256 digests are supported');
    return join(this.blobs, digest.slice('sha256:'.length));
  }

  /** What an earlier agent had not finished is of no use. */
  private async prepare(): Promise<void> {
    await rm(this.partial, { recursive: true, force: true });
    for (const directory of [this.blobs, this.partial]) await mkdir(directory, { recursive: true, mode: 0o700 });
  }
}
