/** While a real btrfs does not count its quotas, volumes keep their sizes and all figures stay right (ADR 86). */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdtemp, open, readdir, rm, truncate, writeFile } from 'node:fs/promises';
import { constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { systemClock as clock } from '../../../src/base/clock.js';
import { silentLogger as log } from '../../../src/base/log.js';
import { poolUse } from '../../../src/volumes/account/server.js';
import { CALM_MS, FIRST_PAUSE_MS, MAX_DEBT_MS } from '../../../src/volumes/pool/accounting-plan.js';
import { Accounting } from '../../../src/volumes/pool/accounting.js';
import { MachinePool } from '../../../src/volumes/pool/machine-pool.js';
import { ceilingOf } from '../../../src/volumes/pool/quota-plan.js';
import { Subvolumes } from '../../../src/volumes/subvolumes/subvolumes.js';
import { systemCommand as command } from '../../../src/platform/host/command.js';
import { unmountBelow } from '../../../src/platform/host/mounts.js';
import { eventually } from '../../support/eventually.js';

const MIB = 2 ** 20;
const SIZE = 32 * MIB;
const FULL = { errno: -constants.errno.EDQUOT };
const able = process.getuid?.() === 0 && existsSync('/sbin/mkfs.btrfs') && existsSync('/dev/loop-control');

(able ? describe : describe.skip)('a pool that does not count (needs root, btrfs-progs and loop devices)', function () {
  this.timeout(90_000);
  let root: string;
  let pool: MachinePool;
  let accounting: Accounting;
  const at = (name: string) => join(pool.mount, 'volumes/pv', name);
  const btrfs = (...args: string[]) => execFileSync('btrfs', args, { cwd: pool.mount });
  const commit = () => btrfs('filesystem', 'sync', '.');
  const write = (name: string, mib: number) => writeFile(at(name), randomBytes(mib * MIB), { flush: true });
  const isCounted = async () => (commit(), (await pool.extents.quotas(at(''))).isCounted);
  const counting = () => eventually('the kernel counts', 30_000, isCounted);
  const newPool = () => new MachinePool({ command, log }, { root, fileBytes: 1_024 * MIB });
  const assertNear = (bytes = NaN, wanted = NaN) =>
    assert.ok(Math.abs(bytes - wanted) <= MIB / 2 + wanted / 50, `${bytes} is not about ${wanted}`);

  async function adjusted(): Promise<number> {
    commit();
    await pool.adjust('pv', SIZE);
    return Math.round((await pool.use('pv', true)).usedBytes / MIB);
  }

  /** Only the time of commits is made up. As in a round of copies, the deletion of a snapshot does the rest. */
  async function pause(): Promise<void> {
    let commitMs = 0;
    const { sysfs: directory } = await pool.extents.quotas(at(''));
    const counters = { directory, commitMs: () => commitMs, treeBytes: () => Infinity };
    accounting = pool.accounting = await Accounting.open({ command, log, mount: pool.mount }, counters, true);
    await accounting.adjust(0);
    commitMs = MAX_DEBT_MS;
    await accounting.adjust(0);
    btrfs('subvolume', 'snapshot', '-r', at(''), 'round');
    btrfs('subvolume', 'delete', 'round');
    await eventually('the kernel has stopped counting', 30_000, async () => !(await isCounted()));
  }

  beforeEach(async () => {
    root = await mkdtemp(join(tmpdir(), 'skein-accounting-'));
    pool = newPool();
    await pool.create('pv', SIZE);
    // A tree of one leaf shares no subtree with its snapshots.
    for (let file = 0; file < 300; file++) await writeFile(at(`empty${file}`), '');
    await counting();
  });
  afterEach(async () => {
    await unmountBelow(root);
    await rm(root, { recursive: true, force: true });
  });

  it('stops a volume that has outgrown its size, until files are deleted', async () => {
    await pause();
    await write('kept', 20);
    assert.equal(await adjusted(), 20);
    assert.equal(pool.quotaOf('pv')?.hasDrifted(), false);
    await writeFile(at('more'), randomBytes(16 * MIB));
    assert.equal(pool.quotaOf('pv')?.hasDrifted(), true);
    assert.equal(await adjusted(), 36);
    await assert.rejects(writeFile(at('little'), randomBytes(65_536), { flush: true }), FULL);
    await rm(at('more'));
    assert.equal(await adjusted(), 20);
    await write('again', 10);
    await pool.checkQuotas();
    assert.equal(await isCounted(), false);
  });

  it('stops growth at twice the size without counting the files, but no overwrites', async () => {
    await pause();
    await write('rows', 30);
    await adjusted();
    const guarded = async (name: string, mib: number) => {
      await write(name, mib);
      commit();
      if (pool.quotaOf('pv')?.needsGuard()) await pool.guard('pv');
    };
    for (let round = 0; round < 3; round++) await guarded('rows', 30);
    assert.equal(await adjusted(), 30);
    assert.equal((await pool.guard('pv'), pool.quotaOf('pv')?.needsGuard()), false);
    await assert.rejects(async () => {
      for (let file = 0; file < 5; file++) await guarded(`more${file}`, 9);
    }, FULL);
    assert.ok((await pool.use('pv', true)).usedBytes > SIZE);
    for (let file = 0; file < 5; file++) await rm(at(`more${file}`), { force: true });
    await adjusted();
    await write('again', 1);
  });

  it('limits a new nested subvolume without counting the files', async () => {
    await adjusted();
    await pool.guard('pv');
    btrfs('subvolume', 'create', at('nested'));
    await write('nested/first', 9);
    assert.equal(pool.quotaOf('pv')?.needsGuard(), true);
    await pool.guard('pv');
    assert.equal(Math.round((await pool.use('pv', true)).usedBytes / MIB), 9);
    await assert.rejects(write('nested/second', 40), FULL);
  });

  it('fails no overwrite of a volume that filled up meanwhile, when the kernel counts again', async () => {
    await pause();
    const rows = await open(at('rows'), 'w+');
    const overwrite = async (step: number) => {
      for (let start = 0; start < 30 * MIB; start += step) await rows.write(randomBytes(16_384), 0, 16_384, start);
      await rows.sync();
    };
    try {
      await overwrite(16_384);
      await overwrite(32_768);
      assert.equal(await adjusted(), 30);
      assertNear((await pool.use('pv')).overheadBytes, 15 * MIB);
      await accounting.adjust(FIRST_PAUSE_MS + CALM_MS);
      await counting();
      await overwrite(16_384);
    } finally {
      await rows.close();
    }
    await assert.rejects(write('far-too-much', 96), FULL);
  });

  it('takes writes to a volume from a copy that has brought much overhead', async () => {
    await pause();
    await pool.resize('pv', 100 * MIB);
    for (let file = 0; file < 16; file++) {
      await write(`rows${file}`, 4);
      await truncate(at(`rows${file}`), 8_192);
    }
    const { pool: btrfsPool } = await pool.btrfs();
    await btrfsPool.restore('restored', MIB, at(''));
    await pool.adjust('restored', MIB);
    assert.ok(((await pool.use('restored')).overheadBytes ?? NaN) > ceilingOf(MIB));
    await writeFile(at('../restored/more'), randomBytes(65_536), { flush: true });
  });

  it('does not charge twice for files that share their data', async () => {
    await pause();
    await write('one', 20);
    execFileSync('cp', ['--reflink=always', at('one'), at('twin')]);
    assert.equal(await adjusted(), 20);
    await write('more', 8);
  });

  it('counts again when the agent stops, and when another follows one that was killed', async () => {
    await pause();
    await accounting.stop();
    await counting();
    await pause();
    await newPool().btrfs();
    await counting();
    btrfs('subvolume', 'snapshot', '-r', at(''), 'round');
    btrfs('subvolume', 'delete', 'round');
    commit();
    btrfs('subvolume', 'sync', '.');
    assert.equal(await isCounted(), true);
  });

  it('has the same figures as the kernel for snapshots, nested subvolumes and small files', async () => {
    await pause();
    await write('first', 6);
    await write('second', 4);
    btrfs('subvolume', 'snapshot', '-r', at(''), 'volumes/older');
    await rm(at('first'));
    btrfs('subvolume', 'snapshot', '-r', at(''), 'volumes/newer');
    btrfs('subvolume', 'create', at('nested'));
    await write('nested/third', 3);
    for (let file = 0; file < 1_000; file++) await writeFile(at(`small${file}`), randomBytes(1_000));
    const figures = async () => {
      commit();
      const paths = ['pv', 'older', 'newer'].map((name) => join(pool.mount, 'volumes', name));
      const counts = (await Promise.all(paths.map((path) => pool.extents.weights(path)))).flat();
      const use = await poolUse({ clock, command, pool });
      return [...counts.flatMap(({ referenced, exclusive }) => [referenced, exclusive]), use?.volumes];
    };
    const own = await figures();
    await accounting.stop();
    await counting();
    const kernel = await figures();
    assert.equal(own.length, 9);
    assertNear(kernel[5], 6 * MIB);
    for (const [index, bytes] of kernel.entries()) assertNear(own[index], bytes);
  });

  it("takes no worker's copy that outgrows its volume, and ends one that is still arriving", async () => {
    const subvolumes = new Subvolumes(command, pool.mount, pool);
    await pool.resize('pv', 100 * MIB);
    await write('rows', 40);
    await subvolumes.take(at(''), join(pool.mount, 'sent'));
    const stream = Buffer.concat(await subvolumes.send(join(pool.mount, 'sent')).toArray());
    btrfs('subvolume', 'delete', 'sent');
    await pause();
    const { signal } = new AbortController();
    const receive = (content: PassThrough, bytes: number) =>
      subvolumes
        .receive(join(pool.mount, 'sent'), content, { trust: 'worker', volume: 'pv', clock, bytes, signal })
        .finally(() => btrfs('subvolume', 'delete', 'sent'));
    await assert.rejects(receive(new PassThrough().end(stream), MIB), /larger than its claim/);
    const endless = new PassThrough();
    endless.write(stream.subarray(0, -MIB));
    await assert.rejects(receive(endless, MIB), /larger than its claim/);
    await receive(new PassThrough().end(stream), 40 * MIB);
    assert.ok(!(await readdir(pool.mount)).includes('sent'));
  });
});
