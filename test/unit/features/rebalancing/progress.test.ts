/** The rebalancer's steps together with the ReplicaSet's plan, with anything else happening in between. */
import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import type { Stored } from '../../../../src/api/object.js';
import { isReady } from '../../../../src/api/readiness.js';
import { formatMove, MOVE, moveOf, type MoveMark } from '../../../../src/api/skein/rebalancing.js';
import type { ReplicaSet } from '../../../../src/api/types/apps-v1.js';
import type { Pod } from '../../../../src/api/types/core-v1.js';
import { moveAmong } from '../../../../src/control/controllers/replicaset/move.js';
import { planPods } from '../../../../src/control/controllers/replicaset/plan.js';
import { firstMark, nextStep, type Progress } from '../../../../src/features/rebalancing/progress.js';
import { annotated, NOW, readySince, workload } from './objects.js';
import { stored } from '../../../support/stored.js';

const WEB = workload('web', 'aaabbb'.split(''));
const OLD = WEB.pods[0] as Stored<Pod>;
const MARK = firstMark(OLD, WEB.replicaSet, NOW);
const marked = (pod: Stored<Pod>, mark: MoveMark) => annotated(pod, { [MOVE]: formatMove(mark) });
const NEW = marked(
  stored<Pod>({ metadata: { namespace: 'default', name: 'new', uid: 'new' }, spec: { containers: [], nodeName: 'c' } }),
  MARK,
);
const running = (pod: Stored<Pod>, sinceMs: number): Stored<Pod> => ({
  ...pod,
  status: { phase: 'Running', conditions: readySince(sinceMs) },
});

const step = (pod: Stored<Pod>, afterMs: number, more: Partial<Progress> = {}) =>
  nextStep({
    pod,
    mark: MARK,
    workload: { ...WEB, pods: [...WEB.pods, pod] },
    interruption: undefined,
    nowMs: NOW + afterMs,
    ...more,
  });

/** `knowsMoves` is false for the controller of an earlier release. */
function removed(pods: readonly Stored<Pod>[], replicas: number, nowMs: number, knowsMoves = true) {
  const replicaSet = { ...WEB.replicaSet, spec: { ...WEB.replicaSet.spec, replicas } } as ReplicaSet;
  const move = knowsMoves ? moveAmong(pods, replicas, nowMs) : undefined;
  return planPods({ replicaSet, pods, related: () => pods, burst: 500, nowMs, move }).remove;
}

describe('a move', function () {
  this.timeout(120_000);

  it('finishes once the new pod has been ready for ten seconds', () => {
    assert.deepEqual(step(NEW, 60_000), { type: 'wait' });
    assert.deepEqual(step(running(NEW, NOW), 9_000), { type: 'wait' });
    assert.deepEqual(step(running(NEW, NOW), 10_000), { type: 'finish', old: OLD });
  });

  it('is abandoned after a crash, a timeout or an interruption, and is retried soon only after the last', () => {
    const crashed = { ...NEW, status: { containerStatuses: [{ restartCount: 1 }] } } as Stored<Pod>;
    assert.deepEqual(step(crashed, 0), { type: 'abandon', reason: 'a container of the new pod has crashed' });
    assert.deepEqual(step(NEW, 310_000), { type: 'abandon', reason: 'the new pod was not ready in time' });
    assert.deepEqual(step(running(NEW, NOW), 10_000, { interruption: 'why' }), {
      type: 'abandon',
      reason: 'why',
      retry: OLD,
    });
    assert.deepEqual(step({ ...NEW, status: { phase: 'Failed', reason: 'OutOfcpu' } }, 0), {
      type: 'delete',
      reason: 'it ended: OutOfcpu',
    });
  });

  it('leaves the new pod to a ReplicaSet that needs it', () => {
    assert.deepEqual(step(NEW, 0, { workload: { ...WEB, pods: [...WEB.pods.slice(1), NEW] } }), { type: 'release' });
    assert.deepEqual(step(NEW, 0, { workload: { ...WEB, pods: [...WEB.pods.slice(0, 5), NEW] } }), {
      type: 'release',
      retry: OLD,
    });
  });

  it('makes the ReplicaSet keep both pods, or delete the one that its phase names', () => {
    const names = (mark: Partial<MoveMark>, replicas = 6) =>
      removed([...WEB.pods, marked(running(NEW, NOW), { ...MARK, ...mark })], replicas, NOW).map(
        ({ metadata }) => metadata.name,
      );
    assert.deepEqual(names({}), []);
    for (const { metadata } of WEB.pods)
      assert.deepEqual(names({ phase: 'ready', replaces: metadata.uid ?? '' }), [metadata.name]);
    assert.deepEqual(names({ phase: 'abandoned' }), ['new']);
    assert.equal(names({}, 5)[0], 'new');
    for (const mark of [{ until: NOW }, { until: NOW + 3_600_000 }, { replaces: 'new' }, { replaces: 'unknown' }])
      assert.equal(names(mark).length, 1);
  });

  it('ignores a malformed mark', () => {
    for (const text of [
      '',
      'starting',
      'starting for x until soon',
      `moving for x until ${new Date(NOW).toISOString()}`,
    ])
      assert.equal(moveOf(annotated(NEW, { [MOVE]: text })), undefined);
  });

  it('never costs a ready replica and leaves no extra pod, whatever happens between its steps', async () => {
    const happening = fc.oneof(
      fc.record({ type: fc.constantFrom('rebalancer', 'controller', 'older controller', 'ready', 'interruption') }),
      fc.record({ type: fc.constantFrom('unready', 'deleted', 'scaled', 'time'), n: fc.nat(7) }),
    );
    await fc.assert(
      fc.property(fc.array(happening, { maxLength: 20 }), (history) => {
        let [pods, replicas, nowMs] = [[...WEB.pods, NEW], 6, NOW];
        const change = (uid: string | undefined, how: (pod: Stored<Pod>) => Stored<Pod>) =>
          (pods = pods.map((pod) => (pod.metadata.uid === uid ? how(pod) : pod)));
        const reconcile = (knowsMoves: boolean) => {
          const floor = Math.min(replicas, pods.filter(isReady).length);
          const gone = removed(pods, replicas, nowMs, knowsMoves);
          pods = pods.filter((pod) => !gone.includes(pod));
          assert(pods.filter(isReady).length >= floor);
        };
        for (const event of history) {
          const n = 'n' in event ? event.n : 0;
          if (event.type === 'scaled') replicas = n;
          else if (event.type === 'time') nowMs += n * n * 5_000;
          else if (event.type === 'deleted') pods = pods.toSpliced(n, 1);
          else if (event.type === 'unready')
            change(pods[n]?.metadata.uid, (pod) => ({ ...pod, status: { phase: 'Running' } }));
          else if (event.type === 'ready') change('new', (pod) => running(pod, nowMs - 10_000));
          else if (event.type.endsWith('controller')) reconcile(event.type === 'controller');
          else {
            // The rebalancer's view of the workload is outdated, so that it notices none of the above.
            const pod = pods.find((one) => moveOf(one)?.phase === 'starting');
            const type =
              pod && step(pod, nowMs - NOW, { interruption: event.type === 'interruption' ? 'why' : undefined }).type;
            if (type === 'finish' || type === 'abandon')
              change('new', (one) => marked(one, { ...MARK, phase: type === 'finish' ? 'ready' : 'abandoned' }));
          }
        }
        nowMs = Math.max(nowMs, MARK.until);
        reconcile(true);
        assert(pods.length <= replicas);
      }),
      { numRuns: 1_000 },
    );
  });
});
