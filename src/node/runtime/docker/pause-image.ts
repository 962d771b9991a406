/** The image of the sandbox container: one program. It is carried here because a cluster need not have any registry. */
import { createRequire } from 'node:module';
import type * as TarStream from 'tar-stream';
import { Readable } from 'node:stream';

export const PAUSE_REPOSITORY = 'skein/pause';
export const PAUSE_TAG = '1';
export const PAUSE_IMAGE = `${PAUSE_REPOSITORY}:${PAUSE_TAG}`;

/** The image's root file system as a tar archive. */
export function pauseArchive(program: Buffer): Readable {
  const archive = (createRequire(import.meta.url)('tar-stream') as typeof TarStream).pack();
  archive.entry({ name: 'pause', mode: 0o755, mtime: new Date(0) }, program);
  archive.finalize();
  return Readable.from(archive);
}
