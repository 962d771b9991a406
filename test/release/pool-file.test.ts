/** The slow cases of a pool file: exhausted metadata, a tight disk and interruptions. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import {
  assertMoved,
  at,
  disk,
  fillDisk,
  freeAt,
  killedAt,
  MIB,
  mount,
  newPool,
  opened,
  owned,
  poolAndDevice,
  reboot,
  ROWS,
  run,
  size,
  sparsePool,
  useSystemDisk,
} from '../contract/volumes/system-disk.js';

describe('a pool file under strain', function () {
  this.timeout(300_000);
  useSystemDisk();

  it('stays writable when small files use up its metadata on a full disk, and lets them be deleted', async () => {
    await disk(600);
    await newPool().create('data', 250 * MIB);
    fillDisk();
    spawnSync('fallocate', ['--length', String(freeAt(mount()) - MIB), join(mount(), 'other')]);
    await mkdir(at('small'));
    assert.throws(
      () => {
        for (let count = 0; ; count++) writeFileSync(at(`small/${count}`), ROWS.subarray(0, 2_000));
      },
      { code: 'ENOSPC' },
    );
    run('sync', '-f', mount());
    run('rm', '-r', at('small'));
    run('sync', '-f', mount());
    await writeFile(at('again'), 'x', { flush: true });
  });

  it('is converted in steps on a disk that cannot hold its data twice', async () => {
    const rows = Buffer.concat(Array<Buffer>(560).fill(ROWS));
    await sparsePool(1_200, rows);
    await (await opened(newPool())).own();
    assert.ok(owned() >= size());
    reboot();
    await newPool().btrfs();
    assert.ok(rows.equals(await readFile(at('rows'))));
  });

  it('is converted by agents that are killed at one step after another', async () => {
    await sparsePool(900);
    for (let count = 1, isDone = false; !isDone; count++) {
      assert.ok(count < 30, 'the conversion ends');
      const converting = (await opened(newPool(0, {}, killedAt(count)))).own();
      isDone = (await Promise.allSettled([converting]))[0].status === 'fulfilled';
      reboot();
      await newPool().btrfs();
      assert.ok(ROWS.equals(await readFile(at('rows'))));
    }
    assert.ok(owned() >= size() && owned() < size() + MIB);
  });

  for (const isEmptied of [false, true]) {
    it(`goes on moving after a reboot ${isEmptied ? 'after' : 'before'} the data has left the file`, async () => {
      const device = await poolAndDevice();
      const first = newPool(0, { device }, killedAt(2));
      await first.btrfs();
      await assert.rejects(first.moveToDevice(), /killed/);
      if (isEmptied) run('btrfs', 'device', 'remove', '1', mount());
      reboot();
      run('btrfs', 'device', 'scan', '--forget', device);
      const pool = newPool(0, { device });
      await pool.btrfs();
      assert.equal(await pool.moveToDevice(), device);
      await assertMoved(device);
    });
  }
});
