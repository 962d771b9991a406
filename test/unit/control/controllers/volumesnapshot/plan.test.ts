import assert from 'node:assert/strict';
import type { Stored } from '../../../../../src/api/object.js';
import { SKEIN_DRIVER } from '../../../../../src/api/storage/claims.js';
import {
  DEFAULT_SNAPSHOT_CLASS,
  SNAPSHOT_FINALIZER,
  type VolumeSnapshot,
  type VolumeSnapshotClass,
  type VolumeSnapshotContent,
} from '../../../../../src/api/storage/snapshots.js';
import { planSnapshot, type SnapshotView } from '../../../../../src/control/controllers/volumesnapshot/plan.js';
import { claim, refersTo, volume } from '../../../api/storage/objects.js';
import { stored } from '../../../../support/stored.js';

const bound = claim('data', '1Gi', { volumeName: 'v' }, { 'pv.kubernetes.io/bind-completed': 'yes' });
const made = volume('v', '1Gi', { ...refersTo('data'), csi: { driver: SKEIN_DRIVER, volumeHandle: 'v' } });
const snapshotClass: VolumeSnapshotClass = {
  metadata: { name: 'skein', annotations: { [DEFAULT_SNAPSHOT_CLASS]: 'true' } },
  driver: SKEIN_DRIVER,
  deletionPolicy: 'Delete',
};
const snapshot = (spec: Partial<VolumeSnapshot['spec']> = {}, metadata: object = {}) =>
  stored<VolumeSnapshot>({
    metadata: { namespace: 'ns', name: 's', uid: 'u', finalizers: [SNAPSHOT_FINALIZER], ...metadata },
    spec: { source: { persistentVolumeClaimName: 'data' }, volumeSnapshotClassName: 'skein', ...spec },
  });
const view = (changes: Partial<SnapshotView> = {}): SnapshotView => ({
  claim: (name) => (name === 'data' ? bound : undefined),
  claims: () => [bound],
  volume: () => made,
  content: () => undefined,
  classes: () => [snapshotClass],
  ...changes,
});
/** Its content, as the snapshot itself would have it made. */
function contentOf(
  one: Stored<VolumeSnapshot>,
  status?: VolumeSnapshotContent['status'],
): Stored<VolumeSnapshotContent> {
  const step = planSnapshot(one, view());
  assert.equal(step.type, 'create-content');
  return stored({ ...(step as { content: VolumeSnapshotContent }).content, ...(status ? { status } : {}) });
}

