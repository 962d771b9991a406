/**
 * Leaves layers out of an image that Buildah has written, so that a laptop gets only what the registry lacks. It reads
 * names and sizes only. From a header that it does not know, it passes everything on.
 */
import { LeadingLines } from '../../../base/leading-lines.js';
import { BLOCK_BYTES, headerIn } from '../context.js';

const PIECE_BYTES = 64 * 1024;

/** `diffIds` are the digests of uncompressed layers, after which Buildah names their entries. */
export async function* withoutLayers(
  archive: AsyncIterable<Buffer>,
  diffIds: readonly string[],
): AsyncGenerator<Buffer> {
  const names = new Set(diffIds.map((id) => `${id.replace('sha256:', '')}.tar`));
  const reader = new LeadingLines(archive, 0);
  while (names.size > 0) {
    const block = await reader.bytes(BLOCK_BYTES);
    const header = headerIn(block);
    const isKnown = header !== undefined && names.delete(header.name);
    if (!isKnown) yield block;
    if (!header) break;
    for (let left = header.paddedBytes; left > 0; left -= PIECE_BYTES) {
      const piece = await reader.bytes(Math.min(left, PIECE_BYTES));
      if (!isKnown) yield piece;
    }
  }
  yield* reader.rest();
}
