import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import type { Stored } from '../../../src/api/object.js';
import { canMove } from '../../../src/api/placement/move.js';
import { mayRunOn } from '../../../src/api/placement/node-rules.js';
import type { Node, PersistentVolume, Pod } from '../../../src/api/types/core-v1.js';
import { WhatIf } from '../../../src/control/scheduler/what-if.js';
import { admit } from '../../../src/node/kubelet/admission.js';
import { node, pod, volume } from '../features/reboots/states.js';
import { stored } from '../../support/stored.js';

const OS = 'kubernetes.io/os';
const some = <T>(item: fc.Arbitrary<T>) => fc.array(item, { maxLength: 2 });
const rarely = <T>(item: fc.Arbitrary<T>) =>
  fc.oneof({ weight: 3, arbitrary: fc.constant(undefined) }, { weight: 1, arbitrary: item });
const optional = <T extends Record<string, fc.Arbitrary<unknown>>>(model: T) => fc.record(model, { requiredKeys: [] });
const system = fc.constantFrom('linux', 'windows');
const value = fc.constantFrom('1', '2');
const taintKey = fc.constantFrom('gpu', 'node.kubernetes.io/unschedulable');
const effect = fc.constantFrom('NoSchedule', 'NoExecute', 'PreferNoSchedule');
const labels = optional({ rack: value, [OS]: system });
const requirement = fc.record({
  key: fc.constantFrom('rack', OS, 'constructor'),
  operator: fc.constantFrom('In', 'NotIn', 'Exists', 'DoesNotExist', 'Gt', 'Lt'),
  values: fc.tuple(fc.oneof(value, system)),
});
const affinity = some(fc.record({ matchExpressions: some(requirement) })).map((nodeSelectorTerms) => ({
  nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms } },
}));
const allocatable = { pods: '10', cpu: '2', memory: '1Gi' };
const podOf = (name: string, spec: object) =>
  stored({ metadata: { namespace: 'ns', name }, spec: { containers: [], ...spec } } as Pod);

function schedulerAccepts(one: Stored<Pod>, machine: Stored<Node>, others: readonly Stored<Pod>[] = []): boolean {
  const scheduler = new WhatIf({ nodes: [machine], namespaces: [], policies: [] });
  for (const other of others) scheduler.add(other);
  return scheduler.fits(one, 'a');
}

/** Checks that two verdicts agree, and that the cases lead to both answers. */
async function agree<T>(cases: fc.Arbitrary<T>, verdicts: (one: T) => [boolean, boolean]): Promise<void> {
  const seen = new Set<boolean>();
  const property = fc.property(cases, (one) => {
    const [ours, schedulers] = verdicts(one);
    seen.add(ours);
    assert.equal(ours, schedulers);
  });
  await fc.assert(property, { numRuns: 600 });
  assert.equal(seen.size, 2);
}

describe('placement', () => {
  it("agrees with the scheduler's filters about an empty node", async () => {
    const specs = fc.record({
      nodeSelector: rarely(labels),
      affinity: rarely(affinity),
      os: rarely(fc.record({ name: system })),
      hostUsers: rarely(fc.boolean()),
      tolerations: some(optional({ key: taintKey, effect, value, operator: fc.constantFrom('Exists', 'Equal') })),
    });
    const nodes = fc.record({
      metadata: fc.record({ name: fc.constant('a'), labels }),
      spec: fc.record({
        unschedulable: rarely(fc.boolean()),
        taints: rarely(some(fc.record({ key: taintKey, effect, value }))),
      }),
      status: fc.constant({ allocatable }),
    }) as fc.Arbitrary<Node>;
    await agree(fc.tuple(specs, nodes), ([spec, machine]) => [
      mayRunOn(podOf('p', spec))(machine),
      schedulerAccepts(podOf('p', spec), stored(machine)),
    ]);
  });

  it('lets the kubelet admit what the scheduler places beside another pod, and nothing else', async () => {
    const port = fc.record({
      hostPort: fc.constantFrom(80, 81),
      hostIP: fc.constantFrom(undefined, '0.0.0.0', '127.0.0.1', '127.0.0.2'),
      protocol: fc.constantFrom('TCP', 'UDP'),
    });
    const requests = optional({ cpu: fc.constantFrom('250m', '1'), memory: fc.constantFrom('100Mi', '400Mi') });
    const container = { ports: some(port), resources: fc.record({ requests }) };
    const specs = fc.record({
      containers: some(fc.record(container)),
      initContainers: some(fc.record({ ...container, restartPolicy: fc.constantFrom(undefined, 'Always') })),
      resources: rarely(container.resources),
      overhead: rarely(requests),
    });
    const machine = { metadata: { name: 'a' }, status: { allocatable } };
    await agree(fc.tuple(specs, specs), ([first, second]) => {
      const [others, one] = [[podOf('first', { ...first, nodeName: 'a' })], podOf('second', second)];
      return [admit(one, others, machine) === undefined, schedulerAccepts(one, stored<Node>(machine), others)];
    });
  });

  it('says why a pod cannot move', () => {
    const db = pod('db', 'a', 'StatefulSet/db');
    const why = (one: Pod, other: Node, ...volumes: PersistentVolume[]) => {
      const mobility = canMove(one, { nodes: [node('a'), other], volumes });
      return mobility.ok ? 'moves' : mobility.reason;
    };
    const b = node('b');
    assert.equal(why(db, b, volume('a', { copies: 'a,b' }).volume), 'moves');
    assert.equal(why(db, b, { metadata: {}, spec: { nfs: { server: 'nas', path: '/' } } }), 'moves');
    assert.equal(why(pod('db', 'a', 'DaemonSet/db'), b), 'NoController');
    assert.equal(why(db, node('b', { cordoned: true })), 'NoNode');
    assert.equal(why(db, node('b', { isReady: false })), 'NoNode');
    assert.equal(why(db, { ...b, metadata: { name: 'b', labels: { [OS]: 'windows' } } }), 'NoNode');
    assert.equal(why(db, b, volume('a').volume), 'NoData');
    assert.equal(why(db, b, volume('a', { copies: 'a,b', behind: 'b' }).volume), 'NoData');
    assert.equal(why(db, b, { metadata: {}, spec: { hostPath: { path: '/srv/db' } } }), 'NoData');
  });
});
