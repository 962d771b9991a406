import assert from 'node:assert/strict';
import type { Stored } from '../../../src/api/object.js';
import { formatMove, MOVE } from '../../../src/api/skein/rebalancing.js';
import type { Pod } from '../../../src/api/types/core-v1.js';
import { ProgressJudge } from '../../../src/compose/deploy/progress.js';
import { annotated, NOW, workload } from '../features/rebalancing/objects.js';
import { stored } from '../../support/stored.js';

describe('the progress of a Compose service', () => {
  it('is not held up or failed by the extra pod of a rebalancing move', () => {
    const { deployment, pods } = workload('web', ['a', 'a']);
    const rejected = stored<Pod>({
      metadata: { namespace: 'default', name: 'new', uid: 'new' },
      status: { phase: 'Failed' },
    });
    const mark = formatMove({ phase: 'starting', replaces: 'web-0', until: NOW });
    const expected = { mayFinish: false, mustFinish: false, unhealthySeconds: 60, maxRestarts: 3, earlier: new Map() };
    const stageWith = (pod: Stored<Pod>) => new ProgressJudge(expected).judge(deployment, [...pods, pod], 0).stage;
    assert.equal(stageWith(rejected), 'failed');
    assert.equal(stageWith(annotated(rejected, { [MOVE]: mark })), 'done');
  });
});
