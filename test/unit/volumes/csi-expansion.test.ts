import assert from 'node:assert/strict';
import { statusWhenExpanded } from '../../../src/volumes/csi/expansion.js';
import { claim, volume } from '../api/storage/objects.js';

const pending = [{ type: 'FileSystemResizePending', status: 'True' }];
const told = (
  granted: string,
  allocated: string,
  turn: 'NodeResizePending' | 'ControllerResizeInProgress',
  conditions = pending,
) => ({
  ...claim('data', allocated),
  status: {
    capacity: { storage: granted },
    allocatedResources: { storage: allocated },
    allocatedResourceStatuses: { storage: turn },
    conditions,
  },
});
const done = { capacity: { storage: '2Gi' }, allocatedResources: { storage: '2Gi' }, conditions: [] };

describe('the expansion of a CSI volume on its node', () => {
  it('leaves nothing that keeps the resizer from the next one', () => {
    assert.deepEqual(statusWhenExpanded(told('1Gi', '2Gi', 'NodeResizePending'), volume('v', '2Gi')), done);
  });

  it('ends one whose claim has the size and still waits for the node', () => {
    assert.deepEqual(statusWhenExpanded(told('2Gi', '2Gi', 'NodeResizePending', []), volume('v', '2Gi')), done);
  });

  it('waits for the controller, and for the volume to show its new size', () => {
    const growing = told('1Gi', '2Gi', 'ControllerResizeInProgress', []);
    assert.equal(statusWhenExpanded(growing, volume('v', '2Gi')), undefined);
    assert.equal(statusWhenExpanded(told('1Gi', '3Gi', 'NodeResizePending'), volume('v', '2Gi')), undefined);
  });
});
