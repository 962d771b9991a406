import assert from 'node:assert/strict';
import type { Stored } from '../../../../src/api/object.js';
import { formatMaintenance, MAINTENANCE } from '../../../../src/api/skein/maintenance.js';
import type { Pod } from '../../../../src/api/types/core-v1.js';
import { planDrain } from '../../../../src/features/reboots/drain.js';
import { readyPodsOn } from '../../../../src/features/reboots/recovery.js';
import { checkDrain } from '../../../../src/features/reboots/drain-check.js';
import { cluster, MINUTE, node, NOW, peers, pod, replicas, volume, type State } from './states.js';
import { stored } from '../../../support/stored.js';

const DB = pod('db', 'a', 'StatefulSet/db', { claim: 'data' });

function objections(state: State) {
  const { blockers, copies, downtime } = checkDrain(cluster(state), 'a');
  return [...blockers, ...copies, ...downtime.map((text) => `downtime: ${text}`)];
}

describe('whether a machine can be spared', () => {
  for (const [names, expected] of Object.entries({
    a: ['downtime: the cluster serves no API while a is away'],
    'a b': ['downtime: the cluster has no majority while a is away'],
    'a w': ['downtime: the cluster serves no API while a is away'],
    'a b w': [],
    'a b -w': ['peer w to return'],
    'a b -c': ['peer c to return'],
    'a b c -d': ['peer d to return'],
    'a b c d -e': [],
    'b -c': [],
  }))
    it(`follows the majority of the peers ${names}`, () =>
      assert.deepEqual(objections({ peers: peers(names) }), expected));

  it('waits for a node that is away on purpose, until its mark expires', () => {
    const annotations = { [MAINTENANCE]: formatMaintenance({ reason: 'upgrade', until: NOW + MINUTE }) };
    const nodes = [node('a'), node('b', { annotations })];
    assert.deepEqual(objections({ nodes }), ['the upgrade of node b to end']);
    assert.deepEqual(objections({ nodes, nowMs: NOW + MINUTE }), []);
  });

  it('does not wait for a mark that another machine, a worker, may have set itself', () => {
    const annotations = { [MAINTENANCE]: formatMaintenance({ reason: 'shutdown', until: NOW + MINUTE }) };
    const peer = node('b', { annotations });
    const worker = { ...peer, metadata: { ...peer.metadata, labels: { 'skein.dev/kubelet': 'worker' } } };
    assert.deepEqual(objections({ nodes: [node('a'), peer] }), ['the shutdown of node b to end']);
    assert.deepEqual(objections({ nodes: [node('a'), worker] }), []);
  });

  it('calls a volume without copies downtime only while it is in use', () => {
    assert.deepEqual(objections({ volumes: [volume('a')] }), []);
    assert.deepEqual(objections({ volumes: [volume('b')], pods: [DB] }), []);
    assert.deepEqual(objections({ volumes: [volume('a')], pods: [DB] }), [
      'downtime: claim ns/data is in use, and its volume is only on a',
    ]);
  });

  it('does not wait for the copy of a volume that was never mounted, but does not take it for empty', () => {
    const volumes = [{ ...volume('a', { copies: 'a' }), lease: undefined }];
    assert.deepEqual(objections({ volumes }), [
      'downtime: claim ns/data may have data only on a, and gets no copy until a pod mounts it',
    ]);
    assert.match(objections({ volumes, pods: [DB] }).join(), /^a current copy of claim/);
  });

  it('waits until another ready node has the data of a replicated volume', () => {
    const waits = (state: State) => checkDrain(cluster({ pods: [DB], ...state }), 'a').copies.length > 0;
    const written = [volume('a', { copies: 'a,b' })];
    assert.equal(waits({ volumes: written }), false);
    assert.equal(waits({ volumes: [volume('a', { copies: 'a' })] }), true);
    assert.equal(waits({ volumes: [volume('a', { copies: 'a,b', behind: 'b' })] }), true);
    assert.equal(waits({ volumes: written, nodes: [node('a'), node('b', { isReady: false }), node('c')] }), true);
    assert.equal(waits({ volumes: written, nodes: [node('a'), node('b', { cordoned: true }), node('c')] }), true);
    assert.equal(waits({ volumes: [volume('b', { copies: 'a,b' })] }), false);
    assert.equal(waits({ volumes: [volume('b', { copies: 'a,b', behind: 'b' })] }), true);
  });
});

