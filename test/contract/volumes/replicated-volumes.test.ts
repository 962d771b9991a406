/** Machines with a real btrfs each and HTTP between them, which are killed, lose data, or meet a Lease that does not match what they have. The API is in memory. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { OUTDATED_COPY_HEADER } from '../../../src/api/backups/volume-sources.js';
import type { KubeObject } from '../../../src/api/object.js';
import {
  EVENTS,
  LEASES,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  PODS,
  type ResourceRef,
} from '../../../src/api/resource.js';
import { BEHIND, COPIES, SKEIN_DRIVER } from '../../../src/api/storage/claims.js';
import { recentFailovers } from '../../../src/api/storage/failovers.js';
import { nodesOfSnapshot } from '../../../src/volumes/snapshots/snapshotter.js';
import { CONTENT_FINALIZER, VOLUMESNAPSHOTCONTENTS } from '../../../src/api/storage/snapshots.js';
import {
  FINAL_SNAPSHOT,
  LAST_HOLDER,
  LEASE_NAMESPACE,
  leaseNameOf,
} from '../../../src/volumes/replicated/lease-plan.js';
import { UNREAD_MS } from '../../../src/volumes/snapshots/held-instants.js';
import { refersTo } from '../../unit/api/storage/objects.js';
import { Site, type Machine } from './machines.js';

const MIB = 2 ** 20;
const able = process.getuid?.() === 0 && existsSync('/sbin/mkfs.btrfs') && existsSync('/dev/loop-control');

(able ? describe : describe.skip)('a volume with copies (needs root, btrfs-progs and loop devices)', function () {
  this.timeout(60_000);
  let site: Site;
  let a: Machine;
  let b: Machine;

  /** With a Lease in its third term: held by this node, or given back by it with a last snapshot. */
  async function start(node: string, final?: string): Promise<void> {
    const annotations = final ? { [LAST_HOLDER]: node, [FINAL_SNAPSHOT]: final } : {};
    site.client.seed(LEASES, {
      metadata: { namespace: LEASE_NAMESPACE, name: leaseNameOf('data'), annotations },
      spec: { holderIdentity: final ? '' : node, leaseTransitions: 3 },
    });
    for (const one of [a, b]) await one.start();
  }

  const lease = () => site.client.all(LEASES)[0];
  const notes = (resource: ResourceRef = PERSISTENTVOLUMES) => site.client.all(resource)[0]?.metadata.annotations ?? {};
  const givenBack = () => site.until('the volume is given back', () => !lease()?.spec?.holderIdentity);
  const copiedTo = (one: Machine) =>
    site.until(`a copy is on ${one.name}`, async () => (await one.volumes.list('data')).length > 0);
  const annotate = (annotations: object) =>
    site.client.patch(LEASES, LEASE_NAMESPACE, leaseNameOf('data'), 'merge', { metadata: { annotations } });

  /** A pod on `a` has written, and `b` has a copy of that. */
  async function inUse(): Promise<void> {
    await a.write('rows');
    await start('a');
    await a.startPod();
    await copiedTo(b);
  }

  beforeEach(async () => {
    site = new Site();
    site.client.seed(PERSISTENTVOLUMES, {
      metadata: { name: 'data', annotations: { [COPIES]: 'a,b' } },
      spec: {
        ...refersTo('claim'),
        capacity: { storage: '10Mi' },
        csi: { driver: SKEIN_DRIVER, volumeHandle: 'data', volumeAttributes: { copies: '1', maxLossSeconds: '60' } },
      },
    });
    [a, b] = [await site.add('a'), await site.add('b')];
  });

  afterEach(() => site.close());

  it('moves with all its data while its PersistentVolume is Terminating', async () => {
    await inUse();
    const metadata = { finalizers: ['kubernetes.io/pv-protection'] };
    await site.client.patch(PERSISTENTVOLUMES, '', 'data', 'merge', { metadata });
    await site.client.delete(PERSISTENTVOLUMES, '', 'data');
    await a.write('after the deletion');
    await a.endPod();
    await b.startPod();
    assert.equal(await b.read(), 'after the deletion');
  });

  it('is given up to its copy by a machine whose pool file was truncated', async () => {
    await inUse();
    await site.pass(3_000);
    await a.truncatePool();
    await givenBack();
    assert.equal(notes()[BEHIND], 'a');
    const loops = () => execFileSync('losetup', ['--associated', join(a.mount, '../pool.img')]);
    await site.until('no loop device is left', () => loops().length === 0);
    await b.startPod();
    assert.equal(await b.read(), 'rows');
  });

  async function inUseWithWal(): Promise<void> {
    const csi = { driver: SKEIN_DRIVER, volumeHandle: 'wal', volumeAttributes: { copies: '1', maxLossSeconds: '60' } };
    site.client.seed(PERSISTENTVOLUMES, {
      metadata: { name: 'wal', annotations: { [COPIES]: 'a' } },
      spec: { ...refersTo('wal'), capacity: { storage: '10Mi' }, csi },
    });
    await a.write('rows', 'wal');
    await inUse();
    await a.startPod('wal');
    await site.until('both are copied', async () => (await b.volumes.list('wal')).length > 0);
  }

  it("is saved from one instant with its pod's other volume, which is dropped if nobody reads it", async () => {
    for (const volume of ['data', 'wal']) await a.write('rows', volume);
    await start('a');
    const [data, wal, absent] = await a.volumes.instants.hold(['wal', 'data', 'absent']);
    assert.ok(data && wal && !absent);
    await a.write('later');
    const read = async (path: string) => assert.equal(await readFile(join(path, 'rows'), 'utf8'), 'rows');
    assert.equal(await a.volumes.archives.frozenCopy(data.alias, false, read), true);
    for (const service of [...a.volumes.services, ...b.volumes.services]) await service.stop();
    await site.clock.advance(UNREAD_MS);
    await site.until(
      'no snapshot is held',
      async () => !(await readdir(join(a.mount, 'snapshots'))).join().includes('held'),
    );
    assert.equal(await a.volumes.instants.read(wal.alias, read), false);
  });

  it("is set aside unchanged when a failover left writes behind in its pod's other volume", async () => {
    await inUseWithWal();
    await site.pass(3_000);
    await a.write('never copied', 'wal');
    await a.powerOff();
    await a.endPod();
    for (const volume of ['wal', 'data']) await b.startPod(volume);
    await a.reboot();
    await site.until('both are in the trash', async () => (await a.trashed()).length === 2);
    assert.deepEqual((await a.trashed()).sort(), ['StaleWriter: never copied', 'StaleWriter: rows']);
  });

  it("fails over to one instant of its pod's volumes, although only one of the next had arrived", async () => {
    await inUseWithWal();
    for (const volume of ['data', 'wal']) await a.write('later', volume);
    let off: Promise<void> | undefined;
    // The receiver has all of the first volume when it syncs the second.
    site.killsAt = (step) => /^before sync .*wal@/.test(step) && Boolean((off = a.powerOff()));
    await site.until('both lose power', () => off !== undefined);
    for (const volume of ['wal', 'data']) await b.startPod(volume);
    assert.deepEqual([await b.read(), await b.read('wal')], ['rows', 'rows']);
  });

  it('says on its claim where its pod cannot follow, and what is lost with its writer', async () => {
    site.client.seed(PERSISTENTVOLUMECLAIMS, { metadata: { namespace: 'ns', name: 'claim' } });
    const claims = () => site.client.all(PERSISTENTVOLUMECLAIMS);
    const claimRef = { namespace: 'ns', uid: claims()[0]?.metadata.uid };
    await site.client.patch(PERSISTENTVOLUMES, '', 'data', 'merge', { spec: { claimRef } });
    const says = (wanted: string) =>
      site.until(wanted, () => claims()[0]?.status?.conditions?.some(({ reason }) => reason === wanted));
    await inUse();
    await says('CopyFollows');
    const labels = { disk: 'ssd' };
    await site.client.patch(NODES, '', 'a', 'merge', { metadata: { labels } });
    const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'claim' } }];
    site.client.seed(PODS, {
      metadata: { namespace: 'ns', name: 'pod' },
      spec: { nodeName: 'a', nodeSelector: labels, containers: [], volumes },
    });
    await says('PodCannotFollow');
    await site.pass(3_000);
    await a.powerOff();
    await site.client.updateStatus(NODES, { metadata: { name: 'a' }, status: {} });
    await says('WriterNotReady');
    await b.startPod();
    await says('WritesLeftBehind');
    assert.match(recentFailovers(claims(), site.clock.nowMs()).join(), /without what node a wrote after \d{4}-/);
    assert.deepEqual(recentFailovers(claims(), site.clock.nowMs() + 8 * 86_400_000), []);
  });

  it('says that its copy is on too small a machine, and moves it to a larger one that joins', async () => {
    site.client.seed(PERSISTENTVOLUMECLAIMS, { metadata: { namespace: 'ns', name: 'claim' } });
    const claim = () => site.client.all(PERSISTENTVOLUMECLAIMS)[0];
    const claimRef = { namespace: 'ns', uid: claim()?.metadata.uid };
    await site.client.patch(PERSISTENTVOLUMES, '', 'data', 'merge', { spec: { claimRef } });
    const setMemory = (name: string, memory: string) => {
      const status = { allocatable: { memory }, conditions: [{ type: 'Ready', status: 'True' }] };
      return site.client.updateStatus(NODES, { metadata: { name }, status });
    };
    await setMemory('b', '1Gi');
    const containers = [{ name: 'db', resources: { requests: { memory: '2Gi' } } }];
    const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'claim' } }];
    site.client.seed(PODS, {
      metadata: { namespace: 'ns', name: 'pod' },
      spec: { nodeName: 'a', containers, volumes },
    });
    await inUse();
    const copied = () => claim()?.status?.conditions?.[0];
    await site.until('the claim says so', () => copied()?.reason === 'PodCannotFollow');
    assert.match(copied()?.message ?? '', /node b has too little memory/);
    await (await site.add('c')).start();
    await setMemory('c', '4Gi');
    await site.until('the copy has moved', () => notes()[COPIES] === 'a,c' && copied()?.reason === 'CopyFollows');
  });

  it('gives no snapshots, clones or archives of what a former holder has kept', async () => {
    await a.write('old');
    await b.write('new');
    await start('b');
    assert.deepEqual([await a.volumes.has('data'), await b.volumes.has('data')], [false, true]);
    await assert.rejects(a.volumes.clone('data', 'clone-twin'), { code: 'ERR_VOLUME_REFUSED' });
    assert.deepEqual([await a.save(), await b.save()], [409, 200]);
    await a.volumes.userSnapshots.fill('twin', 10 * MIB, { volume: 'data', homes: ['a', 'b'] });
    assert.equal(await a.read('twin'), 'new');
  });

  it('is saved from its final copy, and from an older one only if the caller accepts that', async () => {
    await a.keepCopy('older', { term: 3, count: 8 });
    await b.keepCopy('final', { term: 3, count: 9 });
    await start('gone', '3.9');
    assert.deepEqual(
      [await a.save(), await a.save({ [OUTDATED_COPY_HEADER]: 'true' }), await b.save()],
      [409, 200, 200],
    );
    let rows = '';
    await b.volumes.archives.frozenCopy(
      'data',
      false,
      async (path) => void (rows = await readFile(join(path, 'rows'), 'utf8')),
    );
    assert.equal(rows, 'final');
  });

  it('gives a clone of itself, whatever snapshot of that name another volume has there', async () => {
    await a.write('earlier');
    await start('a');
    await a.volumes.userSnapshots.take('data', 'clone-twin');
    await a.write('now');
    await b.volumes.userSnapshots.fill('twin', 10 * MIB, { volume: 'data', homes: ['a'] });
    assert.equal(await b.read('twin'), 'now');
    await site.until('its snapshot is deleted', async () => (await readdir(join(a.mount, 'outgoing'))).length === 0);
    assert.equal(await readFile(join(a.mount, 'snapshots/clone-twin@1.1/rows'), 'utf8'), 'earlier');
  });

  it('sets aside the diverged copy of a worker that was no longer listed', async () => {
    site.unlisted.add('b');
    await b.keepCopy('diverged', { term: 2, count: 5 });
    await inUse();
    await site.until('a new copy has arrived', async () => (await b.volumes.list('data')).some(({ term }) => term > 2));
    assert.deepEqual(await b.trashed(), ['DivergedCopy: diverged']);
  });

  it("is not joined by a worker's copy of a volume whose size is not known", async () => {
    await start('a');
    const sent = b.volumes.receive('unknown', { term: 1, count: 1 }, Readable.from([]), false);
    await assert.rejects(sent, /takes no copies of unknown/);
  });

  for (const [whose, last] of [
    ['another machine', 'gone'],
    ['the same machine', 'a'],
  ] as const) {
    it(`has everywhere the files that were loaded beside an old Lease of ${whose}`, async () => {
      await b.keepCopy('from before', { term: 7, count: 2 });
      await start(last, '3.9');
      assert.deepEqual([await b.load('loaded'), await a.load('loaded')], [409, 204]);
      await givenBack();
      await site.until('its copy is replaced', () => notes()[BEHIND] === undefined);
      await b.volumes.leases.acquire('data');
      assert.equal(await b.read(), 'loaded');
      assert.deepEqual(await b.trashed(), ['DivergedCopy: from before']);
    });
  }

  it('is neither loaded nor kept by a machine that an old Lease names, and that has only a copy', async () => {
    for (const one of [a, b]) await one.keepCopy('newer', { term: 4, count: 2 });
    await start('a');
    assert.equal(await a.load('from the backup'), 409);
    await givenBack();
    await b.volumes.leases.acquire('data');
    assert.equal(await b.read(), 'newer');
  });

  it('is not overwritten by what lay on the machine that gave it back last, as an old Lease has it', async () => {
    await a.keepCopy('old', { term: 3, count: 9 });
    await a.write('old');
    await b.keepCopy('newer', { term: 4, count: 2 });
    await site.client.patch(PERSISTENTVOLUMES, '', 'data', 'merge', { metadata: { annotations: { [BEHIND]: 'b' } } });
    await start('a', '3.9');
    await site.pass(15_000);
    await b.startPod();
    assert.equal(await b.read(), 'newer');
  });

  it('begins a new term when a backup is loaded by its wiped holder, also while the copies are away', async () => {
    await start('a');
    await b.powerOff();
    await site.client.delete(NODES, '', 'b');
    await site.pass(3_000);
    assert.equal(await a.load('loaded'), 204);
    await givenBack();
    assert.match(notes(LEASES)[FINAL_SNAPSHOT] ?? '', /^4\./);
  });

  it('is not replaced by a copy that comes before its machine has read the Leases', async () => {
    const number = { term: 2, count: 1 };
    await a.keepCopy('old', number);
    await b.write('new');
    const stream = await (await a.volumes.read('data', number)).toArray();
    const arrived = b.volumes.receive('data', number, Readable.from(stream), true);
    const refused = assert.rejects(arrived, { code: 'ERR_VOLUME_REFUSED' });
    await start('b');
    await refused;
    assert.equal(await b.read(), 'new');
  });

  it('does not keep pods from a copy that is newer than that of the machine that an old Lease names', async () => {
    await a.keepCopy('older', { term: 4, count: 2 });
    await b.keepCopy('newer', { term: 4, count: 5 });
    await site.client.patch(PERSISTENTVOLUMES, '', 'data', 'merge', { metadata: { annotations: { [BEHIND]: 'b' } } });
    await start('a');
    await site.until('no copy is behind', () => notes()[BEHIND] === undefined);
    await b.startPod();
    assert.equal(await b.read(), 'newer');
  });

  it('stays still for one archive while another is made', async () => {
    await a.write('rows');
    const frozen = <T>(use: (path: string) => Promise<T>) =>
      a.volumes.archives.frozen('data', join(a.mount, 'volumes/data'), use);
    await frozen(async (first) => {
      await frozen(() => a.write('later'));
      assert.equal(await readFile(join(first, 'rows'), 'utf8'), 'rows');
    });
    assert.deepEqual(await readdir(join(a.mount, 'snapshots')), []);
  });

  it('moves with everything when an agent is killed at any step', async function () {
    this.timeout(180_000);
    await inUse();
    let [from, to] = [a, b];
    const steps = await site.killAtEachStep(
      async (round) => {
        await from.write(`round ${round}`);
        await from.endPod();
        await givenBack();
        await to.startPod();
      },
      async (round) => {
        assert.deepEqual([await to.read(), lease()?.spec?.holderIdentity], [`round ${round}`, to.name]);
        await site.until('only a copy is left', async () => (await from.subvolumes()).length === 0);
        assert.deepEqual(await to.subvolumes(), ['data']);
        [from, to] = [to, from];
      },
    );
    for (const step of [/subvolume snapshot -r/, /sync/, /give back/, /take/, /qgroup limit/])
      assert.match(steps.join('\n'), step);
  });

  for (const step of [
    'after sync',
    'before btrfs subvolume snapshot -r',
    'after btrfs subvolume snapshot -r',
    'before update leases',
  ]) {
    it(`is loaded beside the Lease of another machine by an agent that is killed ${step}`, async () => {
      await start('gone', '3.9');
      site.killsAt = (one) => one.startsWith(step);
      await assert.rejects(a.load('loaded'));
      await a.revive();
      // Refused only where the first load was complete.
      await a.load('loaded');
      await a.startPod();
      assert.deepEqual([await a.read(), await a.subvolumes()], ['loaded', ['data']]);
    });
  }

  for (const isUsed of [true, false]) {
    const when = isUsed ? 'while a pod has it' : 'after it was given back';
    async function prepare(): Promise<void> {
      await inUse();
      if (isUsed) return;
      await a.endPod();
      await givenBack();
      await site.pass(2_000);
    }

    it(`gets a copy anew that vanished ${when}`, async () => {
      await prepare();
      await b.wipe();
      await copiedTo(b);
      await a.endPod();
      await b.startPod();
      assert.equal(await b.read(), 'rows');
    });

    it(`waits for a machine that was wiped ${when}, until the user does what an Event says`, async () => {
      await prepare();
      await a.wipe();
      const said = () => site.client.all(EVENTS).find(({ reason }) => reason === 'VolumeDataMissing');
      await site.until('an Event', said);
      assert.equal(said()?.involvedObject.name, 'claim');
      // For so long that the copy counts as outdated.
      await Promise.all([
        assert.rejects(a.volumes.leases.acquire('data'), /the Events of its claim/),
        site.pass(70_000),
      ]);
      assert.deepEqual([lease()?.spec?.holderIdentity, notes()[COPIES]], [isUsed ? 'a' : '', 'a,b']);
      const [, key = '', value] =
        /"kubectl -n kube-system annotate lease volume-data (\S+)=(\S+)"/.exec(said()?.message ?? '') ?? [];
      await annotate({ [key]: value });
      await site.until('pods are sent to the copy', () => notes()[BEHIND] === 'a');
      await a.endPod();
      await b.startPod();
      assert.deepEqual([await b.read(), notes(LEASES)[key]], ['rows', undefined]);
      await copiedTo(a);
    });
  }

  it('is not given up by a machine that has it, nor later for that reason; a backup can be loaded then', async () => {
    await inUse();
    await annotate({ 'volumes.skein.dev/give-up': 'a' });
    await site.until('the annotation goes', () => !notes(LEASES)['volumes.skein.dev/give-up']);
    await a.wipe();
    await site.pass(3_000);
    assert.equal(lease()?.spec?.holderIdentity, 'a');
    assert.equal(await a.load('loaded'), 204);
    await a.endPod();
    await b.startPod();
    assert.equal(await b.read(), 'loaded');
  });

  it('takes a backup after it was given up for a copy that is gone too', async () => {
    await start('a');
    await annotate({ 'volumes.skein.dev/give-up': 'a' });
    await givenBack();
    assert.equal(await a.load('loaded'), 204);
    await b.startPod();
    assert.equal(await b.read(), 'loaded');
  });

  it('goes on from its copy when the disk of its last holder is rolled back', async () => {
    await inUse();
    await a.reboot('save');
    await a.startPod();
    await a.write('newer');
    await a.endPod();
    await givenBack();
    await a.reboot('restore');
    await a.startPod();
    assert.equal(await a.read(), 'newer');
    await a.endPod();
    await givenBack();
    await b.startPod();
    assert.deepEqual([await b.read(), await b.trashed()], ['newer', []]);
  });

  it("catches up with its pod's other volume or not at all when its disk is rolled back", async () => {
    await inUseWithWal();
    await a.reboot('save');
    for (const volume of ['data', 'wal']) await a.startPod(volume);
    for (const volume of ['data', 'wal']) await a.write('newer', volume);
    await a.endPod();
    await site.until('both are given back', () => site.client.all(LEASES).every(({ spec }) => !spec?.holderIdentity));
    let seen: Promise<string[]> | undefined;
    site.killsAt = (step) =>
      /^before sync .*wal@/.test(step) && Boolean((seen = Promise.all([a.read(), a.read('wal')])));
    await a.reboot('restore');
    for (const volume of ['data', 'wal']) await a.startPod(volume);
    assert.deepEqual(await seen, ['rows', 'rows']);
    assert.deepEqual([await a.read(), await a.read('wal')], ['newer', 'newer']);
  });

  it('puts what a failover left behind into the trash, and nothing after a planned move', async () => {
    await inUse();
    await a.write('never copied');
    await a.powerOff();
    await a.endPod();
    await b.startPod();
    await a.reboot();
    await site.until('a has a copy again', async () => (await a.volumes.list('data')).some(({ term }) => term > 3));
    assert.deepEqual(await a.trashed(), ['StaleWriter: never copied']);
    await b.write('later');
    await b.endPod();
    await a.startPod();
    await site.until('b has only a copy', async () => (await b.subvolumes()).length === 0);
    assert.deepEqual([await a.read(), await b.trashed()], ['later', []]);
  });

  it('puts nothing into the trash when the response to its release is lost', async () => {
    await inUse();
    site.losesRelease = true;
    await a.endPod();
    await givenBack();
    await site.pass(1_000);
    await b.startPod();
    await site.until('a has only a copy', async () => !(await a.subvolumes()).includes('data'));
    assert.deepEqual([site.losesRelease, await b.read(), await a.trashed()], [false, 'rows', []]);
  });

  for (const [what, script, isKept] of [
    ['a subvolume that no snapshot has', '', true],
    ['a late write that keeps size and time', 'touch -r rows ../../t; printf R 1<>rows; touch -r ../../t rows', true],
    ['a large late write', 'head -c 1M /dev/urandom >late', true],
    ['nothing new but a later snapshot', 'btrfs subvolume snapshot -r . ../../backup', false],
  ] as const) {
    it(`is ${isKept ? 'set aside' : 'erased'} by a former writer that has ${what}`, async () => {
      await inUse();
      const cwd = join(a.mount, 'volumes/data');
      if (script === '') execFileSync('btrfs', ['subvolume', 'create', 'nested'], { cwd });
      await a.endPod();
      await givenBack();
      execFileSync('sh', ['-ec', script], { cwd });
      await b.startPod();
      await site.until('a has only a copy', async () => !(await a.subvolumes()).includes('data'));
      assert.equal((await a.trashed()).length, Number(isKept));
    });
  }

  it('gets a copy, and its snapshots, on another machine when one is lost', async () => {
    await inUse();
    site.client.seed<KubeObject>(VOLUMESNAPSHOTCONTENTS, {
      metadata: { name: 'snap' },
      spec: { driver: SKEIN_DRIVER, source: { volumeHandle: 'data' } },
    });
    const snapshotOn = (homes: string) =>
      site.until(`the snapshot is on ${homes}`, () => notes(VOLUMESNAPSHOTCONTENTS)[COPIES] === homes);
    await snapshotOn('a,b');
    const c = await site.add('c');
    await c.start();
    await a.powerOff();
    const lost = { type: 'Ready', status: 'Unknown', lastTransitionTime: new Date(site.clock.nowMs()).toISOString() };
    await site.client.updateStatus(NODES, {
      ...(await site.client.get(NODES, '', 'a')),
      status: { conditions: [lost] },
    });
    await b.startPod();
    await b.write('later');
    await site.until('the copy is replaced', () => notes()[COPIES] === 'b,c');
    await snapshotOn('a,b,c');
    await b.powerOff();
    await c.startPod();
    await c.volumes.userSnapshots.fill('restored', 10 * MIB, { snapshot: 'snap', homes: ['a', 'b', 'c'] });
    assert.deepEqual([await c.read(), await c.read('restored')], ['later', 'rows']);
  });

  it('has a retained snapshot found by a new content, restored, and deleted with that', async () => {
    await inUse();
    await a.volumes.userSnapshots.take('data', 'retained');
    await a.volumes.userSnapshots.send('retained', 'b', 'data');
    for (const snapshotHandle of ['retained', 'data', '../volumes/data']) {
      site.client.seed<KubeObject>(VOLUMESNAPSHOTCONTENTS, {
        metadata: { name: `of-${snapshotHandle.length}`, finalizers: [CONTENT_FINALIZER] },
        spec: { driver: SKEIN_DRIVER, deletionPolicy: 'Delete', source: { snapshotHandle } },
      });
    }
    const contents = () => site.client.all(VOLUMESNAPSHOTCONTENTS);
    await site.until('all have a status', () => contents().every(({ status }) => status));
    const [found, ...others] = contents().toSorted(
      (x, y) => Number(y.status?.readyToUse) - Number(x.status?.readyToUse),
    );
    assert.ok(found);
    assert.deepEqual([found.status?.snapshotHandle, nodesOfSnapshot(found).sort()], ['retained', ['a', 'b']]);
    for (const { status } of others) assert.match(status?.error?.message ?? '', /no running node has the snapshot/);
    await b.volumes.userSnapshots.fill('restored', 10 * MIB, { snapshot: 'retained', homes: ['a', 'b'] });
    assert.equal(await b.read('restored'), 'rows');
    await site.client.delete(VOLUMESNAPSHOTCONTENTS, '', found.metadata.name ?? '');
    await site.until('it is deleted', () => contents().length === 2);
    assert.deepEqual(
      [await a.volumes.userSnapshots.hasSnapshot('retained'), await b.volumes.userSnapshots.hasSnapshot('retained')],
      [false, false],
    );
  });
});
