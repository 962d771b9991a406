import assert from 'node:assert/strict';
import { diskProblems } from '../../../src/cluster/problems.js';
import type { Member } from '../../../src/p2p/membership-view.js';

describe("the problems of peers' disks", () => {
  const rulesOf = (liveness: Member['liveness'], storeTrouble: unknown) =>
    diskProblems([{ name: 'a', liveness, attributes: { storeTrouble } } as unknown as Member]).map(({ rule }) => rule);

  it('are what a live peer reports of its store', () => {
    assert.deepEqual(rulesOf('alive', 'slow'), ['NodeDiskSlow']);
    for (const trouble of ['hung', 'full']) assert.deepEqual(rulesOf('alive', trouble), ['NodeDiskUnusable']);
    for (const other of ['', undefined, 'constructor', {}]) assert.deepEqual(rulesOf('alive', other), []);
  });

  it('outlast a peer only if its disk made it exit', () => {
    assert.deepEqual(rulesOf('dead', 'failed'), ['NodeDiskUnusable']);
    for (const trouble of ['slow', 'hung', 'full']) assert.deepEqual(rulesOf('dead', trouble), []);
  });
});
