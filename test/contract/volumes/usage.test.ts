/** What is said of how full a volume on a real btrfs is. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemCommand } from '../../../src/platform/host/command.js';
import { noMetrics, type Labels, type Metrics } from '../../../src/base/metrics.js';
import { EVENTS, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../../../src/api/resource.js';
import { ANNOTATION, SKEIN_DRIVER } from '../../../src/api/storage/claims.js';
import { unmountBelow } from '../../../src/platform/host/mounts.js';
import { MachinePool } from '../../../src/volumes/pool/machine-pool.js';
import { VolumeUsage } from '../../../src/volumes/usage.js';
import { claim, onNode, refersTo } from '../../unit/api/storage/objects.js';
import { harness, type Harness } from '../../unit/control/controllers/harness.js';

const MIB = 2 ** 20;
const able = process.getuid?.() === 0 && existsSync('/sbin/mkfs.btrfs') && existsSync('/dev/loop-control');

(able ? describe : describe.skip)('the use of a volume (needs root, btrfs-progs and loop devices)', function () {
  this.timeout(60_000);
  const figures = new Map<string, number>();
  const keyOf = (name: string, labels?: Labels) =>
    `${name} ${labels?.['namespace']}/${labels?.['persistentvolumeclaim']}`;
  const figure = (name: string) => figures.get(`kubelet_volume_stats_${name} ns/data`) ?? Number.NaN;
  const metrics: Metrics = {
    ...noMetrics,
    gauge: (name) => ({
      set: (value, labels) => void figures.set(keyOf(name, labels), value),
      remove: (labels) => void figures.delete(keyOf(name, labels)),
    }),
  };
  let h: Harness;
  let root: string;
  let pool: MachinePool;
  let usage: VolumeUsage;
  let isTaken: boolean;

  beforeEach(async () => {
    h = harness();
    figures.clear();
    isTaken = false;
    root = await mkdtemp(join(tmpdir(), 'skein-usage-'));
    pool = new MachinePool({ ...h, command: systemCommand }, { root, fileBytes: 256 * MIB });
    await pool.create('pv', 40 * MIB);
    execFileSync('fallocate', ['-l', '19M', join(pool.mount, 'volumes/pv/rows')]);
    execFileSync('sync', ['-f', pool.mount]);
    h.client.seed(
      PERSISTENTVOLUMECLAIMS,
      claim('data', '40Mi', { volumeName: 'pv' }, { [ANNOTATION.bindCompleted]: 'yes' }),
    );
    h.client.seed(PERSISTENTVOLUMES, {
      metadata: { name: 'pv' },
      spec: { ...refersTo('data', ''), ...onNode('a'), csi: { driver: SKEIN_DRIVER, volumeHandle: 'pv' } },
    });
    usage = new VolumeUsage(
      {
        ...h,
        metrics,
        pool,
        events: h.events('kubelet'),
        claims: h.informers.of(PERSISTENTVOLUMECLAIMS),
        volumes: h.informers.of(PERSISTENTVOLUMES),
        has: async () => !isTaken,
        otherUse: async () => ({ capacityBytes: MIB, usedBytes: 0, availableBytes: 0 }),
      },
      'a',
    );
    await h.run();
  });
  afterEach(async () => {
    await h.stop();
    await unmountBelow(root);
    await rm(root, { recursive: true, force: true });
  });

  /** The conditions of the claim a minute later. */
  async function conditions(): Promise<string[]> {
    await usage.start();
    await h.clock.advance(60_000);
    await usage.stop();
    await h.clock.advance(1_000);
    return h.client.all(PERSISTENTVOLUMECLAIMS)[0]?.status?.conditions?.map(({ type }) => type) ?? [];
  }
  const said = () => h.client.all(EVENTS).map(({ count, reason, message }) => `${count} ${reason}: ${message}`);

  it('is among the metrics until another machine takes the volume', async () => {
    assert.deepEqual(await conditions(), []);
    assert.deepEqual(
      ['capacity', 'used', 'available'].map((name) => Math.round(figure(`${name}_bytes`) / MIB)),
      [40, 19, 21],
    );
    assert.deepEqual([figures.size, usage.of('ns', 'data')?.usedBytes], [7, figure('used_bytes')]);
    isTaken = true;
    execFileSync('btrfs', ['property', 'set', '-t', 'subvol', join(pool.mount, 'volumes/pv'), 'ro', 'true']);
    assert.deepEqual([await conditions(), figures.size, usage.of('ns', 'data')], [[], 0, undefined]);
  });

  it('is told once from 90 % on, and taken back below 85 %', async () => {
    for (const [size, isFull] of [
      [22, false],
      [21, true],
      [22, true],
      [23, false],
    ] as const) {
      await pool.resize('pv', size * MIB);
      assert.deepEqual(await conditions(), isFull ? ['skein.dev/NearlyFull'] : [], `${size} MiB`);
    }
    assert.deepEqual(said(), ['1 VolumeNearlyFull: 19 MiB of 21 MiB are used, 2 MiB are left']);
  });

  it('says so while its disk takes no writes', async () => {
    execFileSync('mount', ['-o', 'remount,ro', pool.mount]);
    assert.deepEqual(await conditions(), ['skein.dev/ReadOnly']);
    execFileSync('mount', ['-o', 'remount,rw', pool.mount]);
    assert.deepEqual(await conditions(), []);
    assert.deepEqual(said(), [
      '1 VolumeReadOnly: the volume is read-only: check the kernel log for disk errors on node a',
    ]);
  });

  it('is not called full of a device, whose driver tells the size alone', async () => {
    await h.client.patch(PERSISTENTVOLUMES, '', 'pv', 'merge', {
      spec: { volumeMode: 'Block', csi: { driver: 'other' } },
    });
    assert.deepEqual([await conditions(), figure('capacity_bytes')], [[], MIB]);
  });
});
