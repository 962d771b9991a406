/** The workload that people know a pod by. */
import type { Stored } from '../object.js';
import type { Pod } from '../types/core-v1.js';

export interface Workload {
  readonly kind: string;
  readonly namespace: string;
  readonly name: string;
}

/** The Deployment of a ReplicaSet that one made; otherwise what controls the pod, or the pod itself. */
export function workloadOf({ metadata }: Stored<Pod>): Workload {
  const { namespace, name, labels } = metadata;
  const owner = metadata.ownerReferences?.find(({ controller }) => controller);
  if (!owner) return { kind: 'Pod', namespace, name };
  const hash = labels?.['pod-template-hash'];
  return owner.kind === 'ReplicaSet' && hash && owner.name.endsWith(`-${hash}`)
    ? { kind: 'Deployment', namespace, name: owner.name.slice(0, -hash.length - 1) }
    : { kind: owner.kind, namespace, name: owner.name };
}
