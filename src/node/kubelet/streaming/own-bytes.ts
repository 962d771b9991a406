/**
 * The same bytes in memory that is at most twice as large. A few bytes that are a view of a socket's chunk keep all of
 * the chunk alive while they wait in a queue, which a limit on the queue's length does not notice.
 */
export function ownBytes(bytes: Buffer): Buffer {
  if (bytes.length * 2 >= bytes.buffer.byteLength) return bytes;
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  bytes.copy(copy);
  return copy;
}