describe('the drain before a reboot', () => {
  function drain(state: State, elapsedMs = 0, allowDowntime = false) {
    const whole = cluster(state);
    const plan = planDrain(whole, checkDrain(whole, 'a'), { node: 'a', elapsedMs, allowDowntime, refusals: new Map() });
    return { ...plan, evict: plan.evict.map(({ metadata }) => metadata.name) };
  }
  const web = (name: string, nodeName: string, options = {}) => pod(name, nodeName, 'ReplicaSet/web', options);
  const isDrained = (state: State) => drain(state).waitingFor.length === 0;

  const ofTenant = (one: Stored<Pod>): Stored<Pod> => ({ ...one, metadata: { ...one.metadata, namespace: 'tenant' } });

  it("does not take another namespace's pod for a replica, whatever owner that names", () => {
    assert.deepEqual(drain({ pods: [web('w1', 'a'), ofTenant(web('w2', 'b'))] }).evict, []);
  });

  it('goes on beside a namespace that cannot be checked, which counts as downtime', () => {
    const malformed = stored({ ...ofTenant(web('x', 'a')), spec: { nodeName: 'a', volumes: 1 } } as unknown as Pod);
    const pods = [malformed, web('w1', 'a'), web('w2', 'b')];
    assert.deepEqual(drain({ pods }).evict, ['w1']);
    assert.match(objections({ pods }).join(), /^downtime: the pods of namespace tenant cannot be checked/);
  });

  it('leaves the pods that nothing would replace elsewhere', () => {
    assert.ok(
      isDrained({ pods: [pod('bare', 'a', ''), pod('daemon', 'a', 'DaemonSet/d'), DB], volumes: [volume('a')] }),
    );
    assert.ok(isDrained({ pods: [web('w1', 'a')], nodes: [node('a'), node('b', { cordoned: true })] }));
  });

  const withSpec = (one: Stored<Pod>, spec: Partial<Pod['spec']>): Stored<Pod> => ({
    ...one,
    spec: { containers: [], ...one.spec, ...spec },
  });
  const labelled = (name: string) => stored({ ...node(name), metadata: { name, labels: { host: name } } });

  it('leaves a pod that fits on no other node, and calls that downtime', () => {
    const nodes = ['a', 'b', 'c'].map(labelled);
    const tainted = { ...node('b'), spec: { taints: [{ key: 'gpu', effect: 'NoSchedule' as const }] } };
    const hostPath = {
      metadata: { name: 'host', uid: 'host', resourceVersion: '1' },
      spec: { hostPath: { path: '/srv/db' }, claimRef: { namespace: 'ns', name: 'data' } },
    };
    const template = { spec: { nodeName: 'a' } };
    const on = (host: string) => [withSpec(DB, { nodeSelector: { host } })];
    for (const state of [
      { nodes, pods: on('a') },
      { nodes, pods: on('c'), volumes: [volume('a', { copies: 'a,b' })] },
      { nodes: [node('a'), tainted], pods: [DB] },
      { pods: [DB], volumes: [{ volume: hostPath, lease: undefined }] },
      { pods: [DB], controllerOf: () => ({ metadata: {}, spec: { replicas: 1, template } }) },
    ]) {
      assert.deepEqual(objections(state), ['downtime: pod ns/db can run on no other node than a']);
      assert.ok(isDrained(state));
    }
    const free = { nodes, pods: on('b'), volumes: [volume('a', { copies: 'a,b' })], ...replicas(1) };
    assert.deepEqual([objections(free), drain(free).evict], [[], ['db']]);
  });

  it('leaves a pod that tolerates the cordon, which is downtime unless a replica runs elsewhere', () => {
    const tolerant = withSpec(web('w1', 'a'), { tolerations: [{ operator: 'Exists' }] });
    const pods = [tolerant, web('w2', 'b')];
    assert.deepEqual([isDrained({ pods }), objections({ pods })], [true, []]);
    assert.match(objections({ pods: [tolerant] }).join(), /^downtime: pod ns\/w1 tolerates the cordon/);
  });

  it('does not evict a pod that has come back to the cordoned node', () => {
    const one = pod('pg', 'a', 'Cluster/pg');
    const pods = [{ ...one, metadata: { ...one.metadata, creationTimestamp: new Date(NOW).toISOString() } }];
    const state = { pods, controllerOf: () => undefined };
    assert.deepEqual([drain(state, 1_000).evict, drain(state, MINUTE).waitingFor], [['pg'], []]);
  });

  it("paces an operator's pods, and waits for their successors", () => {
    const pg = (name: string, nodeName: string, options = {}) => pod(name, nodeName, 'Cluster/pg', options);
    const state = (...others: Stored<Pod>[]) => ({
      pods: [pg('p2', 'a'), pg('p3', 'c'), ...others],
      controllerOf: () => undefined,
    });
    assert.deepEqual(drain(state(pg('p1', 'b'))).evict, ['p2']);
    assert.deepEqual(drain(state(pg('p1', 'a', { ending: true }))).evict, []);
    const starting = pg('p1', 'b', { isReady: false });
    const metadata = { ...starting.metadata, creationTimestamp: new Date(NOW).toISOString() };
    assert.deepEqual(drain(state({ ...starting, metadata })).waitingFor, [
      'the other pods of Cluster ns/pg to be ready',
      'pod ns/p1 to be ready',
    ]);
    const readyBefore = readyPodsOn(cluster(state(pg('p1', 'a'))), 'a');
    const gap = cluster(state());
    const options = { node: 'a', elapsedMs: 0, allowDowntime: false, refusals: new Map(), readyBefore };
    assert.deepEqual(planDrain(gap, checkDrain(gap, 'a'), options).evict, []);
  });

  it("gives a Job's pod its time also if it is not ready, or cannot move", () => {
    const pods = [pod('job', 'a', 'Job/j', { isReady: false })];
    assert.deepEqual([drain({ pods }, 4 * MINUTE).evict, drain({ pods }, 5 * MINUTE).evict], [[], ['job']]);
    const alone = { pods, nodes: [node('a')] };
    assert.deepEqual([isDrained(alone), drain(alone, 5 * MINUTE).waitingFor], [false, []]);
  });

  it('takes one ready pod of a workload at a time, while its other pods are ready', () => {
    assert.deepEqual(drain({ pods: [web('w1', 'a'), web('w2', 'a')] }).evict, ['w1']);
    const pods = [web('w1', 'a', { ending: true }), web('w2', 'a'), web('w3', 'b', { isReady: false })];
    assert.deepEqual(drain({ pods }).waitingFor, [
      'pod ns/w1 to stop',
      'the other pods of ReplicaSet ns/web to be ready',
    ]);
    assert.deepEqual(drain({ pods }, 9 * MINUTE).evict, []);
    assert.deepEqual(drain({ pods }, 2 * MINUTE, true).evict, ['w2']);
  });

  it('makes do with one other ready pod after 2 minutes, and does not wait for a pod that is not ready', () => {
    const state = { pods: [web('w1', 'a'), web('w2', 'b'), web('w3', 'a', { isReady: false })], ...replicas(3) };
    assert.deepEqual(drain(state).evict, ['w3']);
    assert.deepEqual(drain(state, 2 * MINUTE).evict, ['w1', 'w3']);
  });

  it('starts a second pod of a Deployment with one replica first, if its strategy allows that', () => {
    const only = (type: string, pods: Stored<Pod>[]) => {
      const replicaSet = { metadata: pod('rs', '', 'Deployment/web').metadata, spec: { replicas: 1 } };
      const deployment = { metadata: {}, spec: { replicas: 1, strategy: { type } } };
      return { pods, controllerOf: (object: object) => (object === replicaSet ? deployment : replicaSet) };
    };
    const counts = ({ duplicate, evict }: ReturnType<typeof drain>) => [duplicate.length, evict.length];
    const [old, starting] = [web('w1', 'a'), web('w2', 'b', { isReady: false })];
    assert.deepEqual(counts(drain(only('RollingUpdate', [old]))), [1, 0]);
    assert.deepEqual(counts(drain(only('RollingUpdate', [old, starting]), 9 * MINUTE)), [0, 0]);
    assert.deepEqual(counts(drain(only('RollingUpdate', [old, starting]), 2 * MINUTE, true)), [0, 1]);
    assert.deepEqual(counts(drain(only('RollingUpdate', [old, web('w2', 'b')]))), [0, 1]);
    assert.deepEqual(counts(drain(only('Recreate', [old]))), [0, 1]);
  });

  it("lets a Job's pod finish for 5 minutes", () => {
    const pods = [pod('job', 'a', 'Job/j')];
    assert.deepEqual([drain({ pods }, 4 * MINUTE).evict, drain({ pods }, 5 * MINUTE).evict], [[], ['job']]);
  });

  it('waits up to 3 minutes for new pods that can become ready', () => {
    const created = (one: Stored<Pod>, agoMs: number, conditions = one.status?.conditions ?? []): Stored<Pod> => ({
      ...one,
      metadata: { ...one.metadata, creationTimestamp: new Date(NOW - agoMs).toISOString() },
      status: { conditions },
    });
    const unschedulable = [{ type: 'PodScheduled', status: 'False' }];
    const starting = web('w1', 'b', { isReady: false });
    const pods = [created(starting, 0), created(web('old', 'b', { isReady: false }), 5 * MINUTE)];
    pods.push(
      created(web('w2', ''), 0, unschedulable),
      created({ ...DB, spec: { containers: [], volumes: DB.spec?.volumes ?? [] } }, 0, unschedulable),
    );
    assert.deepEqual(drain({ pods }, MINUTE).waitingFor, ['pod ns/w1 to be ready', 'pod ns/db to be ready']);
    assert.deepEqual(drain({ pods }, 3 * MINUTE).waitingFor, []);
  });

  it('waits for the final copy of a volume whose pod has left', () => {
    const volumes = [volume('a', { copies: 'a,b' })];
    assert.deepEqual(drain({ volumes, pods: [DB], ...replicas(1) }).evict, ['db']);
    assert.deepEqual(drain({ volumes }).waitingFor, ['the final copy of claim ns/data']);
    assert.ok(isDrained({ volumes: [volume('a', { copies: 'a,b', isHeld: false })] }));
    assert.ok(isDrained({ volumes, pods: [pod('bare', 'a', '', { claim: 'data' })] }));
  });
});
