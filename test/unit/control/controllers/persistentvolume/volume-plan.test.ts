import assert from 'node:assert/strict';
import type { PersistentVolume } from '../../../../../src/api/types/core-v1.js';
import { planVolume } from '../../../../../src/control/controllers/persistentvolume/volume-plan.js';
import { claim, refersTo, volume } from '../../../api/storage/objects.js';

const MADE = { annotations: { 'pv.kubernetes.io/provisioned-by': 'volumes.skein.dev' } };
const GIVEN_UP = { annotations: { ...MADE.annotations, 'volumes.skein.dev/claim-deleted': 'uid-c' } };
const BY_HAND = { annotations: { 'volumes.skein.dev/claim-deleted': 'uid-c' } };
const at = (phase: 'Available' | 'Bound' | 'Released', one: PersistentVolume): PersistentVolume => ({
  ...one,
  status: { phase },
});
const deleted = { ...refersTo('c'), persistentVolumeReclaimPolicy: 'Delete' as const };

describe('what is done about a volume', () => {
  it('is available while nobody has it, also when it is kept for a claim to come', () => {
    assert.deepEqual(planVolume(volume('v'), undefined), { type: 'none' });
    assert.deepEqual(planVolume({ ...volume('v'), status: {} }, undefined), { type: 'phase', phase: 'Available' });
    assert.deepEqual(planVolume(volume('v', '1Gi', refersTo('c', '')), undefined), { type: 'none' });
    assert.deepEqual(planVolume(volume('v', '1Gi', refersTo('c', '')), claim('c')), { type: 'ask-claim' });
  });

  it('is bound as soon as its claim names it, and the claim’s affair until then', () => {
    const mine = volume('v', '1Gi', refersTo('c'));
    assert.deepEqual(planVolume(mine, claim('c', '1Gi', { volumeName: 'v' })), { type: 'phase', phase: 'Bound' });
    assert.deepEqual(planVolume(mine, claim('c')), { type: 'ask-claim' });
  });

  const another = { ...claim('c'), metadata: { ...claim('c').metadata, uid: 'new' } };
  const elsewhere = claim('c', '1Gi', { volumeName: 'other' });
  const outcome = (...args: Parameters<typeof planVolume>) => {
    const step = planVolume(...args);
    return step.type === 'phase' ? `${step.phase} ${step.reason}` : step.type;
  };

  it('is released when its claim was deleted, also if another of the same name has come', () => {
    const kept = at('Bound', volume('v', '1Gi', refersTo('c'), GIVEN_UP));
    for (const now of [undefined, another]) {
      assert.deepEqual(planVolume(kept, now), { type: 'phase', phase: 'Released' });
      assert.deepEqual(planVolume(at('Bound', volume('v', '1Gi', deleted, GIVEN_UP)), now), { type: 'release' });
    }
    assert.deepEqual(planVolume(at('Released', kept), undefined), { type: 'none' });
  });

  it('is retained when its claim is gone, replaced or has another volume, and no deletion is on record', () => {
    const earlier = { annotations: { ...MADE.annotations, 'volumes.skein.dev/claim-deleted': 'an-earlier-claim' } };
    for (const now of [undefined, another, elsewhere]) {
      // Provisioners erase what is Released, which an earlier version may have made it.
      for (const phase of ['Available', 'Bound', 'Released'] as const)
        for (const metadata of [MADE, earlier])
          assert.equal(outcome(at(phase, volume('v', '1Gi', deleted, metadata)), now), 'Failed VolumeRetained');
      assert.equal(outcome(at('Bound', volume('v', '1Gi', refersTo('c'))), now), 'Released VolumeRetained');
    }
  });

  it('is let go of when its claim has another, if it was never bound', () => {
    assert.deepEqual(planVolume(volume('v', '1Gi', refersTo('c')), elsewhere), { type: 'unbind' });
  });

  it('records a deletion that the controller saw, and takes back one that a merge undid', () => {
    const mine = at('Bound', volume('v', '1Gi', deleted, MADE));
    assert.equal(outcome(mine, undefined, { sawDeletion: true }), 'mark');
    const marked = at('Bound', volume('v', '1Gi', deleted, GIVEN_UP));
    assert.equal(outcome(marked, claim('c', '1Gi', { volumeName: 'v' })), 'unmark');
  });

  it('can still be reclaimed by a change of its policy if an earlier version released and kept it', () => {
    assert.equal(outcome(at('Released', volume('v', '1Gi', refersTo('c'), MADE)), undefined), 'mark');
  });

  it('leaves the deletion to whoever made it, and says when nobody can', () => {
    assert.deepEqual(planVolume(at('Released', volume('v', '1Gi', deleted, GIVEN_UP)), undefined), { type: 'none' });
    const step = planVolume(at('Released', volume('v', '1Gi', deleted, BY_HAND)), undefined);
    assert.equal(step.type === 'phase' && step.reason, 'VolumeFailedDelete');
    const recycled = { ...deleted, persistentVolumeReclaimPolicy: 'Recycle' as const };
    const scrubbed = planVolume(at('Released', volume('v', '1Gi', recycled, BY_HAND)), undefined);
    assert.equal(scrubbed.type === 'phase' && scrubbed.reason, 'VolumeFailedRecycle');
  });

  it('forgets one whose machines were all taken out of the cluster', () => {
    const made = volume('v', '1Gi', deleted, { ...GIVEN_UP, finalizers: ['volumes.skein.dev/data'] });
    assert.deepEqual(planVolume(at('Released', made), undefined, { isOrphaned: true }), { type: 'forget' });
    const kept = { ...made, spec: { ...made.spec, persistentVolumeReclaimPolicy: 'Retain' as const } };
    assert.deepEqual(planVolume(at('Released', kept), undefined, { isOrphaned: true }), { type: 'none' });
    const going = { ...kept, metadata: { ...kept.metadata, deletionTimestamp: '2026-01-01T00:00:00Z' } };
    assert.deepEqual(planVolume(at('Released', going), undefined, { isOrphaned: true }), { type: 'forget' });
  });
});
