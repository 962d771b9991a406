import assert from 'node:assert/strict';
import { BEHIND, COPIES } from '../../../../src/api/storage/claims.js';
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
