/** Small states of a cluster, for the pure parts of reboots. */
import type { Stored } from '../../../../src/api/object.js';
import { hasEnded } from '../../../../src/api/skein/drains.js';
import { BEHIND, COPIES, SKEIN_DRIVER } from '../../../../src/api/storage/claims.js';
import type { Node, Pod } from '../../../../src/api/types/core-v1.js';
import { silentLogger } from '../../../../src/base/log.js';
import { sealed, TenantWork } from '../../../../src/client/tenant-work.js';
import type { ClusterState } from '../../../../src/features/reboots/cluster-state.js';
import type { Round } from '../../../../src/features/reboots/record.js';
import { stored } from '../../../support/stored.js';

export const NOW = Date.parse('2026-01-03T03:00:00Z');
export const MINUTE = 60_000;

const ready = (isReady: boolean) => ({ conditions: [{ type: 'Ready', status: isReady ? 'True' : 'False' }] });

export const node = (name: string, { isReady = true, cordoned = false, annotations = {} } = {}) =>
  stored<Node>({
    metadata: { name, labels: { 'kubernetes.io/hostname': name }, annotations, resourceVersion: '7' },
    spec: cordoned ? { unschedulable: true } : {},
    status: ready(isReady),
  });

/** `owner` is `Kind/name`, or empty for a pod without a controller. */
export function pod(
  name: string,
  nodeName: string,
  owner: string,
  { isReady = true, claim = '', ending = false } = {},
): Stored<Pod> {
  const [kind = '', ownerName = ''] = owner.split('/');
  const ownerReferences = owner ? [{ apiVersion: 'v1', kind, name: ownerName, uid: owner, controller: true }] : [];
  const volumes = claim ? [{ name: 'v', persistentVolumeClaim: { claimName: claim } }] : [];
  return stored<Pod>({
    metadata: { namespace: 'ns', name, uid: name, ownerReferences, ...(ending && { deletionTimestamp: 'soon' }) },
    spec: { nodeName, containers: [], volumes },
    status: ready(isReady),
  });
}

/** The volume of the claim `ns/data`. It is not replicated if `copies` is absent. */
export function volume(
  writer: string,
  { copies = '', behind = '', isHeld = true } = {},
): ClusterState['volumes'][number] {
  const term = { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In' as const, values: [writer] }] };
  return {
    volume: {
      metadata: { name: 'pv', annotations: copies ? { [COPIES]: copies, [BEHIND]: behind } : {} },
      spec: {
        csi: { driver: SKEIN_DRIVER, volumeHandle: 'pv' },
        claimRef: { namespace: 'ns', name: 'data' },
        nodeAffinity: { required: { nodeSelectorTerms: [term] } },
      },
    },
    lease: { metadata: {}, spec: isHeld ? { holderIdentity: writer } : {} },
  };
}

/** In `names`, a leading `-` marks an absent peer, and `w` is a witness. */
export const peers = (names: string): ClusterState['peers'] =>
  names
    .split(' ')
    .map((word) => ({ name: word.replace('-', ''), isWitness: word.endsWith('w'), isPresent: word[0] !== '-' }));

export const replicas = (count: number) => ({ controllerOf: () => ({ metadata: {}, spec: { replicas: count } }) });

export type State = Partial<ClusterState> & { readonly pods?: readonly Stored<Pod>[] };

export const cluster = ({ pods = [], ...changes }: State = {}): ClusterState => ({
  nowMs: NOW,
  peers: peers('a b c'),
  nodes: [node('a'), node('b'), node('c')],
  scanPods: (work) =>
    new TenantWork({ log: silentLogger }, 'reboots').scan({ own: sealed<Stored<Pod>>(pods) }, ({ own }, name) =>
      work(
        own.filter((one) => !hasEnded(one)),
        name,
        own,
      ),
    ),
  volumes: [],
  ...replicas(2),
  ...changes,
});

export const round = (phase: Round['phase'], changes: Partial<Round> = {}): Round => ({
  id: 'r',
  startedMs: NOW,
  automatic: false,
  allowDowntime: false,
  queue: [
    { node: 'a', boot: 'a1' },
    { node: 'b', boot: 'b1' },
  ],
  rebooted: [],
  phase,
  sinceMs: NOW,
  waitingFor: [],
  failures: [],
  ...changes,
});
