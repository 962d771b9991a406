import assert from 'node:assert/strict';
import { ContainerdError } from '../../../../../src/node/runtime/containerd/client.js';
import { releaseTask } from '../../../../../src/node/runtime/containerd/tasks.js';

const closed = new ContainerdError(2, 'ERR_RUNTIME', 'failed to delete task: ttrpc: closed');
const gone = new ContainerdError(5, 'ERR_NOT_FOUND', 'no running task found');
const answering = (...errors: Error[]) => ({ call: () => Promise.reject(errors.shift() ?? closed) });

describe('letting go of a process in containerd', () => {
  it('is done when another did it at the same moment', async () => {
    await assert.doesNotReject(releaseTask(answering(closed, gone), 'c'));
  });

  it('fails when the process stays', async () => {
    await assert.rejects(releaseTask(answering(closed, closed), 'c'), closed);
  });
});
