import assert from 'node:assert/strict';
import type { Stored } from '../../../../src/api/object.js';
import { drainLosses, hasUnseenLosses } from '../../../../src/api/skein/drains.js';
import type { Pod } from '../../../../src/api/types/core-v1.js';
import { planNodeDrain } from '../../../../src/features/reboots/drain.js';
import { cluster, MINUTE, node, NOW, peers, pod, replicas, volume, type State } from './states.js';

const created = (one: Stored<Pod>, ms: number): Stored<Pod> => ({
  ...one,
  metadata: { ...one.metadata, creationTimestamp: new Date(ms).toISOString() },
});
const old = (...args: Parameters<typeof pod>) => created(pod(...args), NOW - 10 * MINUTE);
const DB = old('db', 'a', 'StatefulSet/db', { claim: 'data' });
const BARE = old('bare', 'a', '');

/** Returns the pods to evict, the reason and the lines of a drain of node a that began a minute ago. */
function plan(state: State, isForced = false) {
  const wish = { isForced, sinceMs: NOW - MINUTE };
  const { evict, progress } = planNodeDrain(cluster({ ...replicas(1), ...state }), 'a', wish, { refusals: new Map() });
  return [evict.map(({ metadata }) => metadata.name).join(), progress.reason, ...progress.lines];
}

describe('the drain that a Node asks for', () => {
  it('leaves the pods of DaemonSets and static pods, also when it is forced', () => {
    const pods = [old('log', 'a', 'DaemonSet/log'), old('static', 'a', 'Node/a')];
    assert.deepEqual(plan({ pods }, true), ['', 'PodsGone']);
  });

  it('waits for every pod that is stopping, whoever deleted it', () => {
    const pods = [old('bare', 'a', '', { ending: true })];
    assert.deepEqual(plan({ pods }), ['', 'Draining', 'pod ns/bare to stop']);
  });

  it('waits until the node has cleaned up after a deleted pod, but not for a finalizer or a finished pod', () => {
    const ended = (metadata: object) => ({
      pods: [{ ...BARE, metadata: { ...BARE.metadata, ...metadata }, status: { phase: 'Failed' as const } }],
    });
    const deleted = (deletionGracePeriodSeconds: number) =>
      ended({ deletionTimestamp: 'soon', deletionGracePeriodSeconds });
    assert.deepEqual(plan(deleted(30)), ['', 'Draining', 'pod ns/bare to stop']);
    for (const state of [deleted(0), ended({})]) assert.deepEqual(plan(state), ['', 'PodsGone']);
  });

  it('says why each pod stays, and evicts it only when it is forced', () => {
    const tolerant = { ...DB, spec: { nodeName: 'a', containers: [], tolerations: [{ operator: 'Exists' as const }] } };
    for (const [state, why] of [
      [{ pods: [BARE] }, /^pod ns\/bare has no controller/],
      [{ pods: [DB], volumes: [volume('a')] }, /^pod ns\/db uses claim ns\/data, whose volume is only on a$/],
      [{ pods: [DB], nodes: [node('a'), node('b', { cordoned: true })] }, /^pod ns\/db can run on no other node/],
      [{ pods: [tolerant] }, /^pod ns\/db tolerates the cordon/],
    ] as const) {
      const [evicted, reason, ...lines] = plan(state);
      assert.deepEqual([evicted, reason], ['', 'PodsCannotMove']);
      assert.match(lines.join(), why);
      assert.equal(plan(state, true)[0], state.pods[0].metadata.name);
    }
  });

  it('forces no pod out that came after the user confirmed', () => {
    const [evicted, reason, line] = plan({ pods: [created(BARE, NOW - MINUTE + 1_000)] }, true);
    assert.deepEqual([evicted, reason], ['', 'PodsCannotMove']);
    assert.match(line ?? '', /came after the drain began/);
  });

  it('moves a pod only when its volume has a current copy, and waits for the final one', () => {
    const behind = plan({ pods: [DB], volumes: [volume('a', { copies: 'a,b', behind: 'b' })] });
    assert.match(behind.join('|'), /^\|Draining\|a current copy of claim ns\/data of pod ns\/db/);
    const volumes = [volume('a', { copies: 'a,b' })];
    assert.equal(plan({ pods: [DB], volumes })[0], 'db');
    assert.deepEqual(plan({ volumes }), ['', 'Draining', 'the final copy of claim ns/data']);
    assert.deepEqual(plan({ volumes: [volume('a', { copies: 'a,b', isHeld: false })] }), ['', 'PodsGone']);
  });

  it('says when the drained node holds the only current copy of data, or the majority', () => {
    const writerDown = [node('a'), node('b', { isReady: false }), node('c')];
    for (const state of [
      { volumes: [volume('a')] },
      { volumes: [volume('a', { copies: 'a,b', behind: 'b', isHeld: false })] },
      { volumes: [volume('b', { copies: 'a,b' })], nodes: writerDown },
      { volumes: [volume('a', { copies: 'a,b' })], pods: [old('log', 'a', 'DaemonSet/log', { claim: 'data' })] },
    ])
      assert.deepEqual(plan(state), ['', 'PodsGone', 'a holds the only current copy of claim ns/data']);
    assert.deepEqual(plan({ volumes: [volume('b', { copies: 'a,b' })] }), ['', 'PodsGone']);
    assert.deepEqual(plan({ peers: peers('a b') }), ['', 'PodsGone', 'the cluster has no majority while a is away']);
  });

  it('asks again only if a pod has come that would be lost', () => {
    assert.equal(hasUnseenLosses([DB], [DB, BARE], true), true);
    assert.equal(hasUnseenLosses([DB, BARE], [BARE], true), false);
    assert.equal(hasUnseenLosses([], [DB], false), false);
  });

  it('names what would be lost before it begins', () => {
    const scratch = (one: Pod) => ({ ...one, spec: { containers: [], volumes: [{ name: 'v', emptyDir: {} }] } });
    const pods = [BARE, DB, old('log', 'a', 'DaemonSet/log')].map(scratch);
    assert.deepEqual(drainLosses(pods, false), [
      'No controller would recreate these, so they stay: ns/bare.',
      'What these keep in emptyDir volumes is lost: ns/db.',
    ]);
    assert.match(drainLosses(pods, true).join(), /deleted for good: ns\/bare\..*is lost: ns\/bare, ns\/db\.$/);
  });
});
