/** Volumes on a real btrfs in a file, as machines without one of their own have them. Needs root, btrfs-progs and loop devices. */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readdir, readFile, rm, stat, statfs, symlink, truncate, writeFile } from 'node:fs/promises';
import { constants, tmpdir } from 'node:os';
import { PassThrough, Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { dirname, join } from 'node:path';
import { systemClock } from '../../../src/base/clock.js';
import { systemCommand } from '../../../src/platform/host/command.js';
import { silentLogger } from '../../../src/base/log.js';
import { COPIES, SKEIN_DRIVER } from '../../../src/api/storage/claims.js';
import { sealCommand } from '../../../src/volumes/subvolumes/send-stream.js';
import { removeDataDirectory } from '../../../src/installation/data-directory.js';
import { archiveHandlers } from '../../../src/volumes/archives/volume-archives.js';
import { MachinePool } from '../../../src/volumes/pool/machine-pool.js';
import { WriterGuard } from '../../../src/platform/host/writer-guard.js';
import { refusesWrites, unmountBelow } from '../../../src/platform/host/mounts.js';
import { mountWriters, poolWriters } from '../../../src/platform/host/writers.js';
import { STALL_MS } from '../../../src/base/progress.js';
import { Snapshots } from '../../../src/volumes/replicated/snapshots.js';
import { PoolTrashDisk } from '../../../src/volumes/trash/pool-trash-disk.js';
import { Trash } from '../../../src/volumes/trash/trash.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { eventually } from '../../support/eventually.js';
import { isFrozen } from '../../support/frozen.js';
import { portOf, serveMethods } from '../../support/node-calls.js';

const MIB = 2 ** 20;
const able = process.getuid?.() === 0 && existsSync('/sbin/mkfs.btrfs') && existsSync('/dev/loop-control');

(able ? describe : describe.skip)('volumes on btrfs (needs root, btrfs-progs and loop devices)', function () {
  this.timeout(60_000);
  const machines: { directory: string; pool: MachinePool }[] = [];

  async function machine(fileBytes = 256 * MIB) {
    const directory = await mkdtemp(join(tmpdir(), 'skein-btrfs-'));
    const pool = new MachinePool({ command: systemCommand, log: silentLogger }, { root: directory, fileBytes });
    machines.push({ directory, pool });
    return { directory, pool };
  }
  const signal = new AbortController().signal;

  afterEach(async () => {
    for (const { directory, pool } of machines.splice(0)) {
      if (existsSync(join(pool.mount, 'volumes'))) {
        execFileSync('umount', [pool.mount]);
        for (const device of loopsOf(directory)) execFileSync('losetup', ['-d', device]);
      }
      await unmountBelow(directory);
      await rm(directory, { recursive: true, force: true });
    }
  });
  const loopsOf = (directory: string) =>
    execFileSync('losetup', ['-j', join(directory, 'volumes/pool.img'), '-n', '-O', 'NAME'])
      .toString()
      .split('\n')
      .filter((line) => line !== '');

  it('can be written to when one byte was asked for', async () => {
    const { pool } = await machine();
    await pool.create('tiny', 1);
    await writeFile(join((await pool.find('tiny')) ?? '', 'file'), 'x', { flush: true });
    assert.equal((await pool.use('tiny')).capacityBytes, MIB);
  });

  it('have inconsistent quotas rescanned', async () => {
    const { pool } = await machine();
    await pool.create('data', 20 * MIB);
    const path = (await pool.find('data')) ?? '';
    await writeFile(join(path, 'file'), Buffer.alloc(MIB, 1), { flush: true });
    const btrfs = (...args: string[]) => systemCommand.run('btrfs', args);
    await btrfs('subvolume', 'snapshot', path, join(pool.mount, 'twin'));
    await btrfs('quota', 'rescan', '-w', path);
    const id = (await btrfs('inspect-internal', 'rootid', path)).stdout.trim();
    await btrfs('qgroup', 'create', '1/1', path);
    await btrfs('qgroup', 'assign', '--no-rescan', `0/${id}`, '1/1', path);
    const warning = async () => (await btrfs('qgroup', 'show', '--sync', path)).stderr;
    assert.match(await warning(), /inconsistent/);
    await pool.checkQuotas();
    await btrfs('quota', 'rescan', '-W', path);
    assert.equal(await warning(), '');
  });

  for (const wasOn of [false, true]) {
    it(`leave quotas of the machine's own btrfs ${wasOn ? 'on' : 'off'} after uninstall, as they were`, async () => {
      const { pool: disk } = await machine();
      await disk.btrfs();
      if (!wasOn) execFileSync('btrfs', ['quota', 'disable', disk.mount]);
      const root = join(disk.mount, 'skein');
      await mkdir(root);
      await new MachinePool({ command: systemCommand, log: silentLogger }, { root, fileBytes: 0 }).create('data', MIB);
      const isOn = async () => (await systemCommand.run('btrfs', ['qgroup', 'show', disk.mount])).code === 0;
      assert.equal(await isOn(), true);
      await removeDataDirectory(systemCommand, root);
      assert.equal(await isOn(), wasOn);
    });
  }

  it('hold no more than their size, say how full they are, and grow', async () => {
    const { directory, pool } = await machine();
    await pool.create('data', 20 * MIB);
    const path = (await pool.find('data')) ?? '';
    await assert.rejects(writeFile(join(path, 'big'), Buffer.alloc(30 * MIB)), { errno: -constants.errno.EDQUOT });
    await pool.resize('data', 60 * MIB);
    await writeFile(join(path, 'big'), Buffer.alloc(30 * MIB, 1));
    execFileSync('sync', ['-f', path]);
    const { usedBytes, capacityBytes } = await pool.use('data');
    assert.equal(capacityBytes, 60 * MIB);
    assert.ok(usedBytes > 29 * MIB && usedBytes < 32 * MIB, String(usedBytes));
    await assert.rejects(pool.create('huge', 10_000 * MIB), { code: 'ERR_POOL_FULL' });
    await assert.rejects(pool.resize('data', 10_000 * MIB), { code: 'ERR_POOL_FULL' });

    // Another agent on this machine, after the first was killed: the same data, and no second device for the file.
    const next = new MachinePool({ command: systemCommand, log: silentLogger }, { root: directory, fileBytes: 0 });
    assert.equal(await next.find('data'), path);
    execFileSync('umount', [pool.mount]);
    const rebooted = new MachinePool({ command: systemCommand, log: silentLogger }, { root: directory, fileBytes: 0 });
    assert.equal((await readFile(join((await rebooted.find('data')) ?? '', 'big'))).length, 30 * MIB);
    assert.equal(loopsOf(directory).length, 1);
    await rebooted.remove('data');
    assert.equal(await rebooted.find('data'), undefined);
  });

  /** The machine after a power failure at this moment: its disk has what has reached the file, and nothing of what was in memory. */
  async function powerFails({ directory, pool }: Awaited<ReturnType<typeof machine>>) {
    const file = join(directory, 'volumes/pool.img');
    execFileSync('cp', ['--sparse=always', file, `${file}.then`]);
    execFileSync('umount', [pool.mount]);
    execFileSync('mv', [`${file}.then`, file]);
    return new MachinePool({ command: systemCommand, log: silentLogger }, { root: directory, fileBytes: 0 });
  }
  async function snapshotsOf(pool: MachinePool) {
    const snapshots = new Snapshots(systemCommand, (await pool.btrfs()).root);
    await snapshots.prepare();
    return snapshots;
  }
  const rowsOf = async (pool: MachinePool, volume: string) =>
    join((await pool.find(volume)) ?? assert.fail(`there is no volume ${volume}`), 'rows');
  const ROWS = Buffer.alloc(MIB, 'row ');
  const FIRST = { term: 1, count: 1 };
  const WORKER = { clock: systemClock, bytes: 20 * MIB };

  it('are there after a power failure as soon as they are made', async () => {
    const one = await machine();
    await one.pool.create('data', 20 * MIB);
    const rows = await rowsOf(await powerFails(one), 'data');
    await writeFile(rows, Buffer.alloc(20 * MIB, 1));
    await assert.rejects(writeFile(`${rows}2`, Buffer.alloc(3 * MIB, 1)), { errno: -constants.errno.EDQUOT });
  });

  it('keep through a power failure what was synced right after they were made from a snapshot', async () => {
    const one = await machine();
    await one.pool.create('data', 20 * MIB);
    const snapshots = await snapshotsOf(one.pool);
    await snapshots.take('data', FIRST);
    await (await one.pool.btrfs()).pool.restore('restored', 20 * MIB, await snapshots.pathOf('data', FIRST));
    await writeFile(await rowsOf(one.pool, 'restored'), ROWS, { flush: true });
    assert.ok(ROWS.equals(await readFile(await rowsOf(await powerFails(one), 'restored'))));
  });

  it('take whole and incremental copies from a worker, with links and device files, and no copy under another name', async () => {
    const [one, two] = [await machine(), await machine()];
    await one.pool.create('data', 20 * MIB);
    const rows = await rowsOf(one.pool, 'data');
    await writeFile(rows, ROWS);
    execFileSync('ln', ['-s', '/nowhere', `${rows}.link`]);
    execFileSync('mknod', [`${rows}.device`, 'c', '1', '3']);
    const [here, there] = [await snapshotsOf(one.pool), await snapshotsOf(two.pool)];
    const second = { term: 1, count: 2 };
    await here.take('data', FIRST);
    await there.receive('data', FIRST, await here.send('data', FIRST, undefined, signal), undefined, WORKER);
    // A volume that was made from the copy does not make the copy foreign.
    await (await two.pool.btrfs()).pool.restore('restored', 20 * MIB, await there.pathOf('data', FIRST));
    execFileSync('cp', ['--reflink=always', rows, `${rows}.clone`]);
    await here.take('data', second);
    await there.receive('data', second, await here.send('data', second, FIRST, signal), undefined, WORKER);
    assert.ok(ROWS.equals(await readFile(join(await there.pathOf('data', second), 'rows.clone'))));
    const renamed = await here.send('data', FIRST, undefined, signal);
    await assert.rejects(there.receive('other', FIRST, renamed, undefined, WORKER));
    renamed.destroy();
    assert.deepEqual(await there.list('other'), []);
  });

  it('take no copy from a worker whose parent is a snapshot of another volume', async () => {
    const [one, two] = [await machine(), await machine()];
    await one.pool.create('data', 20 * MIB);
    await writeFile(await rowsOf(one.pool, 'data'), ROWS);
    const [here, there] = [await snapshotsOf(one.pool), await snapshotsOf(two.pool)];
    await here.take('data', FIRST);
    await there.receive('data', FIRST, await here.send('data', FIRST, undefined, signal));
    await here.take('data', FIRST, 'other');
    const paths = [await here.pathOf('data', FIRST), await here.pathOf('other', FIRST)];
    const stream = Readable.from([execFileSync('btrfs', ['send', '-q', '-p', ...paths])]);
    await assert.rejects(there.receive('other', FIRST, stream, undefined, WORKER), /refers to another volume/);
    assert.deepEqual(await there.list('other'), []);
  });

  it('take no copy from a worker that outgrows its volume, also not step by step, while one of a peer may', async () => {
    const [one, two] = [await machine(), await machine()];
    await one.pool.create('data', 60 * MIB);
    const rows = await rowsOf(one.pool, 'data');
    const [here, there] = [await snapshotsOf(one.pool), await snapshotsOf(two.pool)];
    const second = { term: 1, count: 2 };
    for (const number of [FIRST, second]) {
      await writeFile(`${rows}.${number.count}`, Buffer.alloc(20 * MIB, 1));
      await here.take('data', number);
    }
    const small = { ...WORKER, bytes: MIB };
    const difference = () => here.send('data', second, FIRST, signal);
    await there.receive('data', FIRST, await here.send('data', FIRST, undefined, signal), undefined, small);
    const tooMuch = await difference();
    const sent = once(tooMuch, 'close');
    await assert.rejects(there.receive('data', second, tooMuch, undefined, small), /quota exceeded/);
    await sent;
    assert.deepEqual(await readdir(join(two.pool.mount, 'copies')), ['data@1.1.done']);
    await there.receive('data', second, await difference());
    assert.equal((await there.list('data')).length, 2);
  });

  /** Only its deadlines are on that clock. */
  function workerOnManualClock() {
    const manual = new ManualClock();
    const clock = { sleep: systemClock.sleep.bind(systemClock), timer: manual.timer.bind(manual) };
    return { manual, worker: { ...WORKER, clock } };
  }

  it("end a worker's copy that stalls, or that its next one replaces", async () => {
    const source = await withRows(ROWS);
    const stream = Buffer.concat(await (await source.send('data', FIRST, undefined, signal)).toArray());
    const { pool } = await machine();
    const there = await snapshotsOf(pool);
    const { manual, worker } = workerOnManualClock();
    const halfSent = async () => {
      const content = new PassThrough();
      content.write(stream.subarray(0, MIB / 2));
      const failure = there.receive('data', FIRST, content, undefined, worker).catch((error: unknown) => error);
      while (!existsSync(join(pool.mount, 'copies/data@1.1/rows'))) await systemClock.sleep(5);
      return { failure };
    };
    const stalled = await halfSent();
    await manual.advance(STALL_MS);
    assert.match(String(await stalled.failure), /the transfer has stalled/);
    assert.deepEqual(await readdir(join(pool.mount, 'copies')), []);
    const replaced = await halfSent();
    await there.receive('data', FIRST, Readable.from([stream]), undefined, worker);
    assert.match(String(await replaced.failure), /another copy of data is arriving/);
    assert.ok(ROWS.equals(await readFile(join(await there.pathOf('data', FIRST), 'rows'))));
  });

  it("end a worker's copy that is complete, and leaves btrfs waiting at a named pipe", async () => {
    const command = (type: number, attributes: Record<number, string> = {}) => {
      const parts = Object.entries(attributes)
        .map(([key, text]) => `${String.fromCharCode(Number(key), 0, text.length, 0)}${text}`)
        .join('');
      const whole = Buffer.from(String.fromCharCode(parts.length, 0, 0, 0, type, 0, 0, 0, 0, 0) + parts, 'latin1');
      sealCommand(whole);
      return whole;
    };
    const [uuid, zero] = ['u'.repeat(16), '\0'.repeat(8)];
    const [SUBVOL, MKFILE, MKFIFO, CLONE, END] = [1, 3, 6, 16, 21];
    const stream = Buffer.concat([
      Buffer.from('btrfs-stream\0\x01\0\0\0'),
      command(SUBVOL, { 15: 'data@1.1', 1: uuid, 2: zero }),
      command(MKFILE, { 15: 'file', 3: zero }),
      command(MKFIFO, { 15: 'pipe', 3: zero }),
      command(CLONE, { 15: 'file', 18: zero, 20: uuid, 21: zero, 22: 'pipe', 23: zero, 24: zero }),
      command(END),
    ]);
    const { pool } = await machine();
    const there = await snapshotsOf(pool);
    const { manual, worker } = workerOnManualClock();
    const failure = there
      .receive('data', FIRST, Readable.from([stream]), undefined, worker)
      .catch((error: unknown) => error);
    while (!existsSync(join(pool.mount, 'copies/data@1.1/pipe'))) await systemClock.sleep(5);
    await manual.advance(STALL_MS);
    assert.match(String(await failure), /btrfs receive does not end/);
    assert.deepEqual(await readdir(join(pool.mount, 'copies')), []);
  });

  it('have copies that are whole after a power failure as soon as they are received', async () => {
    const [one, two] = [await machine(), await machine()];
    await one.pool.create('data', 20 * MIB);
    await writeFile(await rowsOf(one.pool, 'data'), ROWS);
    const [here, there] = [await snapshotsOf(one.pool), await snapshotsOf(two.pool)];
    await here.take('data', FIRST);
    await there.receive('data', FIRST, await here.send('data', FIRST, undefined, signal));
    // Whatever else happens on that disk writes down names, though not the content of files.
    await two.pool.create('other', MIB);
    await there.take('other', FIRST);
    const copy = await (await snapshotsOf(await powerFails(two))).pathOf('data', FIRST);
    assert.ok(ROWS.equals(await readFile(join(copy, 'rows'))));
  });

  /** A machine with a volume of these rows, and its first snapshot. */
  async function withRows(rows: Buffer, fileBytes?: number) {
    const { pool } = await machine(fileBytes);
    await pool.create('data', rows.length + 20 * MIB);
    await writeFile(await rowsOf(pool, 'data'), rows);
    const snapshots = await snapshotsOf(pool);
    await snapshots.take('data', FIRST);
    return snapshots;
  }

  it('are passed on from a copy, whole or not at all', async () => {
    const first = await withRows(ROWS);
    const [second, third] = [await snapshotsOf((await machine()).pool), await snapshotsOf((await machine()).pool)];
    await second.receive('data', FIRST, await first.send('data', FIRST, undefined, signal));
    const stream = Buffer.concat(await (await second.send('data', FIRST, undefined, signal)).toArray());
    await assert.rejects(third.receive('data', FIRST, Readable.from([stream.subarray(0, MIB / 2)])));
    assert.deepEqual(await third.list('data'), []);
    await third.receive('data', FIRST, await second.send('data', FIRST, undefined, signal));
    assert.ok(ROWS.equals(await readFile(join(await third.pathOf('data', FIRST), 'rows'))));
  });

  it('go on beside a copy that does not fit, of which nothing stays', async () => {
    const large = await withRows(Buffer.alloc(260 * MIB, 1), 1_024 * MIB);
    const { pool } = await machine();
    await pool.create('other', 20 * MIB);
    const content = await large.send('data', FIRST, undefined, signal);
    const sent = once(content, 'close');
    await assert.rejects((await snapshotsOf(pool)).receive('data', FIRST, content), { code: 'ERR_POOL_FULL' });
    await sent;
    assert.deepEqual(await readdir(join(pool.mount, 'copies')), []);
    await writeFile(await rowsOf(pool, 'other'), ROWS, { flush: true });
  });

  it('have copies that share the room when they arrive at once', async () => {
    const source = await withRows(Buffer.alloc(20 * MIB, 1));
    await source.take('data', FIRST, 'twin');
    const { pool } = await machine();
    const there = await snapshotsOf(pool);
    // Beside the tenth that is spared, there is room for one and a half.
    const room = async () => {
      execFileSync('sync', ['-f', pool.mount]);
      const { bavail, blocks, bsize } = await statfs(pool.mount);
      return Math.floor((bavail - blocks / 10) * bsize);
    };
    execFileSync('fallocate', ['-l', String((await room()) - 30 * MIB), join(pool.mount, 'ballast')]);
    assert.ok((await room()) > 25 * MIB, 'one alone would not fit');
    const streamOf = async (name: string) =>
      Readable.from(await (await source.send(name, FIRST, undefined, signal)).toArray());
    const [data, twin] = [await streamOf('data'), await streamOf('twin')];
    const both = [there.receive('data', FIRST, data), there.receive('twin', FIRST, twin)];
    await Promise.allSettled(both);
    await assert.rejects(Promise.all(both), { code: 'ERR_POOL_FULL' });
  });

  it('go with a data directory on btrfs, but not while they are mounted in one', async () => {
    const { pool, directory } = await machine();
    const root = join((await pool.btrfs()).root, 'skein');
    await mkdir(root);
    const inner = new MachinePool({ command: systemCommand, log: silentLogger }, { root, fileBytes: 0 });
    await inner.create('data', 20 * MIB);
    await writeFile(await rowsOf(inner, 'data'), ROWS);
    await (await snapshotsOf(inner)).take('data', FIRST);
    const left = join(inner.mount, 'outgoing/1');
    await mkdir(left);
    execFileSync('btrfs', [
      'subvolume',
      'snapshot',
      '-r',
      join(inner.mount, 'volumes/data'),
      join(left, 'clone-a@1.1'),
    ]);
    await assert.rejects(removeDataDirectory(systemCommand, directory), /is still mounted/);
    assert.ok(existsSync(await rowsOf(inner, 'data')));
    await removeDataDirectory(systemCommand, root);
    assert.equal(existsSync(root), false);
  });

  it('are plain directories beside the others where that is asked for', async () => {
    const { directory, pool } = await machine();
    await pool.create('busy', MIB, true);
    assert.equal(await pool.find('busy'), join(directory, 'volumes/plain/busy'));
    await pool.create('data', 10 * MIB);
    assert.equal(await pool.find('data'), join(pool.mount, 'volumes/data'));
    await writeFile(join(directory, 'volumes/plain/busy/large'), Buffer.alloc(5 * MIB));
    assert.deepEqual(await pool.listEmpty(), ['data']);
    await pool.remove('busy');
    assert.equal(await pool.find('busy'), undefined);
  });

  it('give room that files had back to the disk, when it is much', async () => {
    const { directory, pool } = await machine(2_048 * MIB);
    await pool.create('data', 20 * MIB);
    const occupied = async () => (await stat(join(directory, 'volumes/pool.img'))).blocks * 512;
    await pool.makeRoom(800 * MIB);
    execFileSync('fallocate', ['-l', '800M', join(pool.mount, 'large')]);
    await pool.poolFile?.shrink();
    assert.ok((await occupied()) > 800 * MIB);
    await rm(join(pool.mount, 'large'));
    execFileSync('btrfs', ['filesystem', 'sync', pool.mount]);
    await pool.poolFile?.shrink();
    assert.ok((await occupied()) < 400 * MIB, String(await occupied()));
  });

  it('are on a disk that is there for them, if it was empty or has a btrfs', async () => {
    const { directory } = await machine();
    const disk = join(directory, 'disk');
    await writeFile(disk, '');
    await truncate(disk, 256 * MIB);
    const device = execFileSync('losetup', ['--find', '--show', disk]).toString().trim();
    const open = () =>
      new MachinePool({ command: systemCommand, log: silentLogger }, { root: directory, fileBytes: 0, device });
    try {
      execFileSync('mkfs.ext4', ['-q', device]);
      await assert.rejects(open().create('data', 10 * MIB), {
        message: `no volumes on ${device}: it holds ext4, which is left alone`,
      });
      execFileSync('wipefs', ['--quiet', '--all', device]);
      const pool = open();
      await pool.create('data', 10 * MIB);
      await writeFile(join((await pool.find('data')) ?? '', 'file'), 'x');
      assert.equal(existsSync(join(directory, 'volumes/pool.img')), false);
      execFileSync('umount', [pool.mount]);
      // After a boot, a volume is there before another one is asked for.
      const path = (await open().find('data')) ?? '';
      assert.equal(await readFile(join(path, 'file'), 'utf8'), 'x');
    } finally {
      execFileSync('losetup', ['--detach', device]);
    }
  });

  it('get files out of an archive, and stay the same empty volume when these do not fit', async () => {
    const { pool, directory } = await machine();
    await pool.create('data', 10 * MIB);
    const path = (await pool.find('data')) ?? '';
    const { ino } = await stat(path);
    const volume = {
      metadata: { name: 'data' },
      spec: { capacity: { storage: '10Mi' }, csi: { driver: SKEIN_DRIVER, volumeHandle: 'data' } },
    };
    const handlers = archiveHandlers({
      command: systemCommand,
      pool,
      log: silentLogger,
      node: 'here',
      client: undefined as never,
      claims: undefined as never,
      volumes: {
        get: () => ({ ...volume, metadata: { ...volume.metadata, annotations: { [COPIES]: 'here' } } }),
      } as never,
      frozen: (_name, where, use) => use(where),
      frozenCopy: () => Promise.resolve(false),
      clock: new ManualClock(),
      whileFrozen: () => assert.fail('no volume here is a plain directory'),
      trash: new Trash({ clock: new ManualClock(), log: silentLogger, disk: new PoolTrashDisk(systemCommand, pool) }),
      isCopy: () => Promise.resolve(false),
      has: async (name) => (await pool.find(name)) !== undefined,
      unpacked: () => Promise.resolve(),
      loaded: () => Promise.resolve(),
    });
    const server = await serveMethods(handlers);
    const url = `http://127.0.0.1:${portOf(server)}/skein/v1/volume-archives/data`;
    const files = join(directory, 'files');
    await mkdir(join(files, 'below'), { recursive: true });
    const load = async () => {
      // Archives end with padding that no program reads.
      const body = execFileSync('tar', ['-C', files, '-b', '512', '-c', '.'], { maxBuffer: 64 * MIB });
      return fetch(url, { method: 'PUT', body });
    };
    try {
      await writeFile(join(files, 'below/large'), Buffer.alloc(20 * MIB, 1));
      const refused = await load();
      assert.equal(refused.status, 500);
      assert.match(await refused.text(), /quota exceeded/);
      assert.deepEqual(await readdir(path), []);
      await writeFile(join(files, 'below/large'), 'small');
      assert.equal((await load()).status, 204);
      assert.equal(await readFile(join(path, 'below/large'), 'utf8'), 'small');
      assert.equal((await load()).status, 409);
      assert.equal((await stat(path)).ino, ino);
      // One that is not there yet comes with all its files, or not at all.
      await pool.remove('data');
      await writeFile(join(files, 'below/large'), Buffer.alloc(20 * MIB, 1));
      assert.equal((await load()).status, 500);
      assert.deepEqual(await readdir(dirname(path)), []);
      await writeFile(join(files, 'below/large'), 'small');
      const both = await Promise.all([load(), load()]);
      assert.deepEqual(new Set(both.map(({ status }) => status)), new Set([204, 409]));
      assert.equal(await readFile(join(path, 'below/large'), 'utf8'), 'small');
      await (await powerFails({ pool, directory })).find('data');
      assert.equal(await readFile(join(path, 'below/large'), 'utf8'), 'small');
    } finally {
      server.close();
    }
  });

  it('go to another machine whole, then as what changed, and back', async () => {
    const [a, b] = [await machine(), await machine()];
    const [here, there] = await Promise.all(
      [a, b].map(async ({ pool }) => {
        const snapshots = new Snapshots(systemCommand, (await pool.btrfs()).root);
        await snapshots.prepare();
        return snapshots;
      }),
    );
    assert.ok(here && there);
    const send = async (
      from: Snapshots,
      to: Snapshots,
      count: number,
      term = 1,
      base?: { term: number; count: number },
    ) => {
      let bytes = 0;
      const counted = new PassThrough({
        transform(chunk: Buffer, _encoding, done) {
          bytes += chunk.length;
          done(null, chunk);
        },
      });
      const content = await from.send('data', { term, count }, base, signal);
      await Promise.all([pipeline(content, counted), to.receive('data', { term, count }, counted)]);
      return bytes;
    };
    await a.pool.create('data', 100 * MIB);
    const path = (await a.pool.find('data')) ?? '';
    await writeFile(join(path, 'big'), Buffer.alloc(20 * MIB, 7));
    await here.take('data', { term: 1, count: 1 });
    assert.equal(await here.hasChanged('data', { term: 1, count: 1 }), false);
    assert.ok((await send(here, there, 1)) > 20 * MIB);
    await writeFile(join(path, 'rows'), 'one');
    assert.equal(await here.hasChanged('data', { term: 1, count: 1 }), true);
    await here.take('data', { term: 1, count: 2 });
    assert.ok((await send(here, there, 2, 1, { term: 1, count: 1 })) < 10_000);

    // The machine is lost: the other goes on from the copy, and sends what changed when it is back.
    await (await b.pool.btrfs()).pool.restore('data', 100 * MIB, await there.pathOf('data', { term: 1, count: 2 }));
    const copy = (await b.pool.find('data')) ?? '';
    assert.equal(await readFile(join(copy, 'rows'), 'utf8'), 'one');
    await writeFile(join(copy, 'rows'), 'two');
    await there.take('data', { term: 2, count: 1 });
    assert.ok((await send(there, here, 1, 2, { term: 1, count: 2 })) < 10_000);
    assert.equal(await readFile(join(await here.pathOf('data', { term: 2, count: 1 }), 'rows'), 'utf8'), 'two');

    // What was broken off is no copy.
    await there.take('data', { term: 2, count: 2 });
    const content = await there.send('data', { term: 2, count: 2 }, undefined, signal);
    const brokenOff = async function* () {
      for await (const chunk of content) {
        yield chunk;
        throw new Error('the cable was pulled');
      }
    };
    await assert.rejects(here.receive('data', { term: 2, count: 2 }, Readable.from(brokenOff())));
    // Nor is one of a volume that was deleted meanwhile.
    const late = await there.send('data', { term: 2, count: 2 }, undefined, signal);
    await assert.rejects(
      here.receive('data', { term: 2, count: 2 }, late, () => false),
      /is no longer needed/,
    );
    assert.deepEqual((await here.list('data')).length, 3);
    await here.prune('data');
    assert.deepEqual((await here.list('data')).length, 2);
    const copies = await readdir(join((await a.pool.btrfs()).root, 'copies'));
    assert.deepEqual(
      copies.filter((name) => !name.endsWith('.done')),
      [],
    );
  });

  it('of others take nothing from what starts after the right to write is lost', async () => {
    const { directory } = await machine();
    const place = join(directory, 'csi-volume');
    await mkdir(place);
    execFileSync('mount', ['-t', 'tmpfs', 'tmpfs', place]);
    const guard = new WriterGuard(
      {
        command: systemCommand,
        monotonicMs: () => systemClock.monotonicMs(),
        writersOf: () => mountWriters((point) => point === place),
        subvolumeOf: () => Promise.resolve(undefined),
      },
      directory,
    );
    /** As an engine does it: binds the volume into a place of its own, and goes on there. */
    const container = (then: string) =>
      spawn('unshare', ['--mount', 'sh', '-c', `mount --bind "$0" /mnt && ${then}`, place], {
        stdio: ['ignore', 'pipe', 'pipe'],
      });
    const writes = async () => {
      const child = container('echo x > /mnt/late');
      const [code, signal] = (await once(child, 'exit')) as [number | null, string | null];
      return signal ?? code;
    };
    try {
      // A service of the machine, as systemd starts some: it has a copy of all mounts. And this process, which has them all.
      const service = spawn('unshare', ['--mount', 'sleep', '60'], { stdio: 'ignore' });
      const first = container('echo ready && exec sleep 60');
      await once(first.stdout, 'data');
      const killed = once(first, 'exit');
      await guard.end('data');
      await killed;
      assert.notEqual(await writes(), 0);
      await guard.hold('data', 60_000);
      assert.equal(await writes(), 0);

      // Also when the agent is gone.
      await rm(join(place, 'late'));
      const second = container('echo ready && exec sleep 60');
      await once(second.stdout, 'data');
      await guard.hold('data', 1_000);
      await eventually('a read-only mount', 20_000, () => refusesWrites(place));
      assert.ok(isFrozen(second.pid));
      assert.notEqual(await writes(), 0);
      assert.equal(existsSync(join(place, 'late')), false);
      await guard.hold('data', 60_000);
      assert.equal(await writes(), 0);
      assert.deepEqual([isFrozen(second.pid), second.signalCode], [false, null]);
      second.kill('SIGKILL');
      await guard.release('data');
      assert.equal(service.signalCode, null);
      service.kill('SIGKILL');
    } finally {
      execFileSync('umount', [place]);
    }
  });

  it('lose their writers at once, and have them frozen when nobody renews the right to write', async () => {
    const { directory, pool } = await machine();
    await pool.create('data', 50 * MIB);
    await pool.create('other', 50 * MIB);
    const guard = new WriterGuard(
      {
        command: systemCommand,
        monotonicMs: () => systemClock.monotonicMs(),
        writersOf: (volume) => poolWriters(pool.mount, volume),
        subvolumeOf: (volume) => pool.find(volume),
      },
      directory,
    );
    const begin = async (volume: string) => {
      const inner = `mount --bind '${await pool.find(volume)}' /mnt && echo ready && exec sleep 60`;
      return spawn('unshare', ['--mount', 'sh', '-c', inner], { stdio: ['ignore', 'pipe', 'inherit'] });
    };
    const writer = async (volume: string) => {
      const child = await begin(volume);
      await once(child.stdout, 'data');
      return child;
    };
    const [first, other] = [await writer('data'), await writer('other')];
    const ended = once(first, 'exit');
    assert.equal(await guard.endedAtMs('data'), 0);
    await guard.end('data');
    await ended;
    const firstMs = await guard.endedAtMs('data');
    assert.ok(firstMs > 0);
    assert.equal(other.exitCode, null);
    const second = await writer('data');
    const path = (await pool.find('data')) ?? '';
    await guard.hold('data', 2_000);
    await eventually('a read-only volume', 20_000, () => refusesWrites(path));
    assert.deepEqual([isFrozen(second.pid), isFrozen(other.pid)], [true, false]);
    // An engine may start what it was asked for before: it cannot write, and does not last.
    await assert.rejects(writeFile(join(path, 'late'), 'x'), { code: 'EROFS' });
    await once(await begin('data'), 'exit');
    await guard.hold('data', 60_000);
    await writeFile(join(path, 'again'), 'x');
    assert.ok((await guard.endedAtMs('data')) > firstMs);
    assert.deepEqual([isFrozen(second.pid), second.signalCode], [false, null]);
    // Also when no note of it can be written.
    const note = join(directory, 'volumes/guard/data.ended');
    await rm(note);
    await symlink('/nowhere/at/all', note);
    await Promise.all([once(second, 'exit'), guard.end('data')]);
    await guard.hold('data', 0);
    await guard.pause('data');
    await once(await begin('data'), 'exit');
    await guard.hold('data', 60_000);
    // A disk that takes no writes is no reason to lose the right to them: pods go on reading.
    execFileSync('mount', ['-o', 'remount,ro', pool.mount]);
    await guard.hold('data', 60_000);
    execFileSync('mount', ['-o', 'remount,rw', pool.mount]);
    // Calls that overlap count in their order.
    await Promise.all([guard.hold('data', 60_000), guard.hold('data', 60_000), guard.release('data')]);
    assert.equal(existsSync(join(directory, 'volumes/guard/data.hold')), false);
    await guard.end('data');
    await pool.remove('data');
    assert.equal(await pool.find('data'), undefined);
    assert.equal(other.signalCode, null);
    other.kill('SIGKILL');
    await once(other, 'exit');
  });
});
