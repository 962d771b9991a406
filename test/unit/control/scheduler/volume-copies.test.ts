import assert from 'node:assert/strict';
import { BEHIND, COPIES } from '../../../../src/api/storage/claims.js';
import { HOLDERS } from '../../../../src/api/storage/holder-reports.js';
import { reachOf } from '../../../../src/control/scheduler/volumes/pod-claims.js';

describe('a pod whose volume has copies', () => {
  const volume = { metadata: { annotations: { [COPIES]: 'a,b,c', [BEHIND]: 'b' } } };
  const places = (...alive: string[]) =>
    alive.filter((name) => reachOf([volume], (node) => alive.includes(node))?.({ name, labels: {} }));

  it('goes to one that is behind only when no other lives', () => {
    assert.deepEqual(places('a', 'b', 'c', 'd'), ['a', 'c']);
    assert.deepEqual(places('b', 'c', 'd'), ['c']);
    assert.deepEqual(places('b', 'd'), ['b']);
  });
});

describe('a pod with two volumes that have copies', () => {
  const volume = (notes: Record<string, string>) => ({ metadata: { annotations: { [COPIES]: 'a,b', ...notes } } });
  const damagedOnA = volume({ [HOLDERS]: 'a/Damaged/' });
  const places = (...volumes: ReturnType<typeof volume>[]) =>
    ['a', 'b', 'c'].filter((name) => reachOf(volumes, () => true)?.({ name, labels: {} }));

  it('avoids a damaged copy while another node has both volumes', () => {
    assert.deepEqual(places(damagedOnA, volume({})), ['b']);
  });

  it('takes a damaged copy when the node with the sound one lacks the other volume', () => {
    assert.deepEqual(places(damagedOnA, volume({ [BEHIND]: 'b' })), ['a']);
    assert.deepEqual(places(damagedOnA, volume({ [HOLDERS]: 'b/Missing/' })), ['a']);
  });

  it('waits when each node is behind with one of them', () => {
    assert.deepEqual(places(volume({ [BEHIND]: 'a' }), volume({ [BEHIND]: 'b' })), []);
  });
});
