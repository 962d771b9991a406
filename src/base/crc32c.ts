/** CRC-32C (Castagnoli, RFC 3720 appendix B.4), eight bytes at a step ("slicing", Kounavis and Berry, 2005). */

const POLYNOMIAL = 0x82f63b78;
const STEP = 8;
const TABLE = makeTable();

/** The table has 256 entries for each position in a step. */
function makeTable(): Int32Array {
  const table = new Int32Array(STEP * 256);
  const at = (index: number) => table[index] as number;
  for (let byte = 0; byte < 256; byte++) {
    let crc = byte;
    for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? (crc >>> 1) ^ POLYNOMIAL : crc >>> 1;
    table[byte] = crc;
  }
  for (let index = 256; index < table.length; index++) {
    const before = at(index - 256);
    table[index] = (before >>> 8) ^ at(before & 0xff);
  }
  return table;
}

/** `previous` is the checksum of the bytes before these; 0 if there are none. */
export function crc32c(bytes: Uint8Array, previous = 0): number {
  const table = TABLE;
  const at = (index: number) => table[index] as number;
  const { byteOffset, length } = bytes;
  // Words can only be read where they are aligned.
  const begin = -byteOffset & 3;
  if (length < begin + STEP) return ~byByte(~previous, bytes, 0, length) >>> 0;
  const words = new Int32Array(bytes.buffer, byteOffset + begin, ((length - begin) >>> 3) << 1);
  let crc = byByte(~previous, bytes, 0, begin);
  for (let i = 0; i < words.length; i += 2) {
    const one = crc ^ (words[i] as number);
    const two = words[i + 1] as number;
    crc =
      at(1792 + (one & 0xff)) ^
      at(1536 + ((one >>> 8) & 0xff)) ^
      at(1280 + ((one >>> 16) & 0xff)) ^
      at(1024 + (one >>> 24)) ^
      at(768 + (two & 0xff)) ^
      at(512 + ((two >>> 8) & 0xff)) ^
      at(256 + ((two >>> 16) & 0xff)) ^
      at(two >>> 24);
  }
  return ~byByte(crc, bytes, begin + words.length * 4, length) >>> 0;
}

function byByte(before: number, bytes: Uint8Array, from: number, to: number): number {
  let crc = before;
  for (let i = from; i < to; i++) {
    crc = (crc >>> 8) ^ (TABLE[(crc ^ (bytes[i] as number)) & 0xff] as number);
  }
  return crc;
}
