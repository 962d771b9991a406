import assert from 'node:assert/strict';
import type { Node } from '../../../../src/api/types/core-v1.js';
import { workerRefusal } from '../../../../src/features/workers/peer/join.js';
import { clusterWithWorkers } from './setup.js';

const running = (release: string) => ({ status: { nodeInfo: { kubeletVersion: `v1.36.4+skein.${release}` } } }) as Node;

describe("a worker's release", () => {
  it('may be the previous one until the level rises', () => {
    assert.equal(workerRefusal(undefined, 1, running('0.5.0')), undefined);
    assert.match(workerRefusal(undefined, 2, running('0.5.0')) ?? '', /the cluster is at level 2: upgrade it/);
  });

  it('may not be an older one, but what its Node says does not count once it is upgraded', () => {
    assert.match(workerRefusal(undefined, 1, running('0.4.0')) ?? '', /before 0\.5\.0: .*`skein install`/);
    assert.equal(workerRefusal([1, 2], 1, running('0.4.0')), undefined);
  });

  it('is checked at a join', async () => {
    const { status, message } = await (await clusterWithWorkers()).join('old', { fields: { formats: undefined } });
    assert.equal(status, 400);
    assert.match(message, /the worker is refused: .*upgrade it/);
  });
});
