import assert from 'node:assert/strict';
import { autoscalerToV1 } from '../../../../src/api/conversion/autoscaling.js';

describe('an autoscaler in version 1', () => {
  it('shows a status whose metrics have no values', () => {
    const metric = {
      type: 'Resource',
      resource: { name: 'cpu' },
      containerResource: {},
      pods: {},
      object: {},
      external: {},
    };
    const { status } = autoscalerToV1({ metadata: {}, status: { desiredReplicas: 2, currentMetrics: [metric] } });
    assert.deepEqual(status, { desiredReplicas: 2 });
  });
});
