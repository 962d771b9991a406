/**
 * Finds the pods that still use a volume whose claim lost its name in a merge. What they write would be missing from
 * the claim that has the name now. Pure.
 */
import type { Stored } from '../../../api/object.js';
import {
  boundVolumeOf,
  claimNamesOf,
  isSharedOverNfs,
  nodesOfVolume,
  SKEIN_DRIVER,
} from '../../../api/storage/claims.js';
import { VOLUME_RETAINED } from '../../../api/storage/reclaim.js';
import type { PersistentVolume, PersistentVolumeClaim, Pod } from '../../../api/types/core-v1.js';
import type { Lister } from '../../../client/informer.js';

/** No object says which volume a pod has mounted. The evidence is that its node has the old one and not the new one. */
export function displacedPods(
  pods: readonly Stored<Pod>[],
  claims: Pick<Lister<Stored<PersistentVolumeClaim>>, 'get'>,
  volumes: Pick<Lister<Stored<PersistentVolume>>, 'get' | 'list'>,
): Stored<Pod>[] {
  const places = new Set<string>();
  for (const retained of volumes.list()) {
    const { namespace, name } = retained.spec?.claimRef ?? {};
    if (retained.status?.reason !== VOLUME_RETAINED || !namespace || !name) continue;
    const claim = claims.get(namespace, name);
    const current = claim && boundVolumeOf(claim, (volume) => volumes.get('', volume));
    if (current?.spec?.csi?.driver !== SKEIN_DRIVER || isSharedOverNfs(current)) continue;
    const homes = nodesOfVolume(current);
    for (const node of nodesOfVolume(retained)) if (!homes.includes(node)) places.add(`${node}/${namespace}/${name}`);
  }
  if (places.size === 0) return [];
  return pods.filter(
    (pod) =>
      pod.status?.phase === 'Running' &&
      !pod.metadata.deletionTimestamp &&
      claimNamesOf(pod).some((name) => places.has(`${pod.spec?.nodeName}/${pod.metadata.namespace}/${name}`)),
  );
}
