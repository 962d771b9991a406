import assert from 'node:assert/strict';
import {
  formatMaintenance,
  isOffOnPurpose,
  MAINTENANCE,
  SHUTTING_DOWN,
} from '../../../../src/api/skein/maintenance.js';
import { BEHIND, COPIES, SKEIN_DRIVER } from '../../../../src/api/storage/claims.js';
import type { Node, PersistentVolume, Pod } from '../../../../src/api/types/core-v1.js';
import { ORDERLY_SHUTDOWN, shutdownWarnings } from '../../../../src/features/shutdown/condition.js';
import {
  deadlinesOf,
  fateOf,
  graceSecondsWithin,
  type Fate,
  type Situation,
} from '../../../../src/features/shutdown/plan.js';
import { stored } from '../../../support/stored.js';

const node = (status = 'True', spec: object = {}): Node => ({
  metadata: { name: 'b', labels: { 'kubernetes.io/hostname': 'b' } },
  spec,
  status: { conditions: [{ type: 'Ready', status }] },
});

const pod = (kind?: string, spec: object = {}): Pod => ({
  metadata: {
    name: 'p',
    ownerReferences: kind ? [{ apiVersion: 'v1', kind, name: 'o', uid: '1', controller: true }] : [],
  },
  spec: { containers: [], ...spec },
});

const replicated = (annotations: Record<string, string>) =>
  stored<PersistentVolume>({
    metadata: { annotations },
    spec: { csi: { driver: SKEIN_DRIVER, volumeHandle: 'v' } },
  });

const tiedTo = (name: string, driver: string) =>
  stored<PersistentVolume>({
    metadata: {},
    spec: {
      csi: { driver, volumeHandle: 'v' },
      nodeAffinity: {
        required: {
          nodeSelectorTerms: [
            { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: [name] }] },
          ],
        },
      },
    },
  });

describe('the fate of a pod at a shutdown', () => {
  const [replica, member] = [pod('ReplicaSet'), pod('StatefulSet')];
  const cases: readonly (readonly [string, Pod, Partial<Situation>, Fate])[] = [
    ['a replica', replica, {}, 'move'],
    ['a pod without a controller', pod(), {}, 'keep'],
    ['a pod of a DaemonSet', pod('DaemonSet'), {}, 'keep'],
    ['a running pod of a Job', pod('Job', { restartPolicy: 'OnFailure' }), {}, 'fail'],
    ['a pod of a Job that has not started', pod('Job'), { isRunning: false }, 'keep'],
    ['a running pod that never restarts', pod(undefined, { restartPolicy: 'Never' }), {}, 'fail'],
    ['a pod that has finished', { ...pod('Job'), status: { phase: 'Succeeded' } }, {}, 'keep'],
    ['a replica on the only node', replica, { others: [] }, 'keep'],
    ['a replica beside a node that is not ready', replica, { others: [node('False')] }, 'keep'],
    ['a replica beside a cordoned node', replica, { others: [node('True', { unschedulable: true })] }, 'keep'],
    ['a replica that selects this node', pod('ReplicaSet', { nodeSelector: { disk: 'ssd' } }), {}, 'keep'],
    ['a pod without a majority', member, { hasMajority: false }, 'keep'],
    ['a pod whose volumes are unknown', member, { volumes: undefined }, 'keep'],
    ['a pod with a local volume', member, { volumes: [tiedTo('a', SKEIN_DRIVER)] }, 'keep'],
    ['a pod whose volume has a copy', member, { volumes: [replicated({ [COPIES]: 'a,b' })] }, 'move'],
    ['a pod whose copy is behind', member, { volumes: [replicated({ [COPIES]: 'a,b', [BEHIND]: 'b' })] }, 'keep'],
    [
      'a pod whose volumes have their copies on different nodes',
      member,
      { volumes: [replicated({ [COPIES]: 'a,b' }), replicated({ [COPIES]: 'a,c' })] },
      'keep',
    ],
    ['a pod whose CSI volume the other node reaches', member, { volumes: [tiedTo('b', 'csi.example')] }, 'move'],
    ['a pod whose CSI volume only this node reaches', member, { volumes: [tiedTo('a', 'csi.example')] }, 'keep'],
    [
      'a pod with a hostPath claim',
      member,
      { volumes: [stored({ metadata: {}, spec: { hostPath: { path: '/d' } } })] },
      'keep',
    ],
  ];
  for (const [what, one, changes, fate] of cases) {
    it(`is "${fate}" for ${what}`, () => {
      assert.equal(
        fateOf(one, { isRunning: true, others: [node()], volumes: [], hasMajority: true, ...changes }),
        fate,
      );
    });
  }
});

describe('the budget of a shutdown', () => {
  it('keeps time for final copies, and for critical pods if there are any', () => {
    assert.deepEqual(deadlinesOf(100_000, true), {
      notice: 5_000,
      ordinaryPods: 65_000,
      criticalPods: 80_000,
      end: 100_000,
    });
    assert.deepEqual(deadlinesOf(10_000, false), {
      notice: 1_000,
      ordinaryPods: 8_000,
      criticalPods: 8_000,
      end: 10_000,
    });
  });

  it('never gives a grace period of 0', () => {
    assert.deepEqual([60_500, 2_000, -5_000].map(graceSecondsWithin), [58, 1, 1]);
  });
});

describe('a machine that is off on purpose', () => {
  const marked = (status: string, reason: 'shutdown' | 'reboot' | 'upgrade', until: number): Node => ({
    ...node(status),
    metadata: { annotations: { [MAINTENANCE]: formatMaintenance({ reason, until }) } },
  });

  it('says that it shuts down, or has the mark of a shutdown or reboot and is not ready', () => {
    const leaving = {
      metadata: {},
      status: { conditions: [{ type: 'Ready', status: 'False', message: SHUTTING_DOWN }] },
    };
    for (const one of [leaving, marked('Unknown', 'shutdown', 2_000), marked('Unknown', 'reboot', 2_000)])
      assert.equal(isOffOnPurpose(one, 1_000), true);
  });

  it('is not one that has failed, is overdue, is being upgraded or is still ready', () => {
    const others = [
      marked('Unknown', 'shutdown', 500),
      marked('Unknown', 'upgrade', 2_000),
      marked('True', 'reboot', 2_000),
    ];
    for (const one of [undefined, node('Unknown'), node('False'), ...others])
      assert.equal(isOffOnPurpose(one, 1_000), false);
  });
});

describe('the warnings about shutdowns', () => {
  it('show an incomplete shutdown for a day, and missing drop-ins for as long as they are missing', () => {
    const nodes = ['LastShutdownIncomplete', 'NotSetUp'].map((reason, at) => {
      const condition = { type: ORDERLY_SHUTDOWN, status: 'False', reason, message: reason };
      const conditions = [{ ...condition, lastTransitionTime: '1970-01-01T00:00:00Z' }];
      return { metadata: { name: `n${at}` }, status: { conditions } };
    });
    assert.deepEqual(shutdownWarnings([node(), ...nodes], 1_000), [
      'node n0: LastShutdownIncomplete',
      'node n1: NotSetUp',
    ]);
    assert.deepEqual(shutdownWarnings(nodes, 25 * 3_600_000), ['node n1: NotSetUp']);
  });
});
