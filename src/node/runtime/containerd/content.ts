/** The pieces that images are made of, by their digests, as containerd keeps them. */
import { createHash, randomUUID } from 'node:crypto';
import { RuntimeError } from '../runtime.js';
import { METHODS } from './api.js';
import { alreadyExists, type ContainerdClient } from './client.js';

const STAT = 0;
const WRITE = 1;
const COMMIT = 2;
/** Sent at once. */
const PIECE_BYTES = 1 << 20;
/** Descriptions of images are small; what is longer is none. */
export const MAX_DOCUMENT_BYTES = 8 << 20;

export class InvalidImageError extends RuntimeError {
  constructor(reason: string) {
    super('ERR_IMAGE_PULL', `invalid image: ${reason}`);
  }
}

export interface Blob {
  readonly digest: string;
  readonly size: number;
}

export type Labels = Readonly<Record<string, string>>;

export const digestOf = (bytes: Uint8Array): string => `sha256:${createHash('sha256').update(bytes).digest('hex')}`;

export class Content {
  constructor(private readonly client: ContainerdClient) {}

  /**
   * Stores a stream of bytes. With `expected`, other content is rejected; if the content already exists, nothing is
   * read and the size is not reported.
   */
  async write(
    source: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
    { expected = '', labels = {}, lease }: { expected?: string; labels?: Labels; lease?: string | undefined } = {},
  ): Promise<Blob> {
    // containerd locks a ref while it is written. With a unique ref no write finds it locked, and the leftovers of a
    // failed write are removed with its lease.
    const ref = `skein-${randomUUID()}`;
    const writer = this.client.openStream<object, object>(METHODS.writeContent, lease);
    const hash = createHash('sha256');
    let digest = expected;
    let offset = 0;
    try {
      if (expected !== '') await writer.ask({ action: STAT, ref, expected });
      for await (const piece of pieces(source)) {
        if (expected === '') hash.update(piece);
        await writer.ask({ action: WRITE, ref, offset, data: piece, expected });
        offset += piece.length;
      }
      digest ||= `sha256:${hash.digest('hex')}`;
      await writer.ask({ action: COMMIT, ref, offset, total: offset, expected: digest, labels });
    } catch (error) {
      if (!alreadyExists(error)) throw error;
      if (Object.keys(labels).length > 0) await this.label(digest, labels);
    } finally {
      writer.end();
    }
    return { digest, size: offset };
  }

  async writeDocument(text: Uint8Array, options: { labels?: Labels; lease?: string | undefined }): Promise<Blob> {
    const blob = await this.write([text], { ...options, expected: digestOf(text) });
    return { ...blob, size: text.length };
  }

  /** containerd's garbage collection is driven by labels. */
  async label(digest: string, labels: Labels): Promise<void> {
    const paths = Object.keys(labels).map((name) => `labels.${name}`);
    await this.client.call(METHODS.updateContent, { info: { digest, labels }, updateMask: { paths } });
  }

  async *read(digest: string): AsyncGenerator<Uint8Array> {
    for await (const { data } of this.client.stream<{ data: Uint8Array }>(METHODS.readContent, { digest })) yield data;
  }

  /**
   * A manifest, an index or a configuration. The size in a descriptor is not trusted: its digest may be that of a
   * layer.
   */
  async document(digest: string): Promise<Uint8Array> {
    const parts: Uint8Array[] = [];
    let length = 0;
    for await (const part of this.read(digest)) {
      length += part.length;
      if (length > MAX_DOCUMENT_BYTES) throw new InvalidImageError(`${digest} is larger than 8 MiB`);
      parts.push(part);
    }
    return Buffer.concat(parts);
  }
}

async function* pieces(source: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let gathered: Uint8Array[] = [];
  let length = 0;
  for await (const part of source) {
    for (let at = 0; at < part.length; at += PIECE_BYTES) {
      const piece = part.subarray(at, at + PIECE_BYTES);
      gathered.push(piece);
      length += piece.length;
      if (length < PIECE_BYTES) continue;
      yield Buffer.concat(gathered);
      gathered = [];
      length = 0;
    }
  }
  if (length > 0) yield Buffer.concat(gathered);
}
