import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import type { Stored } from '../../../../src/api/object.js';
import { formatMaintenance, MAINTENANCE } from '../../../../src/api/skein/maintenance.js';
import { formatMove, MOVE, MOVE_ATTEMPTED, REBALANCE } from '../../../../src/api/skein/rebalancing.js';
import type { DeploymentSpec } from '../../../../src/api/types/apps-v1.js';
import type { Node, Pod, PodSpec } from '../../../../src/api/types/core-v1.js';
import { rfc3339 } from '../../../../src/base/clock.js';
import { pauseOf, SETTLE_MS, SettledNodes } from '../../../../src/features/rebalancing/nodes.js';
import { assess, type Move } from '../../../../src/features/rebalancing/plan.js';
import { Spread, Topology } from '../../../../src/features/rebalancing/spread.js';
import type { Workload } from '../../../../src/features/rebalancing/workloads.js';
import { annotated, firstMove, NOW, readyNode, readySince, topologyOf, workload } from './objects.js';

const ZONE = 'topology.kubernetes.io/zone';
const HOST = 'kubernetes.io/hostname';
const NODES = ['a', 'b', 'c'].map((name) => readyNode(name));
const CROWDED = 'aaabbb'.split('');
const web = { matchLabels: { app: 'web' } };
const requesting = (cpu: string) => ({ containers: [{ name: 'c', resources: { requests: { cpu } } }] });

const after = (workloads: readonly Workload[], { pod, to }: Move) =>
  workloads.map((one) => ({
    ...one,
    pods: one.pods.map((each) =>
      each === pod ? ({ ...pod, spec: { ...pod.spec, nodeName: to } } as Stored<Pod>) : each,
    ),
  }));

/** Returns where the first workload's pods end. */
function outcome(nodes: readonly Stored<Node>[], ...given: Workload[]): string {
  let workloads = given;
  for (let move; (move = firstMove(nodes, workloads));) workloads = after(workloads, move);
  return (workloads[0] as Workload).pods
    .map(({ spec }) => spec?.nodeName ?? '')
    .toSorted()
    .join('');
}

