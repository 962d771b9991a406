/** A volume on a real btrfs holds what its size says, however its files are overwritten. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomBytes, randomFillSync } from 'node:crypto';
import { existsSync } from 'node:fs';
import { appendFile, mkdtemp, open, readFile, rm, stat, truncate, writeFile } from 'node:fs/promises';
import { constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { COPIES, SKEIN_DRIVER } from '../../../src/api/storage/claims.js';
import { silentLogger as log } from '../../../src/base/log.js';
import { systemCommand as command, type Command } from '../../../src/platform/host/command.js';
import { unmountBelow } from '../../../src/platform/host/mounts.js';
import { ownProgram } from '../../../src/platform/host/programs.js';
import { clearStaleGroups } from '../../../src/volumes/pool/btrfs-quotas.js';
import { RECLAIM_BYTES_PER_SECOND } from '../../../src/volumes/pool/extents.js';
import { MachinePool } from '../../../src/volumes/pool/machine-pool.js';
import { SpaceKeeper } from '../../../src/volumes/pool/space-keeper.js';
import { Snapshots } from '../../../src/volumes/replicated/snapshots.js';
import { isUnderPressure } from '../../../src/volumes/trash/purge-plan.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { waiter } from '../../support/eventually.js';
import { onNode } from '../../unit/api/storage/objects.js';

const MIB = 2 ** 20;
const [SIZE, PAGE] = [16 * MIB, 16_384];
const FULL = { errno: -constants.errno.EDQUOT };
const able = process.getuid?.() === 0 && existsSync('/sbin/mkfs.btrfs') && existsSync('/dev/loop-control');

(able ? describe : describe.skip)('the space of a volume (needs root, btrfs-progs and loop devices)', function () {
  this.timeout(60_000);
  const { signal } = new AbortController();
  let root: string;
  let pool: MachinePool;
  let rows: Buffer;
  const at = (name: string) => join(pool.mount, 'volumes/pv', name);
  const btrfs = (...args: string[]) => execFileSync('btrfs', args, { cwd: pool.mount });
  const write = (name: string, mib: number) => writeFile(at(name), randomBytes(mib * MIB), { flush: true });
  const newPool = () => new MachinePool({ command, log }, { root, fileBytes: 512 * MIB });
  const assertIntact = async () => assert.ok(rows.equals(await readFile(at('rows'))));

  async function adjusted() {
    btrfs('filesystem', 'sync', '.');
    await pool.adjust('pv', SIZE);
    const { usedBytes, overheadBytes = NaN } = await pool.use('pv');
    return { used: usedBytes / MIB, overhead: Math.round(overheadBytes / MIB) };
  }
  async function overwrite(isChosen: (page: number) => boolean): Promise<void> {
    const file = await open(at('rows'), 'r+');
    try {
      for (let start = 0; start < rows.length; start += PAGE)
        if (isChosen(start / PAGE)) await file.write(randomFillSync(rows, start, PAGE), start, PAGE, start);
      await file.sync();
    } finally {
      await file.close();
    }
  }
  async function fill(mib: number): Promise<void> {
    rows = randomBytes(mib * MIB);
    await writeFile(at('rows'), rows);
    await adjusted();
  }

  beforeEach(async () => {
    root = await mkdtemp(join(tmpdir(), 'skein-space-'));
    pool = newPool();
    await pool.create('pv', SIZE);
  });
  afterEach(async () => {
    await unmountBelow(root);
    await rm(root, { recursive: true, force: true });
  });

  it('keeps room for a volume that is overwritten from new claims and the trash, but not from itself', async () => {
    await fill(16);
    assert.ok(((await pool.room('btrfs')).reservedBytes ?? NaN) < MIB);
    await overwrite((page) => page % 4 === 0);
    await adjusted();
    const { reservedBytes = NaN, freeBytes } = await pool.room('btrfs');
    assert.equal(Math.round(reservedBytes / MIB), 12);
    await pool.checkReserve();
    await pool.makeRoom(freeBytes);
    execFileSync('fallocate', ['-l', String(freeBytes - 10 * MIB), join(pool.mount, 'ballast')]);
    await adjusted();
    await assert.rejects(pool.checkReserve(), { code: 'ERR_POOL_FULL' });
    assert.equal((await pool.use('pv')).isReserveShort, true);
    await pool.resize('pv', 2 * SIZE);
    await overwrite((page) => page % 4 === 1);
    const half = { freeBytes: 500 * MIB, totalBytes: 1000 * MIB };
    assert.deepEqual([half, { ...half, reservedBytes: 501 * MIB }].map(isUnderPressure), [false, true]);
  });

  for (const hasChecksums of [true, false]) {
    it(`lets a full volume be overwritten, and reclaims the overhead ${hasChecksums ? 'with' : 'without'} checksums`, async () => {
      if (!hasChecksums) execFileSync('chattr', ['+C', at('')]);
      await fill(16);
      btrfs('subvolume', 'snapshot', '-r', at(''), 'snapshot');
      await overwrite((page) => page % 8 > 0);
      assert.deepEqual(await adjusted(), { used: 16, overhead: 14 });
      const [{ mtimeMs }, startMs] = [await stat(at('rows')), performance.now()];
      assert.equal(await pool.reclaim('pv', signal), 2 * MIB);
      assert.ok(performance.now() - startMs >= (2 * MIB * 1000) / RECLAIM_BYTES_PER_SECOND);
      assert.deepEqual(await adjusted(), { used: 16, overhead: 0 });
      assert.deepEqual([await pool.reclaim('pv', signal), (await stat(at('rows'))).mtimeMs], [0, mtimeMs]);
      await assertIntact();
    });
  }

  it('loses no write that races with reclaiming', async () => {
    await fill(12);
    await overwrite((page) => page % 2 > 0);
    await adjusted();
    let moved: number | undefined = -1;
    const reclaiming = pool.reclaim('pv', signal).then((bytes) => (moved = bytes));
    for (let round = 0; moved === -1 && round < 200; round++) await overwrite((page) => page % 200 === round);
    assert.ok(await reclaiming);
    await unmountBelow(root);
    await (pool = newPool()).btrfs();
    await assertIntact();
  });

  it('reclaims what a truncated file left, but not in a fenced volume', async () => {
    await fill(12);
    await truncate(at('rows'), (rows = rows.subarray(0, 10_000)).length);
    btrfs('property', 'set', '-ts', at(''), 'ro', 'true');
    assert.equal(await pool.reclaim('pv', signal), 0);
    btrfs('property', 'set', '-ts', at(''), 'ro', 'false');
    await pool.reclaim('pv', signal);
    assert.equal((await adjusted()).overhead, 0);
    await assertIntact();
  });

  it('refuses writes once the files exceed the size, until some are deleted', async () => {
    await fill(12);
    await write('more', 5);
    await adjusted();
    await assert.rejects(write('again', 1), FULL);
    await rm(at('more'));
    await write('again', 1);
    await adjusted();
    await assert.rejects(write('more', 20), FULL);
  });

  it('charges nested subvolumes to the volume', async () => {
    for (const name of ['a\nb', 'a\nb/c']) btrfs('subvolume', 'create', at(name));
    await write('a\nb/c/file', 17);
    assert.deepEqual([(await adjusted()).used, (await pool.use('pv')).nestedSubvolumes], [17, 2]);
    for (const name of ['more', 'a\nb/more', 'a\nb/c/more']) await assert.rejects(write(name, 1), FULL);
    await rm(at('a\nb/c/file'));
    await adjusted();
    await write('a\nb/more', 1);
  });

  it('sends no difference that is mostly the zeros of a hole', async () => {
    const snapshots = new Snapshots(command, pool.mount);
    await snapshots.prepare();
    const take = (count: number) => snapshots.take('pv', { term: 1, count });
    const sent = async (count: number, base?: number) =>
      (
        await buffer(
          await snapshots.send('pv', { term: 1, count }, base ? { term: 1, count: base } : undefined, signal),
        )
      ).length;
    await take(1);
    await write('log', 12);
    await take(2);
    assert.ok((await sent(2, 1)) > 12 * MIB);
    await truncate(at('log'));
    await truncate(at('log'), 600 * MIB);
    await appendFile(at('log'), 'a line');
    await take(3);
    await assert.rejects(sent(3, 2), /the difference is larger than the volume/);
    assert.ok((await sent(3)) < PAGE);
  });

  it('clears stale quota groups, and no others, with btrfs-progs that have no command for it', async () => {
    const old: Command = {
      run: (program, args) => command.run(args[1] === 'clear-stale' ? ownProgram('false') : program, args),
    };
    const groups = () =>
      btrfs('qgroup', 'show', '.')
        .toString()
        .match(/^0\/\d+/gm);
    const before = groups();
    btrfs('qgroup', 'create', '0/99', '.');
    assert.notDeepEqual(groups(), before);
    await clearStaleGroups(old, at('..'));
    assert.deepEqual(groups(), before);
  });

  it('frees a volume that filled up under an earlier release, and changes it only while it holds the lease', async () => {
    await fill(10);
    btrfs('qgroup', 'limit', String(SIZE), at(''));
    await assert.rejects(
      overwrite((page) => page % 8 > 0),
      FULL,
    );
    pool = newPool();
    const spec = { ...onNode('a'), capacity: { storage: '16Mi' }, csi: { driver: SKEIN_DRIVER, volumeHandle: 'pv' } };
    const volumes = { list: () => [{ metadata: { name: 'pv', annotations: { [COPIES]: 'a' } }, spec }] };
    let [isHeld, asked] = [false, 0];
    const clock = new ManualClock();
    const holds = () => (asked++, isHeld);
    let isBehind = false;
    const isCatchingUp = () => (isBehind && asked++, isBehind);
    const keeper = new SpaceKeeper({ clock, log, pool, volumes, holds, isCatchingUp, onNews: () => undefined }, 'a');
    const until = waiter(30_000, { between: () => clock.advance(1_000) });
    await keeper.start();
    try {
      await until(() => asked > 2);
      await overwrite((page) => page % 8 > 0);
      assert.deepEqual(await adjusted(), { used: 10, overhead: 9 });
      [isHeld, isBehind, asked] = [true, true, 0];
      await until(() => asked > 2);
      assert.deepEqual(await adjusted(), { used: 10, overhead: 9 });
      isBehind = false;
      await until(async () => (await adjusted()).overhead === 0);
    } finally {
      await keeper.stop();
    }
    await assertIntact();
  });
});
