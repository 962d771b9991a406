import assert from 'node:assert/strict';
import { releaseOf, UNNAMED_RELEASE, witnessVersion } from '../../../src/api/features/version.js';
import { releaseProblems } from '../../../src/api/problems/fleet.js';
import type { World } from '../../../src/api/problems/problem.js';
import { createNodeLiveness } from '../../../src/cluster/liveness.js';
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

describe('a peer whose store reports trouble', () => {
  const takesPods = (storeTrouble: string, liveness = 'alive') => {
    const membership = { members: () => [{ name: 'a', liveness, attributes: { storeTrouble } }], onChange: () => {} };
    return !createNodeLiveness(membership as never, {} as never).hasDiskFault('a');
  };

  it('gets no new pods while it cannot write, without waiting for the probe of its disk', () => {
    assert.deepEqual(
      ['full', 'hung', 'slow', ''].map((trouble) => takesPods(trouble)),
      [false, false, true, true],
    );
    assert.equal(takesPods('full', 'dead'), true);
  });
});

describe('the release of a witness', () => {
  const nodes = [{ metadata: { name: 'h1' }, status: { nodeInfo: { kubeletVersion: 'v1.36.4+skein.0.5.0' } } }];
  const causes = (release = UNNAMED_RELEASE) =>
    releaseProblems({ list: () => nodes, witnesses: [{ name: 'w', release }] } as unknown as World).map(
      ({ cause }) => cause,
    );

  it('is a problem if it is not that of the nodes', () => {
    assert.deepEqual(causes(releaseOf(witnessVersion('0.5.0'))), []);
    assert.deepEqual(causes(releaseOf('witness')), ['It runs 0.5.0 on h1; unnumbered on the witness w.']);
  });
});
