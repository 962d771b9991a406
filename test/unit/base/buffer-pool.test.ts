import assert from 'node:assert/strict';
import { pooledBuffer } from '../../../src/base/buffer-pool.js';

describe('room for passing bytes', () => {
  it('is empty, as long as asked for, and given once', () => {
    const rooms = Array.from({ length: 200 }, (_, i) => {
      const length = (i * 7_919) % 10_000;
      const room = pooledBuffer(length);
      assert.deepEqual(room, new Uint8Array(length));
      return room.fill(i);
    });
    for (const [i, room] of rooms.entries()) assert.ok(room.every((byte) => byte === i));
  });
});
