import assert from 'node:assert/strict';
import type { KubeObject } from '../../../src/api/object.js';
import { PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../../../src/api/resource.js';
import { ANNOTATION, SKEIN_DRIVER } from '../../../src/api/storage/claims.js';
import { VOLUMESNAPSHOTCONTENTS, VOLUMESNAPSHOTS } from '../../../src/api/storage/snapshots.js';
import type { PersistentVolume } from '../../../src/api/types/core-v1.js';
import type { Lister } from '../../../src/client/informer.js';
import { findSource } from '../../../src/volumes/snapshots/source.js';
import { claim, volume } from '../api/storage/objects.js';
import { harness } from '../control/controllers/harness.js';

type Owner = (uid: string) => { namespace: string; name: string; uid: string };
const OWN: Owner = (uid) => ({ namespace: 'ns', name: 'source', uid });
const OTHERS: Record<string, Owner> = {
  'another namespace': (uid) => ({ ...OWN(uid), namespace: 'other' }),
  'another name': (uid) => ({ ...OWN(uid), name: 'other' }),
  'a deleted object of the same name': () => OWN('deleted'),
};

function clone(owner: Owner) {
  const { client } = harness();
  const source = claim('source', '1Gi', { volumeName: 'v' }, { [ANNOTATION.bindCompleted]: 'yes' });
  const { uid } = client.seed(PERSISTENTVOLUMECLAIMS, source).metadata;
  const spec = { claimRef: owner(uid), csi: { driver: SKEIN_DRIVER, volumeHandle: 'data' } };
  const made = client.seed(PERSISTENTVOLUMES, volume('v', '1Gi', spec));
  const dataSource = { kind: 'PersistentVolumeClaim', name: 'source' };
  return findSource(client, claim('new', '1Gi', { dataSource }), {
    get: () => made,
  } as unknown as Lister<PersistentVolume>);
}

function restore(owner: Owner) {
  const { client } = harness();
  const { uid } = client.seed(VOLUMESNAPSHOTS, {
    metadata: { namespace: 'ns', name: 'source' },
    spec: { source: {} },
    status: { readyToUse: true, boundVolumeSnapshotContentName: 'content' },
  }).metadata;
  client.seed<KubeObject>(VOLUMESNAPSHOTCONTENTS, {
    metadata: { name: 'content' },
    spec: { driver: SKEIN_DRIVER, volumeSnapshotRef: owner(uid) },
    status: { snapshotHandle: 'data' },
  });
  const dataSource = { apiGroup: VOLUMESNAPSHOTS.group, kind: 'VolumeSnapshot', name: 'source' };
  return findSource(client, claim('new', '1Gi', { dataSource }), {} as Lister<PersistentVolume>);
}

describe('the data source of a claim', () => {
  it('is a volume or a content that names it in return', async () => {
    assert.equal((await clone(OWN))?.volume, 'data');
    assert.equal((await restore(OWN))?.snapshot, 'data');
  });

  for (const [what, owner] of Object.entries(OTHERS)) {
    it(`is never the data of ${what}`, async () => {
      await assert.rejects(clone(owner), /is not bound/);
      await assert.rejects(restore(owner), /is not bound to the VolumeSnapshotContent/);
    });
  }
});
