/** The state of the cluster from which reboots are decided, as of one revision of this peer's replica. */
import type { KubeObject } from '../api/object.js';
import { writeLeaseName } from '../api/storage/claims.js';
import type { Lease } from '../api/types/coordination-v1.js';
import type { Node, PersistentVolume, Pod } from '../api/types/core-v1.js';
import type { ObjectReader } from '../store/object-store.js';
import type { Replica } from '../store/replication/replica.js';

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
  readonly nodes: readonly Node[];
  /** The pods that have not ended. */
  readonly pods: readonly Pod[];
  readonly volumes: readonly { readonly volume: PersistentVolume; readonly lease: Lease | undefined }[];
  /** Returns how many pods the controller of a pod wants, if it is of a kind that has replicas. */
  readonly replicasOf: (pod: Pod) => number | undefined;
}

export type ReplicaView = Pick<Replica, 'registry' | 'view'> & Pick<ObjectReader, 'get' | 'list'>;

const REPLICATED: ReadonlyMap<string, { readonly group: string; readonly resource: string }> = new Map([
  ['ReplicaSet', { group: 'apps', resource: 'replicasets' }],
  ['StatefulSet', { group: 'apps', resource: 'statefulsets' }],
  ['ReplicationController', { group: '', resource: 'replicationcontrollers' }],
]);

export const nameOf = ({ metadata }: KubeObject): string => metadata.name ?? '';
export const nodeNamed = ({ nodes }: Pick<ClusterState, 'nodes'>, name: string): Node | undefined =>
  nodes.find((node) => nameOf(node) === name);

export function readClusterState(replica: ReplicaView, nowMs: number): ClusterState {
  const voters = replica.view?.voters ?? [];
  const leaseOf = (volume: PersistentVolume) => {
    const name = writeLeaseName(nameOf(volume));
    return replica.get({ group: 'coordination.k8s.io', resource: 'leases', namespace: 'kube-system', name }) as
      Lease | undefined;
  };
  return {
    nowMs,
    peers: (replica.registry?.peers ?? []).map(({ id, name, witness }) => ({
      name,
      isWitness: witness === true,
      isPresent: voters.includes(id),
    })),
    nodes: replica.list('', 'nodes') as readonly Node[],
    pods: (replica.list('', 'pods') as readonly Pod[]).filter(
      ({ status }) => status?.phase !== 'Succeeded' && status?.phase !== 'Failed',
    ),
    volumes: (replica.list('', 'persistentvolumes') as readonly PersistentVolume[]).map((volume) => ({
      volume,
      lease: leaseOf(volume),
    })),
    replicasOf({ metadata: { namespace = '', ownerReferences } }) {
      const owner = ownerReferences?.find(({ controller }) => controller);
      const place = owner && REPLICATED.get(owner.kind);
      const object = place && replica.get({ ...place, namespace, name: owner.name });
      return (object?.spec as { readonly replicas?: number } | undefined)?.replicas;
    },
  };
}
