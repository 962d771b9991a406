/** The frames of SPDY/3.1 (section 2.2 of its draft): encoding, and incremental decoding in bounded memory. Pure. */

export class SpdyError extends Error {
  readonly code = 'ERR_SPDY_PROTOCOL';
}

export const FrameType = { synStream: 1, synReply: 2, reset: 3, ping: 6, headers: 8, windowUpdate: 9 } as const;
export const FLAG_FIN = 1;
/** Largest control frame that is accepted, in bytes. Those of Kubernetes clients have under 200. */
export const MAX_CONTROL_BYTES = 16 * 1024;

const VERSION = 3;
const HEADER_BYTES = 8;
const CONTROL_BIT = 0x8000;

export type Frame =
  | { readonly kind: 'control'; readonly type: number; readonly fin: boolean; readonly payload: Buffer }
  | { readonly kind: 'data'; readonly stream: number; readonly fin: boolean; readonly payload: Buffer };

/** Big-endian 32-bit words, of which most payloads consist. */
export function words(...values: readonly number[]): Buffer {
  const bytes = Buffer.allocUnsafe(values.length * 4);
  for (const [index, value] of values.entries()) bytes.writeUInt32BE(value, index * 4);
  return bytes;
}

const frame = (first: number, fin: boolean, payload: Uint8Array) =>
  Buffer.concat([words(first, (fin ? FLAG_FIN << 24 : 0) + payload.length), payload]);

export const controlFrame = (type: number, payload: Uint8Array): Buffer =>
  frame((CONTROL_BIT + VERSION) * 0x10000 + type, false, payload);

export const dataFrame = (stream: number, payload: Uint8Array, fin = false): Buffer => frame(stream, fin, payload);

/** The 31-bit stream id that a control frame's payload begins with. */
export function streamIdOf(payload: Buffer): number {
  if (payload.length < 4) throw new SpdyError('a control frame is too short');
  return payload.readUInt32BE(0) & 0x7fffffff;
}

/** A data frame, which may have 16 MiB, is handed on in pieces as its bytes arrive; only its last piece has `fin`. */
export class FrameDecoder {
  private buffered: Buffer = Buffer.alloc(0);
  private data: { readonly stream: number; readonly fin: boolean; missing: number } | undefined;

  *decode(chunk: Buffer): Generator<Frame> {
    this.buffered = this.buffered.length === 0 ? chunk : Buffer.concat([this.buffered, chunk]);
    for (let next = this.next(); next; next = this.next()) yield next;
  }

  private next(): Frame | undefined {
    if (!this.data) {
      const { buffered } = this;
      if (buffered.length < HEADER_BYTES) return undefined;
      const fin = (buffered.readUInt8(4) & FLAG_FIN) !== 0;
      const length = buffered.readUIntBE(5, 3);
      if (buffered.readUInt16BE(0) & CONTROL_BIT) return this.control(fin, length);
      this.data = { stream: this.take(HEADER_BYTES).readUInt32BE(0), fin, missing: length };
    }
    const { data } = this;
    if (data.missing > 0 && this.buffered.length === 0) return undefined;
    const payload = this.take(data.missing);
    data.missing -= payload.length;
    if (data.missing === 0) this.data = undefined;
    return { kind: 'data', stream: data.stream, fin: data.fin && data.missing === 0, payload };
  }

  private control(fin: boolean, length: number): Frame | undefined {
    const version = this.buffered.readUInt16BE(0) - CONTROL_BIT;
    if (version !== VERSION) throw new SpdyError(`version ${version} of SPDY is not supported`);
    if (length > MAX_CONTROL_BYTES) throw new SpdyError(`a control frame of ${length} bytes is too large`);
    if (this.buffered.length < HEADER_BYTES + length) return undefined;
    const type = this.take(HEADER_BYTES).readUInt16BE(2);
    return { kind: 'control', type, fin, payload: this.take(length) };
  }

  private take(most: number): Buffer {
    const taken = this.buffered.subarray(0, most);
    this.buffered = this.buffered.subarray(taken.length);
    return taken;
  }
}
