/** Bits that flip below a real btrfs. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { randomBytes, randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger as log } from '../../../src/base/log.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { systemCommand, type Command } from '../../../src/platform/host/command.js';
import { unmountBelow } from '../../../src/platform/host/mounts.js';
import { ownProgram } from '../../../src/platform/host/programs.js';
import { removeDataDirectory } from '../../../src/installation/data-directory.js';
import { uuidAt } from '../../../src/volumes/pool/btrfs-counters.js';
import { MachinePool } from '../../../src/volumes/pool/machine-pool.js';
import { PoolScrubDisk } from '../../../src/volumes/pool/scrub-disk.js';
import { SCRUB_DELAY_MS, Scrubber } from '../../../src/volumes/pool/scrubber.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { rot } from '../../support/rot.js';

const MIB = 2 ** 20;
const PERIOD_MS = 6 * SCRUB_DELAY_MS;
const able = process.getuid?.() === 0 && existsSync('/sbin/mkfs.btrfs') && existsSync('/dev/loop-control');

(able ? describe : describe.skip)('scrubbing (needs root, btrfs-progs and loop devices)', function () {
  this.timeout(60_000);
  const NAMES = ['sound', 'written', 'copied'];
  let root: string;
  let pool: MachinePool;
  let clock: ManualClock;
  let scrubber: Scrubber;
  let reasons: string[];
  /** A word of the commands that fail. */
  let failing: string | undefined;
  const command: Command = {
    run: (program, args, options) =>
      systemCommand.run(args[0] === failing ? ownProgram('false') : program, args, options),
  };
  const fileOf = (name: string) => join(pool.mount, 'volumes', name, 'rows');
  const damage = (name: string) => rot(join(root, 'volumes/pool.img'), `the rows of ${name}`);
  const damaged = () => NAMES.map((name) => scrubber.of(name).damaged);

  async function startAgent(): Promise<void> {
    const events = { event: (_object: unknown, _type: string, reason: string) => void reasons.push(reason) };
    const disk = new PoolScrubDisk(command, pool);
    scrubber = new Scrubber({ clock, log, metrics: noMetrics, events, disk }, 'a', PERIOD_MS);
    await scrubber.start();
  }
  async function pass(ms: number): Promise<void> {
    await clock.advance(ms);
    await scrubber.check();
  }

  beforeEach(async () => {
    [clock, reasons, failing] = [new ManualClock(), [], undefined];
    // The tests decide when checks run, because real programs take no time on this clock.
    clock.interval = () => () => undefined;
    root = await mkdtemp(join(tmpdir(), 'skein-scrub-'));
    pool = new MachinePool({ command, log }, { root, fileBytes: 256 * MIB });
    for (const name of NAMES) {
      await pool.create(name, 8 * MIB);
      await writeFile(fileOf(name), `${' '.repeat(2 * MIB)}the rows of ${name}`);
    }
    await mkdir(join(pool.mount, 'copies'));
    execFileSync('btrfs', ['subvolume', 'snapshot', '-r', 'volumes/copied', 'copies/copied@1.1.done'], {
      cwd: pool.mount,
    });
    await pool.remove('copied');
    execFileSync('sync', ['-f', pool.mount]);
    await startAgent();
  });
  afterEach(async () => {
    await scrubber.stop();
    await unmountBelow(root);
    await rm(root, { recursive: true, force: true });
  });

  it('passes the speed limit to a program that would otherwise lift it', async () => {
    const started: string[] = [];
    for (const help of ['-c ioprio_class', '--limit SIZE']) {
      const run: Command['run'] = (_program, args) => {
        if (args.includes('-B')) started.push(args.slice(6, -1).join(' '));
        return Promise.resolve({ code: 0, stdout: help, stderr: '' });
      };
      await new PoolScrubDisk({ run }, pool).scrub(new AbortController().signal);
    }
    assert.deepEqual(started, ['', `--limit ${64 * MIB}`]);
  });

  it("leaves no record after the data directory's removal, and keeps those of other file systems", async () => {
    await new PoolScrubDisk(command, pool).scrub(new AbortController().signal);
    const [own, other] = [await uuidAt(command, pool.mount), randomUUID()].map(
      (uuid) => `/var/lib/btrfs/scrub.status.${uuid}`,
    ) as [string, string];
    assert.ok(existsSync(own));
    await writeFile(other, '');
    try {
      await unmountBelow(root);
      await removeDataDirectory(command, root);
      assert.deepEqual([existsSync(own), existsSync(other)], [false, true]);
    } finally {
      await rm(other, { force: true });
    }
  });

  it('scrubs no faster than its limit', async () => {
    await pool.create('large', 128 * MIB);
    await writeFile(fileOf('large'), randomBytes(96 * MIB));
    execFileSync('sync', ['-f', pool.mount]);
    const beganMs = performance.now();
    assert.equal(await new PoolScrubDisk(command, pool).scrub(new AbortController().signal), true);
    const tookMs = performance.now() - beganMs;
    assert.ok(tookMs > 1_000, `96 MiB took ${tookMs} ms`);
  });

  it('finds on schedule which volumes and copies are damaged, and remembers it until the damage is gone', async () => {
    await pass(SCRUB_DELAY_MS);
    assert.deepEqual(scrubber.of('copied'), { verifiedAtMs: clock.nowMs(), damaged: [] });
    await damage('written');
    await damage('copied');
    await pass(PERIOD_MS - 1);
    assert.deepEqual(damaged(), [[], [], []]);
    await pass(1);
    assert.deepEqual(damaged(), [[], ['volume'], ['snapshot']]);
    await scrubber.stop();
    await startAgent();
    assert.deepEqual(damaged(), [[], ['volume'], ['snapshot']]);
    await writeFile(fileOf('written'), 'restored', { flush: true });
    await pass(0);
    assert.deepEqual([damaged(), reasons], [[[], [], ['snapshot']], ['VolumePoolErrors']]);
    assert.deepEqual(await readdir(join(pool.mount, 'volumes')), ['sound', 'written']);
  });

  it('is not deceived by sound data in the page cache', async () => {
    await writeFile(fileOf('written'), `${' '.repeat(8_000)}the rows of a small table`, { flush: true });
    await damage('a small table');
    assert.deepEqual((await scrubber.verify('written')).damaged, ['volume']);
  });

  it('notices a failed read without a scrub, and takes no check that failed for a good one', async () => {
    failing = 'scrub';
    await pass(SCRUB_DELAY_MS);
    await damage('written');
    assert.equal(spawnSync('dd', [`if=${fileOf('written')}`, 'of=/dev/null', 'bs=1M', 'iflag=direct']).status, 1);
    failing = 'verify';
    await pass(0);
    await assert.rejects(scrubber.verify('written'), { code: 'ERR_POOL' });
    assert.equal(scrubber.of('written').verifiedAtMs, undefined);
    failing = undefined;
    await pass(0);
    assert.deepEqual(damaged(), [[], ['volume'], []]);
  });
});
