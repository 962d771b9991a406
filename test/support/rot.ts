/** Damages data as a disk does: below the file system, which is not told. */
import assert from 'node:assert/strict';
import { open } from 'node:fs/promises';

/** Flips a bit wherever the pool file has `marker`, which must not cross a block. */
export async function rot(image: string, marker: string | Buffer): Promise<void> {
  const file = await open(image, 'r+');
  const chunk = Buffer.alloc(8 * 2 ** 20);
  let count = 0;
  try {
    for (let start = 0; (await file.read(chunk.fill(0), 0, chunk.length, start)).bytesRead > 0; start += chunk.length) {
      for (let at = chunk.indexOf(marker); at >= 0; at = chunk.indexOf(marker, at + 1), count++)
        await file.write(Buffer.of(chunk.readUInt8(at) ^ 1), 0, 1, start + at);
    }
    await file.sync();
  } finally {
    await file.close();
  }
  assert.ok(count > 0, `${image} does not have the marker`);
}
