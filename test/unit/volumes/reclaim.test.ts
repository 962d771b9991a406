import assert from 'node:assert/strict';
import { EVENTS, NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../../../src/api/resource.js';
import { STORAGECLASSES } from '../../../src/api/resource.js';
import { persistentVolumeController } from '../../../src/control/controllers/persistentvolume/controller.js';
import {
  claimProtectionController,
  volumeProtectionController,
} from '../../../src/control/controllers/volumeprotection/controller.js';
import { localProvisioner } from '../../../src/volumes/local/provisioner.js';
import { Trash } from '../../../src/volumes/trash/trash.js';
import { SimPool } from '../../simulator/sim-pool.js';
import { SimTrashDisk } from '../../simulator/sim-trash-disk.js';
import { claim, storageClass } from '../api/storage/objects.js';
import { harness, type Harness } from '../control/controllers/harness.js';

const PROTECTED = ['kubernetes.io/pvc-protection'];

/** The controllers and one node, from the deletion of a claim to the trash. */
describe('reclaiming a volume', () => {
  let h: Harness;
  let pool: SimPool;
  let trash: Trash;
  let name: string;

  const volume = () => h.client.all(PERSISTENTVOLUMES).find((one) => one.metadata.name === name);
  const state = () => `${volume()?.status?.phase} ${volume()?.status?.reason ?? ''}`.trim();
  const read = (wanted = 'data') => h.client.get(PERSISTENTVOLUMECLAIMS, 'ns', wanted);
  const trashed = async () => (await trash.list()).map(({ cause, reason, claim }) => [cause, reason, claim?.name]);
  const reasons = () => h.client.all(EVENTS).map(({ reason }) => reason);
  const after = async (write: Promise<unknown> | undefined, ms = 1_000) => {
    await write;
    await h.clock.advance(ms);
  };
  const deleteClaim = () => h.client.delete(PERSISTENTVOLUMECLAIMS, 'ns', 'data');
  const patchVolume = (patch: object) => h.client.patch(PERSISTENTVOLUMES, '', name, 'merge', patch);
  /** As a merge does: the claim is another one, and nobody deleted the first. */
  const replaceClaim = async (uid?: string) => {
    const { metadata, spec, ...rest } = await read();
    h.client.holdWatches();
    await h.client.patch(PERSISTENTVOLUMECLAIMS, 'ns', 'data', 'merge', { metadata: { finalizers: null } });
    await deleteClaim();
    h.client.seed(PERSISTENTVOLUMECLAIMS, {
      ...rest,
      metadata: { ...metadata, ...(uid ? { uid } : {}) },
      spec: { ...spec, volumeName: 'of-the-other-side' },
    });
    h.client.compact();
    h.client.releaseWatches();
    await h.clock.advance(1_000);
  };

  beforeEach(async () => {
    h = harness();
    pool = new SimPool(2 ** 34);
    trash = new Trash({ ...h, disk: new SimTrashDisk(pool) });
    const provisioner = localProvisioner(
      {
        ...h,
        pool,
        claims: h.informers.of(PERSISTENTVOLUMECLAIMS),
        volumes: h.informers.of(PERSISTENTVOLUMES),
        forget: async (handle, disposal) => {
          await trash.put(handle, disposal);
        },
        needCopies: () => Promise.resolve(),
        fill: () => Promise.resolve(),
      },
      'h1',
    );
    await h.client.create(NODES, { metadata: { name: 'h1' } });
    await h.client.create(STORAGECLASSES, storageClass('local'));
    await h.run(
      provisioner,
      persistentVolumeController(h),
      claimProtectionController(h),
      volumeProtectionController(h),
    );
    const onH1 = { 'volume.kubernetes.io/selected-node': 'h1' };
    await after(h.client.create(PERSISTENTVOLUMECLAIMS, claim('data', '1Gi', { storageClassName: 'local' }, onH1)));
    name = (await read()).spec?.volumeName ?? '';
    pool.append(name, 'a row');
    assert.deepEqual([state(), (await read()).metadata.finalizers], ['Bound', PROTECTED]);
  });
  afterEach(() => h.stop());

  it('moves its data to the trash when its claim is deleted', async () => {
    await after(deleteClaim());
    assert.equal(volume(), undefined);
    assert.deepEqual(await trashed(), [['deleted', 'ClaimDeleted', 'data']]);
  });

  it('waits for a majority, and says so', async () => {
    h.majority.set(false);
    await after(deleteClaim(), 600_000);
    assert.equal(state(), 'Bound WaitingForMajority');
    assert.ok(reasons().includes('WaitingForMajority'));
    assert.deepEqual(pool.contents.get(name), ['a row']);
    h.majority.set(true);
    await after(undefined, 10_000);
    assert.deepEqual(await trashed(), [['deleted', 'ClaimDeleted', 'data']]);
  });

  it('waits also in the first seconds of a partition, and not at all if a merge undoes the deletion', async () => {
    const before = await read();
    h.majority.loseUnnoticed();
    await after(deleteClaim(), 10_000);
    assert.equal(state(), 'Bound');
    h.client.seed(PERSISTENTVOLUMECLAIMS, before);
    h.majority.set(true);
    await after(undefined, 10_000);
    assert.equal(state(), 'Bound');
    // The deletion that was undone does not count for a later loss of the claim.
    await replaceClaim('another');
    assert.equal(state(), 'Failed VolumeRetained');
  });

  for (const [what, uid] of [
    ['another uid', 'another'],
    ['another volume', undefined],
  ] as const) {
    it(`keeps it when a merge gives its claim ${what}, even after that claim is deleted`, async () => {
      await replaceClaim(uid);
      assert.equal(state(), 'Failed VolumeRetained');
      assert.ok(reasons().includes('VolumeRetained'));
      await after(deleteClaim(), 3_600_000);
      assert.deepEqual([state(), pool.contents.get(name)], ['Failed VolumeRetained', ['a row']]);
    });
  }

  it('binds a retained volume to a new claim', async () => {
    await replaceClaim('another');
    await after(patchVolume({ spec: { claimRef: null } }));
    const wanted = claim('again', '1Gi', { storageClassName: 'local', volumeName: name });
    await after(h.client.create(PERSISTENTVOLUMECLAIMS, wanted));
    assert.deepEqual([state(), (await read('again')).status?.phase], ['Bound', 'Bound']);
    assert.deepEqual(pool.contents.get(name), ['a row']);
  });

  it('reclaims a retained volume that is deleted by hand, once there is a majority', async () => {
    await replaceClaim('another');
    h.majority.set(false);
    await after(h.client.delete(PERSISTENTVOLUMES, '', name), 60_000);
    assert.deepEqual(pool.contents.get(name), ['a row']);
    h.majority.set(true);
    await after(undefined, 10_000);
    assert.equal(volume(), undefined);
    assert.deepEqual(await trashed(), [['deleted', 'VolumeDeleted', 'data']]);
  });

  it('keeps a volume that an earlier version released', async () => {
    await replaceClaim('another');
    await after(h.client.updateStatus(PERSISTENTVOLUMES, { ...volume()!, status: { phase: 'Released' } }));
    assert.deepEqual([state(), pool.contents.get(name)], ['Failed VolumeRetained', ['a row']]);
  });

  it('reclaims it when somebody removes the finalizer of the terminating claim', async () => {
    const patch = (finalizers: string[] | null) =>
      h.client.patch(PERSISTENTVOLUMECLAIMS, 'ns', 'data', 'merge', { metadata: { finalizers } });
    await patch(['example.com/stuck']);
    await deleteClaim();
    await after(patch(null));
    assert.deepEqual(await trashed(), [['deleted', 'ClaimDeleted', 'data']]);
  });

  it('sets the data aside when somebody removes the protection of the volume in a minority', async () => {
    h.majority.set(false);
    await after(h.client.delete(PERSISTENTVOLUMES, '', name));
    await after(patchVolume({ metadata: { finalizers: ['volumes.skein.dev/data'] } }));
    assert.deepEqual(await trashed(), [['set-aside', 'UnconfirmedDeletion', 'data']]);
  });

  it('leaves the data to another PersistentVolume that refers to it', async () => {
    const { claimRef: _, ...spec } = volume()?.spec ?? {};
    await after(h.client.create(PERSISTENTVOLUMES, { metadata: { name: 'by-hand' }, spec }));
    await after(deleteClaim());
    assert.deepEqual([volume(), pool.contents.get(name)], [undefined, ['a row']]);
  });
});
