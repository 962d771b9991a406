/** Points and rewinds on machines with a real btrfs each. The API is in memory, and the clock is manual. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { KubeObject } from '../../../src/api/object.js';
import { EVENTS, LEASES, NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../../../src/api/resource.js';
import { COPIES, SKEIN_DRIVER } from '../../../src/api/storage/claims.js';
import { POINTS } from '../../../src/api/storage/points.js';
import { VOLUMESNAPSHOTCONTENTS } from '../../../src/api/storage/snapshots.js';
import { rfc3339 } from '../../../src/base/clock.js';
import { Site, type Machine } from './machines.js';

const MIB = 2 ** 20;
const able = process.getuid?.() === 0 && existsSync('/sbin/mkfs.btrfs') && existsSync('/dev/loop-control');

(able ? describe : describe.skip)('the points of a volume (needs root, btrfs-progs and loop devices)', function () {
  this.timeout(90_000);
  let site: Site;
  let a: Machine;
  let b: Machine;

  /** A pod on `a` has written `rows` and 8 MiB beside it. */
  async function begin(points = 'scheduled=0', isReplicated = true, sizeBytes = 40 * MIB): Promise<void> {
    site.client.seed(PERSISTENTVOLUMECLAIMS, {
      metadata: { namespace: 'shop', name: 'data', annotations: { [POINTS]: points } },
    });
    const { uid } = (await site.client.get(PERSISTENTVOLUMECLAIMS, 'shop', 'data')).metadata;
    const matchExpressions = [{ key: 'kubernetes.io/hostname', operator: 'In' as const, values: ['a'] }];
    site.client.seed(PERSISTENTVOLUMES, {
      metadata: { name: 'data', annotations: isReplicated ? { [COPIES]: 'a,b' } : {} },
      spec: {
        claimRef: { namespace: 'shop', name: 'data', uid },
        capacity: { storage: String(sizeBytes) },
        csi: {
          driver: SKEIN_DRIVER,
          volumeHandle: 'data',
          volumeAttributes: isReplicated ? { copies: '1', maxLossSeconds: '60' } : {},
        },
        ...(!isReplicated && { nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions }] } } }),
      },
    });
    await a.write('first', 'data', sizeBytes);
    await writeFile(join(a.mount, 'volumes/data/table'), randomBytes(8 * MIB));
    for (const one of [a, b]) await one.start();
    if (!isReplicated) return;
    await a.startPod();
    await site.until('a copy is on b', async () => (await b.volumes.list('data')).length > 0);
  }

  /** Lets time pass until the work has ended, or the agent that does it was killed. */
  async function finish<T>(on: Machine, work: Promise<T>): Promise<T | undefined> {
    const { points } = on;
    let hasEnded = false;
    void Promise.allSettled([work]).then(() => (hasEnded = true));
    await site.until('the work ends', () => hasEnded || on.points !== points);
    return hasEnded ? work : undefined;
  }

  async function take(on: Machine, isSecured = true): Promise<number> {
    await site.pass(250);
    const atMs = site.clock.nowMs();
    await finish(on, on.points.rewinder.take(['data'], { atMs, cause: 'update', version: '' }));
    on.points.keeper.notePoint();
    if (isSecured) assert.deepEqual(await finish(on, on.points.rewinder.secure(['data'], atMs)), []);
    return atMs;
  }

  const rewind = (on: Machine, toMs: number, atMs = site.clock.nowMs() + 1) =>
    finish(on, on.points.rewinder.rewind([{ volume: 'data', toMs }], { atMs, version: '' }));
  const timesOn = async (on: Machine) => (await on.volumes.points.of('data')).map(({ atMs }) => atMs);
  const sentBytes = (part: string) =>
    site.sent.reduce((sum, { path, bytes }) => sum + (path.includes(part) ? bytes : 0), 0);
  const released = () => site.until('it is released', () => !site.client.all(LEASES)[0]?.spec?.holderIdentity);

  async function failOver(): Promise<void> {
    await a.powerOff();
    const conditions = [{ type: 'Ready', status: 'Unknown', lastTransitionTime: rfc3339(site.clock.nowMs()) }];
    await site.client.updateStatus(NODES, { metadata: { name: 'a' }, status: { conditions } });
    await b.startPod();
  }

  beforeEach(async () => {
    site = Object.assign(new Site(), { hasPoints: true, poolBytes: 512 * MIB });
    [a, b] = [await site.add('a'), await site.add('b')];
  });
  afterEach(() => site.close());

  it('reach the copy as a difference, and so do a rewind and a VolumeSnapshot', async () => {
    await begin();
    site.sent.length = 0;
    const point = await take(a);
    await a.write('second');
    await a.endPod();
    assert.deepEqual(await rewind(a, point), []);
    site.client.seed<KubeObject>(VOLUMESNAPSHOTCONTENTS, {
      metadata: { name: 'snap' },
      spec: { driver: SKEIN_DRIVER, source: { volumeHandle: 'data' } },
    });
    await site.until('the snapshot is on b', () => b.volumes.userSnapshots.hasSnapshot('snap'));
    for (const part of ['/volume-points/data/', '/volumes/data/', '/volumes/snap/'])
      assert.ok(sentBytes(part) > 0 && sentBytes(part) < MIB / 8, `${part}: ${sentBytes(part)} bytes`);
    await released();
    await b.startPod();
    assert.equal(await b.read(), 'first');
    assert.deepEqual(await a.trashed(), ['Rewound: second']);
  });

  it('follow a volume that has moved without the point of its rewind', async () => {
    await begin();
    const point = await take(a);
    await a.write('second');
    await a.endPod();
    const atMs = site.clock.nowMs() + 1;
    await rewind(a, point, atMs);
    await released();
    await b.startPod();
    await b.volumes.points.disk.erase((await b.volumes.points.of('data')).find((one) => one.atMs === atMs)!);
    await a.reboot();
    await site.until('b has it again', async () => (await timesOn(b)).includes(atMs));
    await b.endPod();
    await site.pass(250);
    await rewind(b, atMs);
    assert.equal(await b.read(), 'second');
  });

  it('survive the loss of the writer, except those with writes that were lost', async () => {
    await begin();
    const kept = await take(a);
    await a.write('second');
    await site.pass(6_000);
    const port = site.ports.get('b')!;
    site.ports.delete('b');
    await a.write('never copied');
    const stale = await take(a, false);
    await failOver();
    site.ports.set('b', port);
    await b.endPod();
    await a.reboot();
    await a.endPod();
    await site.client.updateStatus(NODES, {
      metadata: { name: 'a' },
      status: { conditions: [{ type: 'Ready', status: 'True' }] },
    });
    await assert.rejects(a.points.rewinder.offers('data'), /does not have the volume/);
    await assert.rejects(rewind(b, stale), /has no point/);
    assert.equal(await b.read(), 'second');
    await rewind(b, kept);
    assert.equal(await b.read(), 'first');
    await released();
    await a.startPod();
    assert.equal(await a.read(), 'first');
    const offered = (await a.points.rewinder.offers('data')).map(({ atMs }) => atMs);
    assert.deepEqual([offered.includes(kept), offered.includes(stale)], [true, false]);
  });

  it('are rewound to on the copy when the writer is lost and no pod asks for the volume', async () => {
    await begin();
    const toMs = await take(a);
    await a.write('second');
    await a.endPod();
    await released();
    await a.powerOff();
    await assert.rejects(rewind(b, toMs), /does not have the volume/);
    await finish(
      b,
      b.points.rewinder.rewind([{ volume: 'data', toMs, orCopy: true }], { atMs: toMs + 1, version: '' }),
    );
    assert.deepEqual([await b.read(), await b.trashed()], ['first', ['Rewound: second']]);
  });

  it('are not rewound under a pod, nor offered to a later claim of the volume', async () => {
    await begin();
    const point = await take(a);
    await a.write('second');
    await assert.rejects(rewind(a, point), /still in use/);
    assert.equal(await a.read(), 'second');
    await site.client.patch(PERSISTENTVOLUMES, '', 'data', 'merge', { spec: { claimRef: { uid: 'of-another' } } });
    await site.until('none is offered', async () => (await a.points.rewinder.offers('data')).length === 0);
  });

  it('are not rewound to after the rewind was called off, which waits for one that has begun', async () => {
    await begin('scheduled=0', false);
    const point = await take(a, false);
    await a.write('second');
    const callOff = (toMs: number) => finish(a, a.points.rewinder.callOff([{ volume: 'data', toMs }]));
    const late = site.clock.nowMs() + 1;
    assert.deepEqual(await callOff(late), []);
    await assert.rejects(rewind(a, point, late), /was cancelled/);
    assert.equal(await a.read(), 'second');

    await site.pass(250);
    const atMs = site.clock.nowMs() + 1;
    const begun = Promise.allSettled([
      a.points.rewinder.rewind([{ volume: 'data', toMs: point }], { atMs, version: '' }),
    ]);
    await site.until(
      'it has begun',
      () => a.points.rewinder.uses().length > 0 || a.read().then((one) => one === 'first'),
    );
    assert.deepEqual(await callOff(atMs), [{ volume: 'data', toMs: atMs }]);
    assert.deepEqual([(await begun)[0].status, await a.read()], ['fulfilled', 'first']);
    await rewind(a, atMs, atMs + 1);
    assert.equal(await a.read(), 'second');
  });

  it('leave the old or the new data wherever the agent is killed in a rewind, and the old can be had back', async () => {
    await begin('scheduled=0', false);
    const point = await take(a, false);
    let atMs = 0;
    const steps = await site.killAtEachStep(
      async (round) => {
        await a.write(`today ${round}`);
        await rewind(a, point, (atMs = site.clock.nowMs() + 1));
      },
      async (round) => {
        assert.ok(['first', `today ${round}`].includes(await a.read()));
        await rewind(a, point, atMs);
        assert.equal(await a.read(), 'first');
        assert.ok((await a.trashed()).includes(`Rewound: today ${round}`), `round ${round}`);
        await a.volumes.points.disk.erase((await a.volumes.points.of('data')).at(-1)!);
        await site.pass(250);
        await rewind(a, atMs);
        assert.equal(await a.read(), `today ${round}`);
        assert.deepEqual(
          (await a.subvolumes()).filter((name) => !name.startsWith('.')),
          ['data'],
        );
        await site.pass(250);
      },
    );
    assert.ok(
      steps.some((step) => /^after .*exchange/.test(step)),
      steps.join('\n'),
    );
  });

  for (const isReplicated of [true, false]) {
    it(`are taken by schedule, but not while a ${isReplicated ? 'replicated' : 'local'} volume is idle`, async () => {
      await begin('scheduled=2,keep=20s', isReplicated);
      await site.until('a point is taken', async () => (await timesOn(a)).length > 0);
      await site.pass(25_000);
      const generation = () => {
        execFileSync('btrfs', ['filesystem', 'sync', a.mount]);
        return execFileSync('btrfs', ['subvolume', 'list', a.mount], { encoding: 'utf8' });
      };
      const [times, before] = [await timesOn(a), generation()];
      await site.pass(35_000);
      assert.deepEqual([times.length, await timesOn(a), generation()], [1, times, before]);
      if (isReplicated) assert.deepEqual(await timesOn(b), times);
      await a.write('second');
      await site.until('another is taken', async () => (await timesOn(a)).length === 2);
      await site.until('the first expires', async () => !(await timesOn(a)).includes(times[0]!));
    });
  }

  it('are taken for one project while those of another fail, and the lack is known until it ends', async () => {
    await begin('scheduled=2,keep=20s', false);
    const { spec } = await site.client.get(PERSISTENTVOLUMES, '', 'data');
    const metadata = { namespace: 'wiki', name: 'pages', annotations: { [POINTS]: 'scheduled=2,keep=20s' } };
    site.client.seed(PERSISTENTVOLUMECLAIMS, { metadata });
    const { uid } = (await site.client.get(PERSISTENTVOLUMECLAIMS, 'wiki', 'pages')).metadata;
    await a.write('first', 'pages');
    const csi = { driver: SKEIN_DRIVER, volumeHandle: 'pages' };
    const claimRef = { namespace: 'wiki', name: 'pages', uid };
    site.client.seed(PERSISTENTVOLUMES, { metadata: { name: 'pages' }, spec: { ...spec, claimRef, csi } });
    const { disk } = a.volumes.points;
    const real = disk.take.bind(disk);
    disk.take = (volumes, describe) =>
      volumes.includes('data') ? Promise.reject(new Error('Text file busy')) : real(volumes, describe);
    await site.until('the other has a point', async () => (await a.volumes.points.of('pages')).length > 0);
    await site.until('the lack is known', () => /Text file busy/.test(a.points.keeper.whyMissing('data') ?? ''));
    assert.deepEqual([await timesOn(a), a.points.keeper.whyMissing('pages')], [[], undefined]);
    disk.take = real;
    await site.pass(60_000);
    await site.until('the lack has ended', () => a.points.keeper.whyMissing('data') === undefined);
    assert.equal((await timesOn(a)).length, 1);
  });

  it('have no default schedule in a pool that cannot pause its quotas, and a copy there gets none of those', async () => {
    await begin('keep=90s');
    b.pool.accounting = undefined;
    await site.until('a point is taken', async () => (await timesOn(a)).length > 0);
    const update = await take(a);
    await site.pass(11_000);
    assert.deepEqual(await timesOn(b), [update]);
    a.pool.accounting = undefined;
    const before = await timesOn(a);
    await a.write('second');
    await site.pass(16_000);
    assert.deepEqual([await timesOn(a), a.points.keeper.isUnscheduled('data')], [before, true]);
    await site.client.patch(PERSISTENTVOLUMECLAIMS, 'shop', 'data', 'merge', {
      metadata: { annotations: { [POINTS]: 'scheduled=9,keep=90s' } },
    });
    await site.until('both have scheduled points', async () => (await timesOn(b)).length > before.length);
  });

  it('go, with an Event, before a write fails for the room that they hold', async () => {
    await begin('updates=10,scheduled=0', false, 200 * MIB);
    const table = join(a.mount, 'volumes/data/table');
    // Without yielding, the points would hold more than the pool has.
    for (let round = 0; round < 10; round++) {
      await writeFile(table, randomBytes(60 * MIB), { flush: true });
      await take(a, false);
      await site.pass(2_000);
    }
    assert.equal((await readFile(table)).length, 60 * MIB);
    assert.ok((await timesOn(a)).length < 10);
    await site.until('there is an Event', () =>
      site.client.all(EVENTS).some(({ reason }) => reason === 'VolumePointsDropped'),
    );
  });

  it('are erased when they are switched off, and kept after a typing error', async () => {
    await begin();
    const point = await take(a);
    const annotate = (value: string) =>
      site.client.patch(PERSISTENTVOLUMECLAIMS, 'shop', 'data', 'merge', {
        metadata: { annotations: { [POINTS]: value } },
      });
    await annotate('keep=1');
    await site.pass(11_000);
    assert.deepEqual([await timesOn(a), await timesOn(b)], [[point], [point]]);
    await annotate('false');
    await site.until('they are gone', async () => (await timesOn(a)).length + (await timesOn(b)).length === 0);
    assert.deepEqual(
      (await readdir(join(a.mount, 'snapshots'))).filter((name) => name.startsWith('clone-')),
      [],
    );
  });
});
