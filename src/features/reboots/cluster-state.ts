/** The state of the cluster from which reboots are decided, as of one revision of this peer's replica. */
import { controllerOf, type KubeObject, type Stored } from '../../api/object.js';
import { NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS } from '../../api/resource.js';
import { hasEnded } from '../../api/skein/drains.js';
import { isCopiedSlowly } from '../../api/storage/claims.js';
import { ownerLeaseOf } from '../../api/storage/current-copies.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import type { Node, PersistentVolume, PersistentVolumeClaim, Pod } from '../../api/types/core-v1.js';
import type { Clock } from '../../base/clock.js';
import { sealed, TenantWork, type Scan, type TenantWorkDeps } from '../../client/tenant-work.js';
import type { ObjectReader } from '../../store/object-store.js';
import type { Replica } from '../../store/replication/replica.js';

export interface Voter {
  readonly name: string;
  readonly isWitness: boolean;
  /** The peer is in this partition, and its log is in step. */
  readonly isPresent: boolean;
}

export interface ClusterState {
  readonly nowMs: number;
  /** The registered peers. */
  readonly peers: readonly Voter[];
  readonly nodes: readonly Stored<Node>[];
  /** Calls `work` for each namespace, with its pods that have not ended, and with all of them. */
  readonly scanPods: <R>(
    work: (pods: readonly Stored<Pod>[], namespace: string, all: readonly Stored<Pod>[]) => readonly R[],
  ) => Scan<R>;
  readonly volumes: readonly {
    readonly volume: PersistentVolume;
    readonly lease: Lease | undefined;
    readonly isCopiedSlowly?: boolean;
  }[];
  /** Returns the controller of an object, if it is of a built-in kind that replaces pods. */
  readonly controllerOf: (object: KubeObject) => KubeObject | undefined;
}

export type ReplicaView = Pick<Replica, 'registry' | 'view'> & Pick<ObjectReader, 'get' | 'list'>;

const CONTROLLERS: ReadonlyMap<string, { readonly group: string; readonly resource: string }> = new Map([
  ['Deployment', { group: 'apps', resource: 'deployments' }],
  ['ReplicaSet', { group: 'apps', resource: 'replicasets' }],
  ['Job', { group: 'batch', resource: 'jobs' }],
  ['StatefulSet', { group: 'apps', resource: 'statefulsets' }],
  ['ReplicationController', { group: '', resource: 'replicationcontrollers' }],
]);

export const nameOf = ({ metadata }: Stored): string => metadata.name;
export const nodeNamed = ({ nodes }: Pick<ClusterState, 'nodes'>, name: string): Stored<Node> | undefined =>
  nodes.find((node) => nameOf(node) === name);

export const replicasOf = (cluster: ClusterState, pod: Pod): number | undefined =>
  (cluster.controllerOf(pod)?.spec as { readonly replicas?: number } | undefined)?.replicas;

export interface ClusterStateDeps extends TenantWorkDeps {
  readonly clock: Clock;
  readonly replica: ReplicaView;
}

export function readClusterState(deps: ClusterStateDeps): ClusterState {
  const { replica, clock } = deps;
  const tenants = new TenantWork(deps, 'reboots');
  const lists = { pods: sealed(replica.list(PODS)) };
  const voters = replica.view?.voters ?? [];
  const get = (name: string) =>
    replica.get({ group: 'coordination.k8s.io', resource: 'leases', namespace: 'kube-system', name }) as
      Lease | undefined;
  const leaseOf = (volume: Stored<PersistentVolume>) => ownerLeaseOf(nameOf(volume), { get });
  const claimOf = ({ spec }: PersistentVolume) => {
    const { namespace = '', name = '' } = spec?.claimRef ?? {};
    const { group, resource } = PERSISTENTVOLUMECLAIMS;
    return replica.get({ group, resource, namespace, name }) as PersistentVolumeClaim | undefined;
  };
  return {
    nowMs: clock.nowMs(),
    peers: (replica.registry?.peers ?? []).map(({ id, name, witness }) => ({
      name,
      isWitness: witness === true,
      isPresent: voters.includes(id),
    })),
    nodes: replica.list(NODES),
    scanPods: (work) =>
      tenants.scan(lists, ({ pods }, namespace) =>
        work(
          pods.filter((pod) => !hasEnded(pod)),
          namespace,
          pods,
        ),
      ),
    volumes: replica.list(PERSISTENTVOLUMES).map((volume) => ({
      volume,
      lease: leaseOf(volume),
      isCopiedSlowly: isCopiedSlowly(claimOf(volume)),
    })),
    controllerOf(object) {
      const owner = controllerOf(object);
      const place = owner && CONTROLLERS.get(owner.kind);
      const found = place && replica.get({ ...place, namespace: object.metadata.namespace ?? '', name: owner.name });
      return found?.metadata.uid === owner?.uid ? found : undefined;
    },
  };
}
