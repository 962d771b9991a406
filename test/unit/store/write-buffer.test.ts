import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { mock } from 'node:test';
import { ClassicLevel } from 'classic-level';
import { shareOf } from '../../../src/base/memory-budget.js';
import { systemClock } from '../../../src/base/clock.js';
import { LevelDisk } from '../../../src/store/level-disk.js';
import { WriteBuffer } from '../../../src/store/level/write-buffer.js';

const BUFFER_BYTES = shareOf('disk_buffer');

describe("LevelDB's write buffer", () => {
  /** How many batches of 128 KiB it takes. */
  function batchesOf(buffer: WriteBuffer, everyMs: number): number {
    let batches = 1;
    while (!buffer.endsWith(128 * 1024, batches * everyMs)) batches += 1;
    return batches;
  }

  it('is filled by who writes much, and to a sixteenth by who writes little', () => {
    const buffer = new WriteBuffer(BUFFER_BYTES);
    assert.equal(batchesOf(buffer, 100), 192);
    buffer.renew();
    assert.equal(batchesOf(buffer, 1_000), 12);
    assert.equal(batchesOf(new WriteBuffer(512 * 1024), 10_000), 4, 'a small one is not divided');
  });

  it('is given back after a burst', () => {
    const buffer = new WriteBuffer(BUFFER_BYTES);
    assert.equal(buffer.endsWith(BUFFER_BYTES / 2, 0), false);
    assert.equal(batchesOf(buffer, 1_000), 6);
  });

  it('leaves no log behind whose end is not forced to the medium', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'skein-buffer-'));
    const path = join(directory, 'store');
    const isEndForced = new Map<string | undefined, boolean>();
    const begin = Reflect.get(ClassicLevel.prototype, 'batch') as () => { write(options: object): Promise<void> };
    const spy = mock.method(ClassicLevel.prototype, 'batch', function (this: ClassicLevel) {
      const batch = begin.call(this);
      const write = batch.write.bind(batch);
      batch.write = async (options: { sync: boolean }) => {
        await write(options);
        isEndForced.set(
          readdirSync(path).findLast((name) => name.endsWith('.log')),
          options.sync,
        );
      };
      return batch;
    });
    const disk = new LevelDisk(path, systemClock, 256 * 1024);
    try {
      await disk.open();
      for (let i = 0; isEndForced.size < 5; i++) {
        await disk.write([{ type: 'put', key: `o/${i}`, value: new Uint8Array(1_000) }], { sync: false });
      }
      assert.deepEqual([...isEndForced.values()].slice(0, 4), [true, true, true, true]);
    } finally {
      spy.mock.restore();
      await disk.close();
      await rm(directory, { recursive: true });
    }
  });
});