describe('the plan of rebalancing', function () {
  this.timeout(120_000);

  it('spreads over nodes and over zones, but never at the cost of the other', () => {
    const zoned = (zones: string) =>
      zones.split('').map((zone, i) => readyNode('abcd'[i] as string, {}, { labels: { [ZONE]: zone } }));
    assert.equal(outcome(NODES, workload('web', CROWDED)), 'aabbcc');
    assert.equal(outcome(NODES, workload('web', 'aabc'.split(''))), 'aabc');
    assert.match(outcome(zoned('xxy'), workload('web', 'ab'.split(''))), /^[ab]c$/);
    assert.equal(outcome(zoned('xyx'), workload('web', CROWDED)), 'aabbbc');
    assert.equal(outcome(zoned('xxxy'), workload('web', 'abcd'.split(''))), 'abcd');
  });

  it("follows the scheduler's filters and scores", () => {
    const [a, b] = NODES as [Stored<Node>, Stored<Node>];
    const crowded = workload('web', CROWDED);
    for (const effect of ['NoSchedule', 'PreferNoSchedule'] as const)
      assert.equal(outcome([a, b, readyNode('c', {}, { taints: [{ key: 'k', effect }] })], crowded), 'aaabbb');
    assert.equal(outcome([a, b, readyNode('c', {}, { labels: { 'kubernetes.io/os': 'windows' } })], crowded), 'aaabbb');
    assert.equal(outcome([a, b, readyNode('c', { pods: '1' })], crowded).replace(/[ab]/g, ''), 'c');
    const preference = { matchExpressions: [{ key: HOST, operator: 'NotIn' as const, values: ['c'] }] };
    const nodeAffinity = { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 1, preference }] };
    assert.equal(outcome(NODES, workload('web', CROWDED, { affinity: { nodeAffinity } })), 'aaabbb');
    const podAntiAffinity = {
      requiredDuringSchedulingIgnoredDuringExecution: [{ topologyKey: HOST, labelSelector: web }],
    };
    assert.equal(outcome(NODES, crowded, workload('shy', ['c'], { affinity: { podAntiAffinity } })), 'aaabbb');
    const topologySpreadConstraints = [
      { topologyKey: HOST, maxSkew: 1, whenUnsatisfiable: 'DoNotSchedule' as const, labelSelector: web },
    ];
    assert.equal(outcome(NODES, workload('web', CROWDED, { topologySpreadConstraints })), 'aabbcc');
  });

  it('moves the pod that is cheapest to delete', () => {
    const one = workload('web', 'aaa'.split(''));
    const pods = one.pods.map((pod, i) =>
      annotated(pod, { 'controller.kubernetes.io/pod-deletion-cost': i === 1 ? '-1' : '5' }),
    );
    assert.equal(firstMove(NODES, [{ ...one, pods }])?.pod.metadata.name, 'web-1');
  });

  const plain = workload('web', CROWDED);
  const withPodSpec = (spec: Partial<PodSpec>) => workload('web', CROWDED, spec);
  const withVolume = (source: object) => withPodSpec({ volumes: [{ name: 'v', ...source }] });
  const withSpec = (spec: Partial<DeploymentSpec>) => ({
    ...plain,
    deployment: { ...plain.deployment, spec: { ...plain.deployment.spec, ...spec } as DeploymentSpec },
  });
  const withPods = (change: (pod: Stored<Pod>, i: number) => Stored<Pod>) => ({
    ...plain,
    pods: plain.pods.map(change),
  });
  const moved = { [MOVE]: formatMove({ phase: 'ready', replaces: 'x', until: 0 }) };
  const STAYING: readonly (readonly [string, RegExp, Workload])[] = [
    ['a claim', /volume v/, withVolume({ persistentVolumeClaim: { claimName: 'x' } })],
    ['an ephemeral claim', /volume v/, withVolume({ ephemeral: {} })],
    ['a host path', /volume v/, withVolume({ hostPath: { path: '/x' } })],
    ['an emptyDir', /volume v/, withVolume({ emptyDir: {} })],
    ['an NFS share', /volume v/, withVolume({ nfs: { server: 's', path: '/' } })],
    [
      'a host port',
      /host ports/,
      withPodSpec({ containers: [{ name: 'c', ports: [{ containerPort: 1, hostPort: 1 }] }] }),
    ],
    ["the host's network", /host ports/, withPodSpec({ hostNetwork: true })],
    ['a resource claim', /devices/, withPodSpec({ resourceClaims: [{ name: 'gpu' }] })],
    [
      'a GPU',
      /devices/,
      withPodSpec({ containers: [{ name: 'c', resources: { limits: { 'example.com/gpu': '1' } } }] }),
    ],
    ['another scheduler', /another scheduler/, withPodSpec({ schedulerName: 'other' })],
    ['a node name', /names a node/, withPodSpec({ nodeName: 'a' })],
    ['Recreate', /Recreate/, withSpec({ strategy: { type: 'Recreate' } })],
    ['no surge', /maxSurge/, withSpec({ strategy: { rollingUpdate: { maxSurge: '0%' } } })],
    ['a paused rollout', /paused/, withSpec({ paused: true })],
    ['a long minReadySeconds', /minReadySeconds/, withSpec({ minReadySeconds: 301 })],
    ['a change of scale', /scaling/, withSpec({ replicas: 7 })],
    [
      'a rollout',
      /rolling out/,
      { ...plain, deployment: { ...plain.deployment, status: { ...plain.deployment.status, updatedReplicas: 0 } } },
    ],
    ['a terminating pod', /stopping/, { ...plain, hasTerminating: true }],
    ['a pod that is not ready', /starting/, withPods((pod, i) => (i === 5 ? { ...pod, status: {} } : pod))],
    ['young pods', /five minutes/, withPods((pod) => ({ ...pod, status: { conditions: readySince(NOW - 299_000) } }))],
    ['an exempt Deployment', /exempt/, { ...plain, deployment: annotated(plain.deployment, { [REBALANCE]: 'false' }) }],
    ['an exempt Namespace', /exempt/, { ...plain, namespace: { metadata: { annotations: { [REBALANCE]: 'false' } } } }],
    ['exempt pods', /exempt/, withPods((pod) => annotated(pod, { [REBALANCE]: 'false' }))],
    [
      'a recent failure',
      /failed/,
      withPods((pod, i) => (i === 5 ? annotated(pod, { [MOVE_ATTEMPTED]: rfc3339(NOW - 3_599_000) }) : pod)),
    ],
    [
      'recent moves',
      /were moved/,
      withPods((pod) => ({
        ...pod,
        metadata: { ...pod.metadata, annotations: moved, creationTimestamp: rfc3339(NOW - 3_599_000) },
      })),
    ],
  ];
  for (const [what, reason, one] of STAYING) {
    it(`leaves a workload with ${what} alone, and says why`, () => {
      assert.equal(firstMove(NODES, [one]), undefined);
      assert.match(assess(one, topologyOf(NODES), NOW)?.obstacle ?? '', reason);
    });
  }

  it('moves pods whose volumes hold no data of their own', () => {
    for (const source of [{ configMap: {} }, { secret: {} }, { projected: {} }, { emptyDir: { medium: 'Memory' } }])
      assert.equal(outcome(NODES, withVolume(source)), 'aabbcc');
  });

  const clusters = fc
    .record({
      nodes: fc.array(
        fc.record({
          zone: fc.constantFrom('', 'x', 'y', 'z'),
          cpu: fc.integer({ min: 1, max: 8 }),
          isTarget: fc.nat(5).map((n) => n > 0),
        }),
        { minLength: 1, maxLength: 7 },
      ),
      workloads: fc.array(
        fc.record({
          on: fc.array(fc.nat(6), { minLength: 2, maxLength: 12 }),
          crowding: fc.integer({ min: 1, max: 7 }),
          cpu: fc.constantFrom('0', '100m', '700m'),
        }),
        { minLength: 1, maxLength: 4 },
      ),
    })
    .map((drawn) => {
      const nodes = drawn.nodes.map(({ zone, cpu }, i) =>
        readyNode(`n${i}`, { cpu: String(cpu) }, { labels: zone ? { [ZONE]: zone } : {} }),
      );
      const targets = new Set(drawn.nodes.flatMap(({ isTarget }, i) => (isTarget ? [`n${i}`] : [])));
      const workloads = drawn.workloads.map(({ on, crowding, cpu }, i) =>
        workload(
          `w${i}`,
          on.map((n) => `n${n % Math.min(crowding, nodes.length)}`),
          requesting(cpu),
        ),
      );
      return { nodes, targets, workloads, topology: new Topology(nodes, targets) };
    });

  it('ends, never returns to a placement, and makes no node or zone more crowded', async () => {
    let moves = 0;
    await fc.assert(
      fc.property(clusters, ({ nodes, targets, topology, workloads: first }) => {
        const zoneOf = (name = '') => nodes[Number(name.slice(1))]?.metadata.labels?.[ZONE] ?? name;
        const pairs = (all: readonly Workload[], place: (node?: string) => unknown) =>
          all.flatMap(({ pods }) =>
            pods.flatMap((a) => pods.filter((b) => place(a.spec?.nodeName) === place(b.spec?.nodeName))),
          ).length;
        const measure = (all: readonly Workload[]) => [pairs(all, String), pairs(all, zoneOf)] as const;
        let workloads = first;
        for (let move; (move = firstMove(nodes, workloads, topology)); moves++) {
          assert(targets.has(move.to) && targets.has(move.pod.spec?.nodeName ?? ''));
          const [onNodes, inZones] = measure(workloads);
          workloads = after(workloads, move);
          const next = measure(workloads);
          // Two natural numbers cannot fall for ever, and a placement that came back would have the same two.
          assert(next[0] <= onNodes && next[1] <= inZones && next[0] + next[1] < onNodes + inZones);
        }
      }),
      { numRuns: 200 },
    );
    assert(moves > 200, `only ${moves} moves were tried`);
  });

  it('finds every node from which a move would be an improvement', async () => {
    await fc.assert(
      fc.property(clusters, ({ targets, topology, workloads }) => {
        const spread = new Spread((workloads[0] as Workload).pods, topology);
        const sources = [...targets].filter((from) => [...targets].some((to) => spread.improves(from, to)));
        assert.deepEqual(
          sources.filter((node) => !spread.crowded().includes(node)),
          [],
        );
      }),
    );
  });

  it('ends within one replica of even on equal nodes', async () => {
    await fc.assert(
      fc.property(fc.array(fc.constantFrom('a', 'a', 'a', 'b', 'c'), { minLength: 2, maxLength: 30 }), (on) => {
        const end = outcome(NODES, workload('web', on, requesting('100m')));
        const counts = 'abc'.split('').map((name) => end.split(name).length - 1);
        assert(Math.max(...counts) - Math.min(...counts) <= 1, end);
      }),
    );
  });
});

describe('the nodes of rebalancing', () => {
  it('settle after five minutes without a break', () => {
    const [a, b, c] = NODES as [Stored<Node>, Stored<Node>, Stored<Node>];
    const settled = new SettledNodes();
    assert.equal(settled.observe([a, readyNode('b', {}, { unschedulable: true }), c], 0).size, 0);
    assert.equal(settled.observe(NODES, SETTLE_MS - 1).size, 0);
    const flapped = { ...c, status: { conditions: readySince(NOW) } };
    assert.deepEqual([...settled.observe([a, b, flapped], SETTLE_MS)], ['a']);
    assert.equal(settled.observe([a, b, flapped], 2 * SETTLE_MS).size, 3);
  });

  it('pause it while a peer is absent or a node is in maintenance', () => {
    const away = annotated(readyNode('d'), { [MAINTENANCE]: formatMaintenance({ reason: 'reboot', until: NOW + 1 }) });
    assert.equal(pauseOf(NODES, ['c'], NOW), 'the peer c is down or cut off');
    assert.equal(pauseOf([...NODES, away], [], NOW), 'the node d is in maintenance');
    assert.equal(pauseOf([...NODES, away], [], NOW + 1), undefined);
  });
});
