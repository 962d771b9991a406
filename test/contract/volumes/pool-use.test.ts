/** The account of a real pool's room. Needs root, btrfs-progs and loop devices. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { POOL_PARTS } from '../../../src/api/storage/pool-use.js';
import { silentLogger as log } from '../../../src/base/log.js';
import { poolUse } from '../../../src/volumes/account/server.js';
import type { MachinePool } from '../../../src/volumes/pool/machine-pool.js';
import { PoolTrashDisk } from '../../../src/volumes/trash/pool-trash-disk.js';
import { Trash } from '../../../src/volumes/trash/trash.js';
import { systemCommand as command } from '../../../src/platform/host/command.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { able, directory, disk, MIB, mount, newPool, root, run, useSystemDisk } from './system-disk.js';

(able ? describe : describe.skip)('the account of a pool (needs root, btrfs-progs and loop devices)', function () {
  this.timeout(120_000);
  useSystemDisk();
  const clock = new ManualClock();
  let pool: MachinePool;

  const pathOf = (volume: string, file = '') => join(mount(), 'volumes', volume, file);
  async function write(volume: string, file: string, mebibytes: number): Promise<void> {
    await pool.create(volume, 100 * MIB);
    await writeFile(pathOf(volume, file), randomBytes(mebibytes * MIB), { flush: true });
  }
  async function snapshot(volume: string, to: string): Promise<void> {
    await mkdir(join(mount(), to, '..'), { recursive: true });
    run('btrfs', 'subvolume', 'snapshot', '-r', pathOf(volume), join(mount(), to));
  }
  /** In MiB, without what is none of the others. */
  async function shares(): Promise<Record<string, number>> {
    const use = (await poolUse({ clock, command, pool })) ?? assert.fail('there is no pool');
    assert.equal(
      POOL_PARTS.reduce((sum, part) => sum + use[part], 0),
      use.used,
    );
    assert.equal(use.used, Number(run('df', '--block-size=1', '--output=used', mount()).split('\n')[1]));
    const parts = POOL_PARTS.map((part) => [part, Math.round(use[part] / MIB)] as const);
    return Object.fromEntries(parts.filter(([part, mebibytes]) => part !== 'other' && mebibytes > 0));
  }

  async function fillWithEveryKind(): Promise<void> {
    pool = newPool();
    await write('pvc-a', 'kept', 5);
    await write('pvc-a', 'table', 30);
    for (const count of [1, 2]) await snapshot('pvc-a', `snapshots/pvc-a@1.${count}`);
    await rm(pathOf('pvc-a', 'table'));
    await write('pvc-b', 'rows', 8);
    for (const count of [1, 2]) await snapshot('pvc-b', `copies/pvc-b@1.${count}.done`);
    await pool.remove('pvc-b');
    await write('pvc-c', 'rows', 12);
    await new Trash({ clock, log, disk: new PoolTrashDisk(command, pool) }).put('pvc-c', {
      cause: 'deleted',
      reason: 'ClaimDeleted',
    });
    await write('staged-d-0', 'rows', 3);
    await new PoolTrashDisk(command, pool).settle('btrfs');
  }

  it('shows a dropped table that only snapshots hold, beside copies and the trash', async () => {
    await disk(1_000);
    await fillWithEveryKind();
    assert.deepEqual(await shares(), { volumes: 5, snapshots: 30, copies: 8, loading: 3, trash: 12 });
  });

  it("does so on the data directory's own btrfs, whose other files are nobody's", async () => {
    run('truncate', '--size', '600M', join(directory, 'disk.img'));
    run('mkfs.btrfs', '--quiet', join(directory, 'disk.img'));
    await mkdir(root);
    run('mount', '-o', 'loop', join(directory, 'disk.img'), root);
    run('btrfs', 'subvolume', 'create', join(root, 'home'));
    await writeFile(join(root, 'home/film'), randomBytes(20 * MIB), { flush: true });
    await fillWithEveryKind();
    assert.deepEqual(await shares(), { volumes: 5, snapshots: 30, copies: 8, loading: 3, trash: 12 });
  });

  it("counts shared data once, and finds what only a user's older snapshots share", async () => {
    await disk(1_000);
    pool = newPool();
    await write('pvc-a', 'kept', 20);
    await write('pvc-a', 'table', 10);
    for (const name of ['one', 'two']) await snapshot('pvc-a', `snapshots/snapcontent-${name}@1.1`);
    await rm(pathOf('pvc-a', 'table'));
    await write('pvc-a', 'newer', 15);
    await snapshot('pvc-a', 'snapshots/snapcontent-three@1.1');
    await (await pool.btrfs()).pool.restore('pvc-clone', 100 * MIB, join(mount(), 'snapshots/snapcontent-three@1.1'));
    assert.deepEqual(await shares(), { volumes: 35, snapshots: 10 });
  });
});