describe('a VolumeSnapshot', () => {
  it('is protected, gets its class, and then a content that names the volume', () => {
    assert.equal(planSnapshot(snapshot({}, { finalizers: [] }), view()).type, 'protect');
    const { volumeSnapshotClassName: _, ...spec } = snapshot().spec;
    assert.deepEqual(planSnapshot({ ...snapshot(), spec }, view()), { type: 'classify', className: 'skein' });
    const { metadata, spec: content } = contentOf(snapshot());
    assert.equal(metadata.name, 'snapcontent-u');
    assert.deepEqual(content.source, { volumeHandle: 'v' });
    assert.equal(content.volumeSnapshotRef.uid, 'u');
  });

  it("is not taken through a claim that only names another claim's volume", () => {
    for (const claimRef of [
      { namespace: 'other', name: 'data', uid: 'theirs' },
      { namespace: 'ns', name: 'data', uid: 'deleted' },
    ]) {
      const step = planSnapshot(snapshot(), view({ volume: () => ({ ...made, spec: { ...made.spec, claimRef } }) }));
      assert.equal(step.type, 'fail');
    }
  });

  it('shows what its content says, in its own units', () => {
    const status = {
      readyToUse: true,
      restoreSize: 2 ** 30,
      creationTime: 1_766_440_000_123_000_000,
      snapshotHandle: 'x',
    };
    assert.deepEqual(planSnapshot(snapshot(), view({ content: () => contentOf(snapshot(), status) })), {
      type: 'show',
      status: {
        boundVolumeSnapshotContentName: 'snapcontent-u',
        readyToUse: true,
        restoreSize: '1Gi',
        creationTime: '2025-12-22T21:46:40Z',
      },
    });
  });

  it('says what it waits for', () => {
    const cases: [Stored<VolumeSnapshot>, Partial<SnapshotView>, RegExp][] = [
      [snapshot({ source: { persistentVolumeClaimName: 'none' } }), {}, /persistentvolumeclaim not found/],
      [snapshot(), { claim: () => claim('data') }, /is not yet bound to a PV/],
      [snapshot(), { volume: () => volume('v', '1Gi', refersTo('data')) }, /not made by a CSI driver/],
      [snapshot({ volumeSnapshotClassName: 'other' }), {}, /"other" not found/],
      [snapshot(), { classes: () => [{ ...snapshotClass, driver: 'd' }] }, /is for d, and the volume is of/],
      [snapshot({ source: { volumeSnapshotContentName: 'c' } }), {}, /VolumeSnapshotContent c not found/],
    ];
    for (const [one, changes, text] of cases) {
      const step = planSnapshot(one, view(changes));
      assert.equal(step.type, 'fail');
      assert.match((step as { message: string }).message, text);
    }
  });

  const leaving = snapshot({}, { deletionTimestamp: '2026-01-01T00:00:00Z' });
  const stepWith = (content: Stored<VolumeSnapshotContent>, metadata: object = {}, more: Partial<SnapshotView> = {}) =>
    planSnapshot(
      { ...leaving, status: { readyToUse: true } },
      view({ content: () => ({ ...content, metadata: { ...content.metadata, ...metadata } }), ...more }),
    ).type;

  it('tells its content when it goes, and takes it along unless that is to stay', () => {
    const content = contentOf(snapshot());
    const kept = { ...content, spec: { ...content.spec, deletionPolicy: 'Retain' as const } };
    const marked = { annotations: { 'snapshot.storage.kubernetes.io/volumesnapshot-being-deleted': 'yes' } };
    const going = { deletionTimestamp: '2026-01-01T00:00:00Z' };
    assert.equal(stepWith(content), 'mark-content');
    assert.equal(stepWith(content, going), 'mark-content');
    assert.equal(stepWith(kept), 'mark-content');
    assert.equal(stepWith(content, marked), 'delete-content');
    assert.equal(stepWith(content, { ...marked, ...going }), 'none');
    assert.equal(stepWith(kept, marked), 'release');
    assert.equal(planSnapshot(leaving, view()).type, 'release');
  });

  it('stays until the claims that are to be made from it have their volumes', () => {
    const dataSource = { apiGroup: 'snapshot.storage.k8s.io', kind: 'VolumeSnapshot', name: 's' };
    const beside = (spec: object) => stepWith(contentOf(snapshot()), {}, { claims: () => [claim('c', '1Gi', spec)] });
    assert.equal(beside({ dataSource }), 'in-use');
    assert.equal(beside({ dataSource, volumeName: 'v' }), 'mark-content');
    assert.equal(beside({ dataSource: { ...dataSource, name: 'other' } }), 'mark-content');
  });

  it('makes a content its own that others have made or left', () => {
    const made = contentOf(snapshot());
    const { volumeSnapshotClassName: _, ...spec } = made.spec;
    const annotations = { 'snapshot.storage.kubernetes.io/volumesnapshot-being-deleted': 'yes' };
    const left = stored({ ...made, metadata: { name: 'snapcontent-u', annotations }, spec });
    assert.deepEqual(planSnapshot(snapshot(), view({ content: () => left })), {
      type: 'claim-content',
      content: { ...made, metadata: { ...made.metadata, annotations: {} } },
    });
  });

  it('goes also with the finalizer that it has brought from another cluster', () => {
    const finalizers = ['snapshot.storage.kubernetes.io/volumesnapshot-as-source-protection'];
    assert.equal(planSnapshot({ ...leaving, metadata: { ...leaving.metadata, finalizers } }, view()).type, 'release');
  });

  it('is not taken anew when its content has gone', () => {
    const taken = { ...snapshot(), status: { readyToUse: true, boundVolumeSnapshotContentName: 'snapcontent-u' } };
    assert.deepEqual(planSnapshot(taken, view()), { type: 'fail', message: 'VolumeSnapshotContent is missing' });
  });

  it('tells the driver’s sidecar which Secret its class names', () => {
    const step = (name: string, namespace?: string) => {
      const parameters = {
        'csi.storage.k8s.io/snapshotter-secret-name': name,
        ...(namespace ? { 'csi.storage.k8s.io/snapshotter-secret-namespace': namespace } : {}),
      };
      const made = planSnapshot(snapshot(), view({ classes: () => [{ ...snapshotClass, parameters }] }));
      return made.type === 'create-content' ? made.content.metadata.annotations : (made as { message: string }).message;
    };
    assert.deepEqual(step('of-${volumesnapshot.name}', '${volumesnapshot.namespace}'), {
      'snapshot.storage.kubernetes.io/deletion-secret-name': 'of-s',
      'snapshot.storage.kubernetes.io/deletion-secret-namespace': 'ns',
    });
    assert.match(step('key') as string, /must both be given/);
    assert.match(step('key', '${volumesnapshot.name}') as string, /is not a valid namespace name/);
    assert.match(step('${other}', 'ns') as string, /is not a valid secret name/);
  });
});
