/**
 * Memory for bytes that are sent or written and then dropped. A buffer of their own costs more than filling it does.
 */

const BLOCK_BYTES = 32 * 1024;
const MOST_SHARED_BYTES = BLOCK_BYTES / 4;

let block = new ArrayBuffer(0);
let used = 0;

/** Returns `length` zeroed bytes for the caller alone. Retaining them retains the whole block that they are part of. */
export function pooledBuffer(length: number): Uint8Array {
  if (length > MOST_SHARED_BYTES) return new Uint8Array(length);
  if (used + length > block.byteLength) {
    block = new ArrayBuffer(BLOCK_BYTES);
    used = 0;
  }
  const room = new Uint8Array(block, used, length);
  used += length;
  return room;
}
