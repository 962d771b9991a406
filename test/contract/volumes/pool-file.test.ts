/** A pool file on a small ext4 of the test's own, which stands for the system disk. Needs root, btrfs-progs and loop devices. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { statfsSync, statSync, symlinkSync } from 'node:fs';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { silentLogger as log } from '../../../src/base/log.js';
import { MachinePool } from '../../../src/volumes/pool/machine-pool.js';
import { Snapshots } from '../../../src/volumes/replicated/snapshots.js';
import { systemCommand } from '../../../src/platform/host/command.js';
import { refusesWrites } from '../../../src/platform/host/mounts.js';
import { poolWriters } from '../../../src/platform/host/writers.js';
import { mountOnNewLoop } from '../../support/sparse-pool.js';
import {
  able,
  assertLosesNoWriteOnFullDisk,
  assertMoved,
  at,
  blankDevice,
  cleanups,
  directory,
  disk,
  emptyDisk,
  file,
  fillDisk,
  freeAt,
  keeperOf,
  killedAt,
  MIB,
  mount,
  newPool,
  owned,
  poolAndDevice,
  reboot,
  root,
  ROWS,
  run,
  size,
  sparsePool,
  take,
  useSystemDisk,
} from './system-disk.js';

(able ? describe : describe.skip)('a pool file (needs root, btrfs-progs and loop devices)', function () {
  this.timeout(120_000);
  useSystemDisk();

  it('refuses the writes that a full disk has no room for, and loses no other, also after fstrim', async () => {
    await disk(1_000);
    await newPool().create('data', 400 * MIB);
    spawnSync('fstrim', [mount()]);
    take(join(mount(), 'other'), Math.max(MIB, freeAt(mount()) - 200 * MIB));
    await assertLosesNoWriteOnFullDisk();
  });

  it('begins small, and has room for a claim before its first write', async () => {
    await disk(4_000);
    const pool = newPool();
    await pool.create('tiny', MIB);
    assert.ok(owned() < 257 * MIB);
    await pool.create('data', 800 * MIB);
    fillDisk();
    take(at('all'), 800 * MIB);
    assert.ok(owned() >= size());
  });

  it('grows past its first length without an inode, leaves the disk room, and gives back what is deleted', async () => {
    await disk(4_000, '-N', '16');
    const pool = newPool();
    await pool.create('data', 3_000 * MIB);
    const length = statSync(file()).size;
    spawnSync('sh', ['-c', 'i=0; while true >"$0/$i"; do i=$((i+1)); done', root]);
    assert.equal(statfsSync(root).ffree, 0);
    const keeper = keeperOf(pool);
    for (let index = 0; index < 10; index++) {
      await keeper.until(
        'the pool has room',
        () => spawnSync('fallocate', ['-l', '260M', at(`part${index}`)]).status === 0,
      );
      run('sync', '-f', mount());
    }
    await keeper.stop();
    assert.ok(size() > length && owned() >= size());
    await pool.makeRoom(4_000 * MIB);
    assert.ok(freeAt(root) > 400 * MIB);
    await writeFile(at('last'), ROWS);
    for (let index = 0; index < 10; index++) await rm(at(`part${index}`));
    run('btrfs', 'filesystem', 'sync', mount());
    await pool.poolFile?.shrink();
    assert.ok(freeAt(mount()) < 1_400 * MIB && owned() < size() + MIB && owned() >= size(), `${owned() / MIB} MiB`);
    take(join(root, '0'), freeAt(root) - 100 * MIB);
    const next = keeperOf(pool);
    await next.until('the short disk has got room', () => freeAt(root) > 600 * MIB);
    await next.stop();
    reboot();
    await newPool().btrfs();
    assert.ok(ROWS.equals(await readFile(at('last'))));
  });

  it('grows to the size that is set, and further when that is raised', async () => {
    await disk(2_000);
    const pool = newPool(400 * MIB);
    await pool.create('data', 400 * MIB);
    assert.equal(size(), 400 * MIB);
    await assert.rejects(pool.resize('data', 600 * MIB), { poolBytes: 400 * MIB });
    await newPool(700 * MIB).resize('data', 600 * MIB);
    assert.equal(size(), 700 * MIB);
  });

  it('can create files when it has grown to its limit and data has claimed all chunks', async () => {
    await disk(3_000);
    const pool = newPool(1_400 * MIB);
    await pool.create('data', 1_400 * MIB);
    const metadata = () => Number(/Metadata, single: total=(\d+)/.exec(run('btrfs', 'fi', 'df', '-b', mount()))?.[1]);
    const keeper = keeperOf(pool);
    await keeper.until('metadata has more room', () => metadata() > 100 * MIB);
    await keeper.stop();
    await pool.makeRoom(1_400 * MIB);
    take(join(mount(), 'other'), freeAt(mount()) - MIB);
    // Each of these takes 4 KiB of metadata, and together they are more than a new pool has room for.
    for (let count = 0; count < 9_000; count++) symlinkSync('x'.repeat(3_900), at(`link${count}`));
  });

  it('grows for a copy that arrives', async () => {
    await disk(2_000);
    const source = new MachinePool({ command: systemCommand, log }, { root: directory, fileBytes: 1_024 * MIB });
    await source.create('data', 300 * MIB);
    await writeFile(join(source.mount, 'volumes/data/rows'), Buffer.alloc(260 * MIB, 1));
    const pool = newPool();
    await pool.btrfs();
    const here = new Snapshots(systemCommand, source.mount);
    const there = new Snapshots(systemCommand, pool.mount, undefined, pool);
    const number = { term: 1, count: 1 };
    await Promise.all([here.prepare(), there.prepare()]);
    await here.take('data', number);
    await there.receive('data', number, await here.send('data', number, undefined, new AbortController().signal));
    assert.equal(statSync(join(await there.pathOf('data', number), 'rows')).size, 260 * MIB);
  });

  it('fills holes that were punched into it', async () => {
    await disk(1_000);
    const pool = newPool();
    await pool.create('data', 20 * MIB);
    run('fallocate', '--punch-hole', '--offset', '200M', '--length', '50M', file());
    await keeperOf(pool).until('the holes are filled', () => owned() >= size());
  });

  it('is not created on a full disk, and leaves nothing there', async () => {
    await disk(200);
    await assert.rejects(newPool(1_024 * MIB).create('data', MIB), { code: 'ERR_POOL_FULL' });
    assert.equal(run('ls', join(root, 'volumes')), 'btrfs');
  });

  it('stays sparse, and says so, on a file system that cannot allocate ahead', async () => {
    await disk(1_000, '-O', '^extent,^64bit');
    await newPool(800 * MIB).create('data', 700 * MIB);
    assert.equal(size(), 800 * MIB);
    reboot();
    cleanups.push(mountOnNewLoop(root));
    const pool = newPool(800 * MIB);
    await pool.btrfs();
    const { said, until } = keeperOf(pool);
    await until('it is reported', () => said.length > 0);
    assert.match(said.join(), /^VolumePoolSparse .*cannot allocate blocks ahead/);
    await writeFile(at('large'), Buffer.alloc(60 * MIB, 1), { flush: true });
    await rm(at('large'));
    run('btrfs', 'filesystem', 'sync', mount());
    await pool.trim(true);
    assert.ok(owned() < 40 * MIB);
  });

  describe('that an earlier release left sparse', () => {
    it('is converted while it is in use, on a disk that is smaller than the file', async () => {
      await sparsePool(900);
      const pool = newPool();
      await pool.btrfs();
      const keeper = keeperOf(pool);
      await keeper.until('it owns its blocks', () => size() < 900 * MIB && owned() >= size());
      await keeper.stop();
      await assertLosesNoWriteOnFullDisk();
      assert.ok(ROWS.equals(await readFile(at('rows'))));
    });

    it('is left as it is on a nearly full disk, and converted once there is room', async () => {
      await sparsePool(900);
      // With no room at all, a commit in the background could turn the sparse pool read-only.
      take(join(root, 'ballast'), freeAt(root) - 16 * MIB);
      const pool = newPool();
      await pool.btrfs();
      const { said, until } = keeperOf(pool);
      await until('it is reported', () => said.length > 0);
      assert.match(said.join(), /^VolumePoolSparse .* are too few to convert it/);
      assert.deepEqual([size(), await refusesWrites(mount())], [2_048 * MIB, false]);
      await emptyDisk();
      await until('it owns its blocks', () => owned() >= size());
    });
  });

  describe('beside a volumeDevice', () => {
    it('moves there while it is mounted, and its writers can still be found', async () => {
      const device = await poolAndDevice();
      const writers = await poolWriters(mount(), 'data');
      const place = join(directory, 'container');
      await mkdir(place);
      run('mount', '--bind', at(''), place);
      const pool = newPool(0, { device });
      await pool.btrfs();
      const { said, until } = keeperOf(pool);
      await until('it has moved', () => said.length > 0);
      assert.deepEqual(said, [`VolumePoolMoved The volume pool has moved to ${device}.`]);
      assert.match(run('grep', '-e', writers, '/proc/self/mountinfo'), /container/);
      assert.equal((await pool.room('btrfs')).totalBytes, 512 * MIB);
      run('umount', place);
      await assertMoved(device);
    });

    describe('whose name leads to another disk after a reboot', () => {
      let name: string;
      let own: string;
      let other: string;
      const leadTo = (device: string) => run('ln', '-sfn', device, name);
      const signaturesOn = (device: string) => run('wipefs', '--noheadings', '--output', 'TYPE', device);
      const assertOnOwnDisk = async () => {
        const pool = newPool(0, { device: name });
        await pool.btrfs();
        await pool.moveToDevice();
        assert.equal(run('findmnt', '-no', 'SOURCE', mount()), own);
        assert.ok(ROWS.equals(await readFile(at('rows'))));
      };
      const move = async (command = systemCommand) => {
        const pool = newPool(0, { device: name }, command);
        await pool.btrfs();
        await pool.moveToDevice();
      };
      beforeEach(async () => {
        own = await poolAndDevice();
        other = blankDevice('other', 512);
        name = join(directory, 'sdb');
        leadTo(own);
      });

      it('is found by its UUID, and the other disk is neither formatted nor mounted', async () => {
        await move();
        leadTo(other);
        reboot();
        await assertOnOwnDisk();
        assert.equal(signaturesOn(other), '');
        run('mkfs.btrfs', '--quiet', other);
        reboot();
        await assertOnOwnDisk();
      });

      it('is found if an earlier release has moved it, and in the middle of its move', async () => {
        await assert.rejects(move(killedAt(2)), /killed/);
        leadTo(other);
        reboot();
        await assertOnOwnDisk();
        await rm(join(root, 'volumes/device'));
        leadTo(own);
        await assertOnOwnDisk();
        leadTo(other);
        reboot();
        await assertOnOwnDisk();
        assert.equal(signaturesOn(other), '');
      });

      it('is not begun anew while its disk is missing, until the record is deleted', async () => {
        await move();
        reboot();
        run('wipefs', '--quiet', '--all', own);
        leadTo(other);
        await assert.rejects(move(), /sdb is left alone: no disk has the pool of this machine.*delete \S+\/device /);
        assert.equal(signaturesOn(other), '');
        await rm(join(root, 'volumes/device'));
        await move();
        assert.equal(run('findmnt', '-no', 'SOURCE', mount()), other);
      });

      it('does not move there if its own disk was refused before', async () => {
        run('mkfs.ext4', '-q', own);
        await assert.rejects(move(), /holds ext4/);
        leadTo(other);
        reboot();
        await assert.rejects(move(), /sdb is left alone: it was the disk \S+device.img/);
        assert.equal(signaturesOn(other), '');
      });
    });

    it('stays in its file if the device is too small or holds something', async () => {
      const device = await poolAndDevice(200);
      const pool = newPool(0, { device });
      await pool.btrfs();
      await assert.rejects(pool.moveToDevice(), /is smaller than/);
      run('mkfs.btrfs', '--quiet', device);
      reboot();
      const next = newPool(0, { device });
      await next.btrfs();
      await assert.rejects(next.moveToDevice(), /holds btrfs, which is left alone/);
      assert.ok(next.poolFile && ROWS.equals(await readFile(at('rows'))));
    });
  });
});
