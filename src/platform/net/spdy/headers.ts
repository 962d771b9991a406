/** Header blocks of SPDY/3.1. All blocks of one direction of a connection form a single zlib stream. */
import { constants, createInflate, deflateRawSync, deflateSync } from 'node:zlib';
import { DICTIONARY } from './dictionary.js';
import { SpdyError, words } from './frames.js';

export type Headers = Readonly<Record<string, string | undefined>>;

/** Largest header block after decompression, in bytes. */
export const MAX_HEADER_BYTES = 16 * 1024;

export class HeaderEncoder {
  private started = false;

  /** No block refers to an earlier one, so no compressor has to be kept for the connection. */
  encode(headers: Readonly<Record<string, string>>): Buffer {
    const texts = Object.entries(headers)
      .flat()
      .map((text) => Buffer.from(text));
    const block = Buffer.concat([words(texts.length / 2), ...texts.flatMap((text) => [words(text.length), text])]);
    const finishFlush = constants.Z_SYNC_FLUSH;
    if (this.started) return deflateRawSync(block, { finishFlush });
    this.started = true;
    return deflateSync(block, { finishFlush, dictionary: DICTIONARY });
  }
}

export class HeaderDecoder {
  private readonly inflate = createInflate({ dictionary: DICTIONARY, flush: constants.Z_SYNC_FLUSH }).on(
    'error',
    () => undefined,
  );

  /** Decodes one block at a time. After a rejection the connection cannot be used. */
  async decode(compressed: Buffer): Promise<Headers> {
    const { inflate } = this;
    const parts: Buffer[] = [];
    let size = 0;
    const collect = (part: Buffer) => {
      size += part.length;
      if (size > MAX_HEADER_BYTES) inflate.destroy();
      else parts.push(part);
    };
    await new Promise<void>((resolve) => {
      const done = () => {
        inflate.off('data', collect).off('close', done);
        resolve();
      };
      // zlib does not call back after an error.
      inflate.on('data', collect).on('close', done).write(compressed, done);
    });
    if (inflate.destroyed) throw new SpdyError('a header block is too large or cannot be decompressed');
    return parseBlock(Buffer.concat(parts));
  }

  close(): void {
    this.inflate.destroy();
  }
}

function parseBlock(block: Buffer): Headers {
  let at = 0;
  const take = (length: number) => {
    if (length > block.length - at) throw new SpdyError('a header block is truncated');
    return block.subarray(at, (at += length));
  };
  const text = () => take(take(4).readUInt32BE(0)).toString();
  const entries: [string, string][] = [];
  for (let left = take(4).readUInt32BE(0); left > 0; left--) entries.push([text().toLowerCase(), text()]);
  return Object.fromEntries(entries);
}
