import assert from 'node:assert/strict';
import type { CopyState } from '../../../../src/api/storage/current-copies.js';
import { planForFormerHolder, type Situation } from '../../../../src/volumes/replicated/repair-plan.js';

describe('pods on a node that no longer holds their volume', () => {
  const plan = (change: Partial<Situation> = {}) =>
    planForFormerHolder({
      node: 'b',
      volume: { metadata: { name: 'data' }, status: { phase: 'Bound' } },
      state: { writer: 'a' } as CopyState,
      newest: { term: 1, count: 1 },
      canPodsMove: () => true,
      ...change,
    });

  it('are evicted after a while', () => assert.deepEqual(plan(), { type: 'evict', afterMs: 30_000 }));

  it('stay if the node has the Lease or never had a copy, or if they could run nowhere else', () => {
    assert.equal(plan({ node: 'a' }), undefined);
    assert.equal(plan({ newest: undefined }), undefined);
    assert.equal(plan({ canPodsMove: () => false }), undefined);
  });

  it('stay if the volume is that of an earlier claim of the same name', () => {
    assert.equal(plan({ volume: { metadata: { name: 'data' }, status: { phase: 'Failed' } } }), undefined);
  });
});
