/** Which nodes the pods and claims depend on. Pure. */
import { PERSISTENTVOLUMES, PODS } from '../resource.js';
import { claimNamesOf, nodesOfVolume } from '../storage/claims.js';
import type { Stored } from '../object.js';
import type { Pod } from '../types/core-v1.js';
import type { World } from './problem.js';

export interface Placements {
  readonly pods: readonly Stored<Pod>[];
  /** The nodes that hold a claim's volume or a copy of it, by `namespace/name`. */
  readonly claims: ReadonlyMap<string, readonly string[]>;
}

export function placementsOf({ list }: World): Placements {
  const claims = new Map<string, readonly string[]>();
  for (const volume of list(PERSISTENTVOLUMES)) {
    const claim = volume.spec?.claimRef;
    if (claim && volume.status?.phase === 'Bound')
      claims.set(`${claim.namespace}/${claim.name}`, nodesOfVolume(volume));
  }
  return { pods: list(PODS), claims };
}

/** Returns the pod's own node. A pod that waits to start also depends on the nodes of its volumes. */
export function nodesOfPod(pod: Pod, isWait: boolean, { claims }: Placements): string[] {
  const own = pod.spec?.nodeName ? [pod.spec.nodeName] : [];
  if (own.length > 0 && !(isWait && pod.status?.phase === 'Pending')) return own;
  return [...own, ...claimNamesOf(pod).flatMap((name) => claims.get(`${pod.metadata.namespace}/${name}`) ?? [])];
}
