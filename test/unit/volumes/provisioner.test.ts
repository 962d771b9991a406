import assert from 'node:assert/strict';
import { NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, STORAGECLASSES } from '../../../src/api/resource.js';
import { persistentVolumeController } from '../../../src/control/controllers/persistentvolume/controller.js';
import {
  claimProtectionController,
  volumeProtectionController,
} from '../../../src/control/controllers/volumeprotection/controller.js';
import { localProvisioner } from '../../../src/volumes/local/provisioner.js';
import { SimPool } from '../../simulator/sim-pool.js';
import { claim, storageClass } from '../api/storage/objects.js';
import { harness, type Harness } from '../control/controllers/harness.js';

const ON_H1 = { 'volume.kubernetes.io/selected-node': 'h1' };
const GIB = 2 ** 30;

/** The controller that binds and one node that provisions. */
describe('volumes of a machine', () => {
  let h: Harness;
  let pool: SimPool;
  let isTaken: boolean;
  let filled: [volume: string, source: string][];

  beforeEach(async () => {
    h = harness();
    pool = new SimPool(10 * GIB);
    filled = [];
    isTaken = false;
    const provisioner = localProvisioner(
      {
        ...h,
        pool,
        claims: h.informers.of(PERSISTENTVOLUMECLAIMS),
        volumes: h.informers.of(PERSISTENTVOLUMES),
        has: async (name) => !isTaken && pool.volumes.has(name),
        forget: (name) => pool.remove(name),
        needCopies: () => Promise.resolve(),
        fill: (name, bytes, source) => {
          filled.push([name, source.volume ?? source.snapshot ?? '']);
          return pool.create(name, bytes);
        },
      },
      'h1',
    );
    const others = [persistentVolumeController(h), claimProtectionController(h), volumeProtectionController(h)];
    await h.client.create(NODES, { metadata: { name: 'h1' } });
    await h.client.create(STORAGECLASSES, storageClass('local'));
    await h.client.create(STORAGECLASSES, storageClass('nfs', { parameters: { nfs: 'true' } }));
    await h.client.create(STORAGECLASSES, storageClass('odd', { parameters: { size: 'large' } }));
    const both = { copies: '1', directory: 'true' };
    await h.client.create(STORAGECLASSES, storageClass('both', { parameters: both }));
    await h.client.create(STORAGECLASSES, storageClass('busy', { parameters: { directory: 'true' } }));
    await h.run(provisioner, ...others);
  });
  afterEach(() => h.stop());

  const make = async (name: string, storage: string, spec = {}) => {
    await h.client.create(PERSISTENTVOLUMECLAIMS, claim(name, storage, { storageClassName: 'local', ...spec }, ON_H1));
    await h.clock.advance(200);
    return read(name);
  };
  const read = (name: string) => h.client.get(PERSISTENTVOLUMECLAIMS, 'ns', name);
  const said = async (reason: string) => {
    await h.clock.advance(1_000);
    return h.client
      .all({ group: '', version: 'v1', resource: 'events', kind: 'Event', namespaced: true })
      .flatMap((event) => {
        const { reason: why, message } = event as unknown as { reason: string; message: string };
        return why === reason ? [message] : [];
      });
  };

  it('are made with the size of the claim, and bound to it', async () => {
    const made = await make('data', '2Gi');
    assert.equal(made.status?.phase, 'Bound');
    assert.deepEqual(made.status?.capacity, { storage: '2Gi' });
    assert.deepEqual([...pool.volumes.values()], [2 * GIB]);
    const [volume] = h.client.all(PERSISTENTVOLUMES);
    assert.equal(volume?.status?.phase, 'Bound');
    assert.equal(volume?.metadata.name, made.spec?.volumeName);
  });

  it('grow with the claim', async () => {
    const made = await make('data', '2Gi');
    await h.client.update(PERSISTENTVOLUMECLAIMS, {
      ...made,
      spec: { ...made.spec, resources: { requests: { storage: '3Gi' } } },
    });
    await h.clock.advance(200);
    assert.deepEqual([...pool.volumes.values()], [3 * GIB]);
    assert.deepEqual((await read('data')).status?.capacity, { storage: '3Gi' });
    assert.deepEqual((await read('data')).status?.allocatedResources, { storage: '3Gi' });
  });

  it('grow only where they are: a machine with a copy has nothing to resize', async () => {
    const made = await make('data', '2Gi');
    const name = made.spec?.volumeName ?? '';
    pool.volumes.delete(name);
    await h.client.update(PERSISTENTVOLUMECLAIMS, {
      ...made,
      spec: { ...made.spec, resources: { requests: { storage: '3Gi' } } },
    });
    await h.clock.advance(1_000);
    assert.deepEqual((await read('data')).status?.capacity, { storage: '2Gi' });
    // It moves here before it was resized there.
    pool.volumes.set(name, 2 * GIB);
    await h.clock.advance(6_000);
    assert.equal(pool.volumes.get(name), 3 * GIB);
    assert.deepEqual((await read('data')).status?.capacity, { storage: '3Gi' });
  });

  it('go also from a machine whose copy was replaced, but only when their data is to be deleted', async () => {
    for (const [name, persistentVolumeReclaimPolicy] of [
      ['deleted', 'Delete'],
      ['retained', 'Retain'],
    ] as const) {
      pool.volumes.set(name, GIB);
      h.client.seed(PERSISTENTVOLUMES, {
        metadata: { name, annotations: { 'volumes.skein.dev/copies': 'h2' } },
        spec: {
          persistentVolumeReclaimPolicy,
          csi: { driver: 'volumes.skein.dev', volumeHandle: name },
          claimRef: { namespace: 'ns', name, uid: name },
        },
        status: { phase: 'Released' },
      });
      await h.client.delete(PERSISTENTVOLUMES, '', name);
    }
    await h.clock.advance(1_000);
    assert.deepEqual([...pool.volumes.keys()], ['retained']);
  });

  it('go with the claim, data first, and stay when the policy says so', async () => {
    await make('data', '1Gi');
    const kept = await make('kept', '1Gi');
    const volume = await h.client.get(PERSISTENTVOLUMES, '', kept.spec?.volumeName ?? '');
    await h.client.update(PERSISTENTVOLUMES, {
      ...volume,
      spec: { ...volume.spec, persistentVolumeReclaimPolicy: 'Retain' },
    });
    for (const name of ['data', 'kept']) await h.client.delete(PERSISTENTVOLUMECLAIMS, 'ns', name);
    await h.clock.advance(1_000);
    assert.deepEqual([...pool.volumes.keys()], [volume.metadata.name]);
    const left = h.client.all(PERSISTENTVOLUMES);
    assert.deepEqual(
      left.map(({ metadata, status }) => [metadata.name, status?.phase]),
      [[volume.metadata.name, 'Released']],
    );
  });

  it('are not lost while the disk fails: the object stays until the data is gone', async () => {
    const made = await make('data', '1Gi');
    pool.broken = new Error('the disk is read-only');
    await h.client.delete(PERSISTENTVOLUMECLAIMS, 'ns', 'data');
    await h.clock.advance(1_000);
    assert.equal(h.client.all(PERSISTENTVOLUMES).length, 1);
    pool.broken = undefined;
    await h.clock.advance(60_000);
    assert.equal(h.client.all(PERSISTENTVOLUMES).length, 0);
    assert.equal(pool.volumes.has(made.spec?.volumeName ?? ''), false);
  });

  it('are looked for on another machine when this one is full', async () => {
    const made = await make('data', '20Gi');
    assert.equal(made.status?.phase, 'Pending');
    assert.equal(made.metadata.annotations?.['volume.kubernetes.io/selected-node'], undefined);
    assert.match((await said('ProvisioningFailed')).join(), /StorageClass "local": not enough free space/);
  });

  it('begin with what another volume has, when the claim says so and asks for enough', async () => {
    const source = await make('data', '2Gi');
    const dataSource = { kind: 'PersistentVolumeClaim', name: 'data' };
    const copy = await make('copy', '2Gi', { dataSource });
    assert.equal(copy.status?.phase, 'Bound');
    assert.deepEqual(filled, [[copy.spec?.volumeName, source.spec?.volumeName]]);
    await make('small', '1Gi', { dataSource });
    await make('lost', '1Gi', { dataSource: { ...dataSource, name: 'nobody' } });
    const texts = (await said('ProvisioningFailed')).join('\n');
    assert.match(texts, /requested volume size 1073741824 is less than the size 2147483648 for the source PVC/);
    assert.match(texts, /the source PersistentVolumeClaim ns\/nobody was not found/);
  });

  it('are plain directories where their class says so, which a backup puts back as such', async () => {
    const made = await make('log', '1Gi', { storageClassName: 'busy' });
    const name = made.spec?.volumeName ?? '';
    assert.deepEqual([...pool.directories], [name]);
    const volume = await h.client.get(PERSISTENTVOLUMES, '', name);
    assert.deepEqual(volume.spec?.csi?.volumeAttributes, { directory: 'true' });
  });

  it('take every access mode, and are shared over NFS if their class and their claim both say so', async () => {
    for (const [storageClassName, mode, attributes] of [
      ['local', 'ReadWriteMany', undefined],
      ['nfs', 'ReadWriteOnce', undefined],
      ['nfs', 'ReadWriteMany', { nfs: 'true' }],
      ['nfs', 'ReadOnlyMany', { nfs: 'true' }],
    ] as const) {
      const made = await make(`${storageClassName}-${mode.toLowerCase()}`, '1Mi', {
        storageClassName,
        accessModes: [mode],
      });
      const { spec } = await h.client.get(PERSISTENTVOLUMES, '', made.spec?.volumeName ?? '');
      assert.deepEqual([spec?.accessModes, spec?.csi?.volumeAttributes], [[mode], attributes]);
    }
  });

  it('say what they cannot do', async () => {
    await make('device', '1Gi', { volumeMode: 'Block' });
    await make('odd', '1Gi', { storageClassName: 'odd' });
    await make('both', '1Gi', { storageClassName: 'both' });
    const texts = (await said('ProvisioningFailed')).join('\n');
    assert.match(texts, /volumeMode Block is not supported/);
    assert.match(texts, /unknown parameter size/);
    assert.match(texts, /the parameters copies and directory exclude each other/);
    assert.equal(pool.volumes.size, 0);
  });

  it('do not grow on a machine that has only what it kept from before another took them', async () => {
    const made = await make('data', '2Gi');
    isTaken = true;
    await h.client.update(PERSISTENTVOLUMECLAIMS, {
      ...made,
      spec: { ...made.spec, resources: { requests: { storage: '3Gi' } } },
    });
    await h.clock.advance(10_000);
    assert.deepEqual((await read('data')).status?.capacity, { storage: '2Gi' });
  });

  it('say why their size is not enforced, unless their class asks for that', async () => {
    await make('limited', '1Gi');
    Object.assign(pool, { unlimited: 'the kernel has no btrfs' });
    await make('log', '1Gi', { storageClassName: 'busy' });
    const { spec } = await make('data', '1Gi');
    assert.deepEqual(await said('VolumeSizeNotEnforced'), [
      `The size of volume ${spec?.volumeName} is not enforced on node h1, it is a plain directory: the kernel has no btrfs`,
    ]);
  });

  it('are made only on nodes that allowedTopologies names, also with Immediate binding', async () => {
    const allowedTopologies = [{ matchLabelExpressions: [{ key: 'zone', values: ['east'] }] }];
    await h.client.create(STORAGECLASSES, storageClass('east', { volumeBindingMode: 'Immediate', allowedTopologies }));
    const status = { conditions: [{ type: 'Ready', status: 'True' }] };
    await h.client.updateStatus(NODES, { ...(await h.client.get(NODES, '', 'h1')), status });
    await h.client.create(PERSISTENTVOLUMECLAIMS, claim('free', '1Gi', { storageClassName: 'east' }));
    await make('selected', '1Gi', { storageClassName: 'east' });
    const failures = (await said('ProvisioningFailed')).join();
    assert.match(failures, /no ready node matches the allowedTopologies/);
    assert.match(failures, /node h1 does not match allowedTopologies/);
    assert.equal(pool.volumes.size, 0);
    await h.client.patch(NODES, '', 'h1', 'merge', { metadata: { labels: { zone: 'east' } } });
    await h.clock.advance(200);
    assert.equal((await read('free')).status?.phase, 'Bound');
  });
});
