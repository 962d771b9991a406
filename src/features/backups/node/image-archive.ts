/** The blobs of the cluster's registry as one tar archive, named as in an OCI layout. */
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { extract, pack } from 'tar-stream';
import type { Bytes } from '../../../platform/host/piped-command.js';

export interface BlobContent {
  readonly size: number;
  readonly content: Readable;
}

const PREFIX = 'blobs/sha256/';

/** `blobs` has sizes by digest. The same blobs give the same bytes. */
export async function* packBlobs(
  blobs: ReadonlyMap<string, number>,
  open: (digest: string, size: number) => Promise<BlobContent>,
): Bytes {
  const archive = pack();
  const fill = async () => {
    for (const digest of [...blobs.keys()].sort()) {
      const { size, content } = await open(digest, blobs.get(digest) ?? 0);
      const name = PREFIX + digest.slice('sha256:'.length);
      await pipeline(
        content,
        archive.entry({ name, size, mtime: new Date(0) }).on('error', () => undefined),
      );
    }
    archive.finalize();
  };
  fill().catch((error: unknown) => archive.destroy(error as Error));
  yield* archive as Bytes;
}

/** `put` reads a blob to its end, or returns without reading it. Resolves with the digests that the archive has. */
export async function unpackBlobs(
  archive: Bytes,
  put: (digest: string, blob: BlobContent) => Promise<void>,
): Promise<Set<string>> {
  const digests = new Set<string>();
  const entries = extract();
  const read = async () => {
    for await (const entry of entries) {
      const digest = `sha256:${entry.header.name.slice(PREFIX.length)}`;
      const content = Readable.from(entry, { objectMode: false });
      await put(digest, { size: entry.header.size ?? 0, content });
      content.on('error', () => undefined).resume();
      digests.add(digest);
    }
  };
  await Promise.all([pipeline(archive, entries), read()]);
  return digests;
}
