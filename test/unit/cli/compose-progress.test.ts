import assert from 'node:assert/strict';
import type { Stored } from '../../../src/api/object.js';
import { formatMove, MOVE } from '../../../src/api/skein/rebalancing.js';
import type { Pod } from '../../../src/api/types/core-v1.js';
import { ProgressJudge } from '../../../src/compose/deploy/operation/progress.js';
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

  it('counts a container as up only after it has stayed, and outlived its last run', () => {
    const { deployment, pods } = workload('web', ['a']);
    const judge = new ProgressJudge({
      mayFinish: false,
      mustFinish: false,
      unhealthySeconds: 60,
      maxRestarts: 5,
      earlier: new Map(),
      shaky: new Set(),
    });
    const terminated = { exitCode: 3, startedAt: '2027-01-01T00:00:00Z', finishedAt: '2027-01-01T00:00:03Z' };
    const stageAt = (nowMs: number, restartCount: number) => {
      const lastState = restartCount > 0 ? { terminated } : {};
      const status = {
        name: 'web',
        image: 'web',
        imageID: '',
        ready: true,
        state: { running: {} },
        lastState,
        restartCount,
      };
      const running = pods.map((pod) => ({ ...pod, status: { ...pod.status, containerStatuses: [status] } }));
      return judge.judge(deployment, running, nowMs).stage;
    };
    assert.deepEqual(
      [stageAt(0, 0), stageAt(1_500, 0), stageAt(3_000, 1), stageAt(6_000, 1), stageAt(8_000, 1)],
      ['started', 'started', 'started', 'started', 'done'],
    );
  });
});
