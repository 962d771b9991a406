/** A pool file on a small ext4 of the test's own, which stands for the system disk. Needs root, btrfs-progs and loop devices. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { existsSync, statfsSync, statSync, writeFileSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger as log } from '../../../src/base/log.js';
import { FileKeeper } from '../../../src/node/volumes/pool/file-keeper.js';
import { MachinePool } from '../../../src/node/volumes/pool/machine-pool.js';
import { Snapshots } from '../../../src/node/volumes/replicated/snapshots.js';
import { systemCommand, type Command } from '../../../src/platform/host/command.js';
import { refusesWrites, unmountBelow } from '../../../src/platform/host/mounts.js';
import { poolWriters } from '../../../src/platform/host/writers.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { eventually } from '../../support/eventually.js';
import { mountOnNewLoop, mountSparsePool } from '../../support/sparse-pool.js';

const MIB = 2 ** 20;
const ROWS = randomBytes(MIB);
const able = process.getuid?.() === 0 && existsSync('/sbin/mkfs.btrfs') && existsSync('/dev/loop-control');
const run = (program: string, ...args: string[]) => execFileSync(program, args, { stdio: 'pipe' }).toString().trim();

(able ? describe : describe.skip)('a pool file (needs root, btrfs-progs and loop devices)', function () {
  this.timeout(120_000);
  const cleanups: (() => unknown)[] = [];
  const keepers: FileKeeper[] = [];
  let directory: string;
  let root: string;

  const file = () => join(root, 'volumes/pool.img');
  const mount = () => join(root, 'volumes/btrfs');
  const at = (name: string) => join(mount(), 'volumes/data', name);
  const owned = () => statSync(file()).blocks * 512;
  const size = () => statfsSync(mount()).blocks * statfsSync(mount()).bsize;
  const freeAt = (path: string) => statfsSync(path).bavail * statfsSync(path).bsize;
  const take = (path: string, bytes: number) => run('fallocate', '--length', String(bytes), path);
  const newPool = (fileBytes = 0, more: { device?: string } = {}, command = systemCommand) =>
    new MachinePool({ command, log }, { root, fileBytes, ...more });
  const reboot = () => run('umount', mount());

  async function disk(megabytes: number, ...options: string[]): Promise<void> {
    const image = join(directory, 'disk.img');
    run('truncate', '--size', `${megabytes}M`, image);
    run('mkfs.ext4', '-q', '-m', '0', '-b', '4096', ...options, image);
    await mkdir(root);
    run('mount', '-o', 'loop', image, root);
  }
  function fillDisk(): void {
    spawnSync('fallocate', ['--length', '8G', join(root, 'ballast')]);
    spawnSync('dd', ['if=/dev/zero', `of=${join(root, 'rest')}`, 'bs=4k']);
    assert.ok(freeAt(root) < MIB);
  }
  async function emptyDisk(): Promise<void> {
    for (const name of ['ballast', 'rest']) await rm(join(root, name), { force: true });
    run('sync', '-f', root);
  }
  async function opened(pool: MachinePool) {
    await pool.btrfs();
    return pool.poolFile ?? assert.fail('the pool has no file');
  }
  /** Writes files without syncing until one is refused, and checks after a reboot that all others are there. */
  async function assertLosesNoWriteOnFullDisk(): Promise<void> {
    // Most of the room goes without any I/O.
    take(at('bulk'), Math.max(MIB, freeAt(mount()) - 40 * MIB));
    fillDisk();
    let count = 0;
    await assert.rejects(
      async () => {
        for (; count < 250; count++) await writeFile(at(`file${count}`), ROWS);
      },
      { code: 'ENOSPC' },
    );
    assert.ok(count > 0);
    run('sync', '-f', mount());
    assert.equal(await refusesWrites(mount()), false);
    reboot();
    await newPool().btrfs();
    for (let index = 0; index < count; index++) assert.ok(ROWS.equals(await readFile(at(`file${index}`))));
  }
  function keeperOf(pool: MachinePool) {
    const [clock, said] = [new ManualClock(), [] as string[]];
    const events = {
      event: (_object: unknown, _type: unknown, reason: string, text: string) => void said.push(`${reason} ${text}`),
    };
    const keeper = new FileKeeper({ clock, log, events, pool }, 'h1');
    void keeper.start();
    keepers.push(keeper);
    const until = (what: string, isSo: () => boolean) =>
      eventually(what, 100_000, async () => {
        await clock.advance(5_000);
        return isSo();
      });
    return { said, until, stop: () => keeper.stop() };
  }
  /** The agent is killed before its command number `count` that changes something. */
  const killedAt = (count: number): Command => ({
    run: (program, args, options) => {
      if (count >= 0 && /fallocate|resize|device (add|remove)/.test([program, ...args].join(' '))) count--;
      return count < 0 ? Promise.reject(new Error('killed')) : systemCommand.run(program, args, options);
    },
  });

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'skein-pool-'));
    root = join(directory, 'disk');
  });
  afterEach(async () => {
    for (const keeper of keepers.splice(0)) await keeper.stop();
    await unmountBelow(directory);
    for (const cleanup of cleanups.splice(0)) await cleanup();
    await rm(directory, { recursive: true, force: true });
  });

  it('refuses the writes that a full disk has no room for, and loses no other, also after fstrim', async () => {
    await disk(1_000);
    await newPool().create('data', 400 * MIB);
    spawnSync('fstrim', [mount()]);
    take(join(mount(), 'other'), Math.max(MIB, freeAt(mount()) - 200 * MIB));
    await assertLosesNoWriteOnFullDisk();
  });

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
      await keeper.until('the pool has grown', () => freeAt(mount()) > 270 * MIB);
      take(at(`part${index}`), 260 * MIB);
      run('sync', '-f', mount());
    }
    await keeper.stop();
    assert.ok(size() > length && owned() >= size());
    await pool.makeRoom(4_000 * MIB);
    assert.ok(freeAt(root) > 400 * MIB);
    await writeFile(at('last'), ROWS);
    for (let index = 0; index < 10; index++) await rm(at(`part${index}`));
    run('btrfs', 'filesystem', 'sync', mount());
    await pool.trim();
    assert.ok(owned() < 1_600 * MIB && owned() >= size(), `${owned() / MIB} MiB`);
    take(join(root, '0'), freeAt(root) - 100 * MIB);
    await keeperOf(pool).until('the short disk has got room', () => freeAt(root) > 600 * MIB);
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
    /** Its rows lie far beyond the size that the disk can hold. */
    async function sparsePool(megabytes: number, rows = ROWS): Promise<void> {
      await disk(megabytes);
      cleanups.push(await mountSparsePool(root, 2_048 * MIB));
      await newPool().create('data', 1_000 * MIB);
      take(join(mount(), 'gap'), 1_600 * MIB - rows.length);
      await writeFile(at('rows'), rows, { flush: true });
      await rm(join(mount(), 'gap'));
      run('btrfs', 'filesystem', 'sync', mount());
    }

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

    it('is converted in steps on a disk that cannot hold its data twice', async () => {
      const rows = Buffer.concat(Array<Buffer>(560).fill(ROWS));
      await sparsePool(1_200, rows);
      await (await opened(newPool())).own();
      assert.ok(owned() >= size());
      reboot();
      await newPool().btrfs();
      assert.ok(rows.equals(await readFile(at('rows'))));
    });

    it('is left as it is on a full disk, and converted once there is room', async () => {
      await sparsePool(900);
      fillDisk();
      const pool = newPool();
      await pool.btrfs();
      const { said, until } = keeperOf(pool);
      await until('it is reported', () => said.length > 0);
      assert.match(said.join(), /^VolumePoolSparse .* are too few to convert it/);
      assert.deepEqual([size(), await refusesWrites(mount())], [2_048 * MIB, false]);
      await emptyDisk();
      await until('it owns its blocks', () => owned() >= size());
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
  });

  describe('beside a volumeDevice', () => {
    async function poolAndDevice(megabytes = 512): Promise<string> {
      await disk(1_000);
      await newPool().create('data', 20 * MIB);
      await writeFile(at('rows'), ROWS);
      run('truncate', '--size', `${megabytes}M`, join(directory, 'device.img'));
      const device = run('losetup', '--find', '--show', join(directory, 'device.img'));
      cleanups.push(() => run('losetup', '--detach', device));
      return device;
    }
    async function assertMoved(device: string): Promise<void> {
      assert.doesNotMatch(run('ls', join(root, 'volumes')), /pool\.img/);
      assert.equal(run('findmnt', '-no', 'SOURCE', mount()), device);
      reboot();
      await newPool(0, { device }).btrfs();
      assert.ok(ROWS.equals(await readFile(at('rows'))));
    }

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
