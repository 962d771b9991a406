import assert from 'node:assert/strict';
import type { Node } from '../../../src/api/types/core-v1.js';
import { CA_ANNOTATION, isReadyWorker, WORKER_ID } from '../../../src/api/workers/nodes.js';

describe("a worker's Node", () => {
  const node = (status: string, annotations = {}): Node => ({
    metadata: { name: 'one', annotations: { [WORKER_ID]: 'w1', ...annotations } },
    status: { conditions: [{ type: 'Ready', status }] },
  });

  it('counts as ready only once the worker itself has reported', () => {
    assert.equal(isReadyWorker(node('True')), false);
    assert.equal(isReadyWorker(node('True', { [CA_ANNOTATION]: 'hash' })), true);
    assert.equal(isReadyWorker(node('Unknown', { [CA_ANNOTATION]: 'hash' })), false);
  });
});
