/** The trash, and the recovery from a full disk, on a real btrfs in a file. Needs root, btrfs-progs and loop devices. */
import assert from 'node:assert/strict';
import { execFileSync, spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readdir, readFile, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '../../../src/base/log.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { systemCommand } from '../../../src/platform/host/command.js';
import { unmountBelow } from '../../../src/platform/host/mounts.js';
import { MachinePool } from '../../../src/volumes/pool/machine-pool.js';
import { PoolRecovery } from '../../../src/volumes/pool/recovery.js';
import { WriterGuard } from '../../../src/platform/host/writer-guard.js';
import { PoolTrashDisk } from '../../../src/volumes/trash/pool-trash-disk.js';
import { Trash, type Disposal } from '../../../src/volumes/trash/trash.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { mountSparsePool } from '../../support/sparse-pool.js';

const MIB = 2 ** 20;
const DELETED: Disposal = { cause: 'deleted', reason: 'ClaimDeleted', claim: { namespace: 'ns', name: 'data' } };
const able = process.getuid?.() === 0 && existsSync('/sbin/mkfs.btrfs') && existsSync('/dev/loop-control');
const run = (program: string, ...args: string[]) => execFileSync(program, args, { stdio: 'pipe' });

(able ? describe : describe.skip)('a pool and its trash (needs root, btrfs-progs and loop devices)', function () {
  this.timeout(60_000);
  const deps = { command: systemCommand, log: silentLogger };
  const children: ChildProcess[] = [];
  let directory: string;
  let clock: ManualClock;
  let pool: MachinePool;
  let removeLoop: (() => Promise<void>) | undefined;

  const newTrash = () => new Trash({ ...deps, clock, disk: new PoolTrashDisk(systemCommand, pool) });
  async function volumeWith(name: string, content: string | Buffer, isDirectory = false): Promise<string> {
    await pool.create(name, 100 * MIB, isDirectory);
    const path = (await pool.find(name)) ?? '';
    await writeFile(join(path, 'rows'), content, { flush: true });
    return path;
  }
  const rowsOf = async (name: string) => readFile(join((await pool.find(name)) ?? '', 'rows'), 'utf8');

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'skein-trash-'));
    clock = new ManualClock();
    pool = new MachinePool(deps, { root: directory, fileBytes: 256 * MIB });
  });
  afterEach(async () => {
    for (const child of children.splice(0)) if (child.kill('SIGKILL')) await once(child, 'exit');
    await unmountBelow(directory);
    await removeLoop?.();
    removeLoop = undefined;
    await rm(directory, { recursive: true, force: true });
  });

  for (const area of ['btrfs', 'plain'] as const) {
    it(`keeps a volume across a restart, gives it back and erases it (${area})`, async () => {
      await volumeWith('data', 'a row', area === 'plain');
      const disk = new PoolTrashDisk(systemCommand, pool);
      assert.deepEqual(await disk.volumes(), ['data']);
      assert.ok((await disk.volumeBytes('data')) > 0);
      const put = await newTrash().put('data', DELETED);
      assert.deepEqual(await disk.volumes(), []);
      assert.equal(await pool.find('data'), undefined);
      const trash = newTrash();
      assert.deepEqual(await trash.list(), [put]);
      assert.ok(put && (await trash.usedBytes(put)) > 0);
      await trash.restore(put.id, 'back', 100 * MIB);
      assert.equal(await rowsOf('back'), 'a row');

      const path = (await pool.find('back')) ?? '';
      await writeFile(join(directory, 'outside'), 'not ours');
      await symlink(directory, join(path, 'link'));
      // Any process may create a subvolume in a directory that it can write to.
      if (area === 'btrfs') run('btrfs', 'subvolume', 'create', join(path, 'nested'));
      await trash.purge((await trash.put('back', DELETED))?.id ?? '');
      assert.deepEqual(await readdir(await pool.directoryOf(area)), []);
      assert.ok(existsSync(join(directory, 'outside')));
    });
  }

  it('takes a fenced volume and a snapshot from elsewhere in the pool, and both come back writable', async () => {
    const path = await volumeWith('data', 'a row');
    const copy = join(pool.mount, 'data@1.1');
    run('btrfs', 'subvolume', 'snapshot', '-r', path, copy);
    run('btrfs', 'property', 'set', '-ts', path, 'ro', 'true');
    const trash = newTrash();
    const entries = [await trash.put('data', DELETED), await trash.putSnapshot(copy, 'data', DELETED)];
    assert.deepEqual([existsSync(path), existsSync(copy)], [false, false]);
    for (const [index, entry] of entries.entries()) {
      await trash.restore(entry?.id ?? '', `back${index}`, 30 * MIB);
      assert.equal(await rowsOf(`back${index}`), 'a row');
      const { isReadOnly, capacityBytes } = await pool.use(`back${index}`);
      assert.deepEqual([isReadOnly, capacityBytes], [false, 30 * MIB]);
    }
  });

  it('cleans up after a crash, and keeps data whose record is damaged', async () => {
    const trash = newTrash();
    const ids: string[] = [];
    for (const name of ['damaged', 'going']) {
      await volumeWith(name, name, true);
      ids.push((await trash.put(name, DELETED))?.id ?? '');
    }
    const plain = await pool.directoryOf('plain');
    await writeFile(join(plain, `.record-${ids[0]}`), '{"id":');
    await rename(join(plain, `.trash-${ids[1]}`), join(plain, `.going-${ids[1]}`));
    const listed = (await newTrash().list()).map(({ volume, cause }) => [volume, cause]);
    assert.deepEqual(listed, [['damaged', 'set-aside']]);
    await pool.trim();
    assert.deepEqual((await readdir(plain)).toSorted(), [`.record-${ids[0]}`, `.trash-${ids[0]}`]);
  });

  it('gives the room of the oldest deleted volume back when the pool is short of it, and keeps the next', async () => {
    const trash = newTrash();
    for (const name of ['older', 'newer']) {
      await volumeWith(name, randomBytes(name === 'older' ? 80 * MIB : MIB));
      await trash.put(name, DELETED);
      await clock.advance(1_000);
    }
    await trash.maintain();
    assert.equal((await trash.list()).length, 2);
    await volumeWith('live', randomBytes(90 * MIB));
    await trash.maintain();
    const left = (await trash.list()).map(({ volume }) => volume);
    assert.deepEqual(left, ['newer']);
    assert.ok((await pool.room('btrfs')).freeBytes > 80 * MIB);
  });

  /** A process in a mount namespace of its own, which has `source` mounted as a container has. */
  async function container(source?: string): Promise<ChildProcess> {
    const target = await mkdtemp(join(directory, 'target-'));
    const script = 'if [ -n "$1" ]; then mount --bind "$1" "$2" || exit; fi; echo; exec sleep 600';
    const child = spawn('unshare', ['--mount', 'sh', '-c', script, 'sh', source ?? '', target]);
    children.push(child);
    await once(child.stdout, 'data');
    return child;
  }

  it('is writable again, with what was synced, once the full disk below its sparse file has room', async () => {
    const [image, root] = [join(directory, 'disk.img'), join(directory, 'disk')];
    run('truncate', '--size', '300M', image);
    run('mkfs.ext4', '-q', '-m', '0', image);
    await mkdir(root);
    run('mount', '-o', 'loop', image, root);
    removeLoop = await mountSparsePool(root, 1024 * MIB);
    pool = new MachinePool(deps, { root, fileBytes: 1024 * MIB });
    const path = await volumeWith('data', 'synced');
    const subPath = join(directory, 'sub-path');
    await mkdir(subPath);
    run('mount', '--bind', path, subPath);
    const [user, bystander, holder] = [await container(path), await container(), await container(pool.mount)];
    const said: string[] = [];
    const none = () => Promise.resolve(undefined);
    const guard = new WriterGuard({ ...deps, monotonicMs: () => 0, writersOf: none, subvolumeOf: none }, root);
    const recovery = new PoolRecovery(
      {
        ...deps,
        clock,
        pool,
        metrics: noMetrics,
        events: { event: (_object, _type, reason, message) => void said.push(`${reason} ${message}`), flush: none },
        users: { unexport: none, kill: (volume, mounts) => guard.kill(volume, mounts) },
        onChange: () => undefined,
      },
      'h1',
    );
    await recovery.check();
    assert.deepEqual(said, []);

    spawnSync('fallocate', ['--length', '300M', join(root, 'ballast')]);
    spawnSync('dd', ['if=/dev/zero', `of=${join(root, 'rest')}`, 'bs=4k']);
    for (let round = 0; !(await pool.isFileReadOnly()); round++) {
      assert.ok(round < 50, 'btrfs turns read-only');
      spawnSync('sh', ['-c', 'head -c 1M /dev/urandom >"$1"; sync -f "$1"', 'sh', join(path, `more${round}`)]);
    }
    assert.equal((await pool.use('data')).isReadOnly, true);
    await recovery.check();
    assert.match(said.join('\n'), /^VolumePoolReadOnly .* has 0 MiB free[^\n]*$/);
    assert.equal(user.signalCode, null);

    await rm(join(root, 'ballast'));
    run('sync', '-f', root);
    await recovery.check();
    assert.match(said.at(-1) ?? '', new RegExp(`^VolumePoolRecoveryFailed .*process ${holder.pid} \\(sleep\\)`));
    assert.equal(await rowsOf('data'), 'synced');
    holder.kill('SIGKILL');
    await once(holder, 'exit');
    await clock.advance(5_000);
    await recovery.check();
    assert.match(said.at(-1) ?? '', /^VolumePoolRecovered /);
    assert.deepEqual([user.signalCode, bystander.signalCode], ['SIGKILL', null]);
    assert.equal(await rowsOf('data'), 'synced');
    await writeFile(join(path, 'rows'), 'written again', { flush: true });
  });
});
