/** Reads a stream in pieces of given lengths. */
import type { Bytes } from '../../platform/host/piped-command.js';
import { ArchiveError } from './archive-error.js';

export class ByteReader {
  private readonly chunks: AsyncIterator<Uint8Array>;
  private rest: Buffer = Buffer.alloc(0);

  constructor(content: Bytes) {
    this.chunks = content[Symbol.asyncIterator]();
  }

  /** Reads at least one byte, and at most `limit`. */
  async some(limit: number): Promise<Buffer> {
    while (this.rest.length === 0) {
      const next = await this.chunks.next();
      if (next.done) throw new ArchiveError('the archive is cut short');
      this.rest = Buffer.from(next.value.buffer, next.value.byteOffset, next.value.length);
    }
    const piece = this.rest.subarray(0, limit);
    this.rest = this.rest.subarray(piece.length);
    return piece;
  }

  async exactly(length: number): Promise<Buffer> {
    const pieces: Buffer[] = [];
    for (let left = length; left > 0; left -= pieces.at(-1)?.length ?? 0) pieces.push(await this.some(left));
    return pieces.length === 1 && pieces[0] ? pieces[0] : Buffer.concat(pieces);
  }

  /** Drops the next chunk. Returns false at the end of the stream. */
  async skipChunk(): Promise<boolean> {
    return (await this.chunks.next()).done !== true;
  }
}
