/**
 * Replaces the `:authority` of HTTP/2 requests before Node.js sees them. grpc-go before 1.59 sends the path of the Unix
 * socket there, with its slashes. Go's server accepts that, but Node's resets the stream.
 *
 * The new value is shorter than any other, so the server's HPACK table (RFC 7541) holds at least the entries that the
 * client's does, at the same indexes. What cannot be parsed passes unchanged, for the server to refuse.
 */
import { Transform } from 'node:stream';

const PREFACE_BYTES = 24;
const FRAME_HEAD_BYTES = 9;
/** The protocol's default, which the server does not raise. */
const MAX_FRAME_BYTES = 16_384;
const HEADERS = 1;
const FLAGS = { padded: 0x8, priority: 0x20 };
const PRIORITY_BYTES = 5;
/** The index of `:authority` in HPACK's static table. */
const AUTHORITY_INDEX = 1;
/** A string literal of one letter. */
const REPLACEMENT = Buffer.from([1, 0x78]);

/** An HPACK integer with a prefix of this many bits. One that is cut short or too long ends past the block. */
function integerAt(block: Buffer, start: number, bits: number): { readonly value: number; readonly end: number } {
  const mask = 2 ** bits - 1;
  let value = (block[start] ?? 0) & mask;
  if (value < mask) return { value, end: start + 1 };
  for (const [i, byte] of block.subarray(start + 1, start + 5).entries()) {
    value += (byte & 0x7f) * 128 ** i;
    if (byte < 0x80) return { value, end: start + i + 2 };
  }
  return { value, end: Infinity };
}

function endOfString(block: Buffer, start: number): number {
  const { value, end } = integerAt(block, start, 7);
  return end + value;
}

/** Where the literal value of `:authority` is. Later requests refer to the table's entry instead. */
function findAuthority(block: Buffer, from: number): { readonly start: number; readonly end: number } | undefined {
  for (let at = from; at < block.length;) {
    const first = block.readUInt8(at);
    const [isIndexed, isSizeUpdate] = [first >= 0x80, first >> 5 === 1];
    const index = integerAt(block, at, isIndexed ? 7 : isSizeUpdate ? 5 : first >= 0x40 ? 6 : 4);
    at = index.end;
    if (isIndexed || isSizeUpdate) continue;
    const start = index.value === 0 ? endOfString(block, at) : at;
    at = endOfString(block, start);
    if (index.value === AUTHORITY_INDEX) return at <= block.length && at > start + 1 ? { start, end: at } : undefined;
  }
  return undefined;
}

function repaired(frame: Buffer): Buffer {
  if (frame.readUInt8(3) !== HEADERS) return frame;
  const flags = frame.readUInt8(4);
  const padding = flags & FLAGS.padded ? (frame[FRAME_HEAD_BYTES] ?? 0) : 0;
  const from = FRAME_HEAD_BYTES + (flags & FLAGS.padded ? 1 : 0) + (flags & FLAGS.priority ? PRIORITY_BYTES : 0);
  const found = findAuthority(frame.subarray(0, Math.max(0, frame.length - padding)), from);
  if (!found) return frame;
  const result = Buffer.concat([frame.subarray(0, found.start), REPLACEMENT, frame.subarray(found.end)]);
  result.writeUIntBE(result.length - FRAME_HEAD_BYTES, 0, 3);
  return result;
}

/** Creates a transform for the bytes that a client sends on one connection. */
export function authorityRepair(): Transform {
  let pending = Buffer.alloc(0);
  let isPastPreface = false;
  return new Transform({
    transform(chunk: Buffer, _encoding, done) {
      pending = Buffer.concat([pending, chunk]);
      while (pending.length >= FRAME_HEAD_BYTES) {
        const length = isPastPreface ? FRAME_HEAD_BYTES + pending.readUIntBE(0, 3) : PREFACE_BYTES;
        if (length > FRAME_HEAD_BYTES + MAX_FRAME_BYTES) return done(new Error('an HTTP/2 frame is too large'));
        if (pending.length < length) break;
        const part = pending.subarray(0, length);
        this.push(isPastPreface ? repaired(part) : part);
        [pending, isPastPreface] = [pending.subarray(length), true];
      }
      return done();
    },
  });
}
