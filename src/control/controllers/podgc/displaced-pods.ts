/**
 * Finds the pods that still use a volume that lost a merge, because both sides had created or provisioned its claim.
 * What they write would be missing from the volume that the claim has now. Pure.
 */
import type { Stored } from '../../../api/object.js';
import {
  boundVolumeOf,
  claimNamesOf,
  COPIES,
  fitsNode,
  nodesOfVolume,
  SKEIN_DRIVER,
} from '../../../api/storage/claims.js';
import { VOLUME_RETAINED } from '../../../api/storage/reclaim.js';
import type { Node, PersistentVolume, PersistentVolumeClaim, Pod } from '../../../api/types/core-v1.js';
import type { Lister } from '../../../client/informer.js';

/** No object says which volume a pod has mounted. The evidence is that its node does not have the present one. */
export function displacedPods(
  pods: readonly Stored<Pod>[],
  claims: Pick<Lister<Stored<PersistentVolumeClaim>>, 'get'>,
  volumes: Pick<Lister<Stored<PersistentVolume>>, 'get' | 'list'>,
  nodes: Pick<Lister<Stored<Node>>, 'get'>,
): Stored<Pod>[] {
  const retained = placesOfRetained(volumes.list());
  const isDisplaced = ({ metadata: { name: node, labels = {} } }: Stored<Node>, namespace: string, name: string) => {
    const claim = claims.get(namespace, name);
    const volume = claim && boundVolumeOf(claim, (volumeName) => volumes.get('', volumeName));
    if (volume?.spec?.csi?.driver !== SKEIN_DRIVER) return false;
    if (nodesOfVolume(volume).includes(node) || fitsNode(volume, { name: node, labels })) return false;
    // Replicated volumes also leave a node without a merge, so the node must have the old one.
    return volume.metadata.annotations?.[COPIES] === undefined || retained.has(`${node}/${namespace}/${name}`);
  };
  return pods.filter((pod) => {
    const { namespace, deletionTimestamp } = pod.metadata;
    if (pod.status?.phase !== 'Running' || deletionTimestamp || !namespace || !pod.spec?.nodeName) return false;
    const node = nodes.get('', pod.spec.nodeName);
    return node !== undefined && claimNamesOf(pod).some((name) => isDisplaced(node, namespace, name));
  });
}

/** Returns `node/namespace/claim` for each copy of a retained volume. */
function placesOfRetained(volumes: readonly Stored<PersistentVolume>[]): Set<string> {
  const places = new Set<string>();
  for (const volume of volumes) {
    const { namespace, name } = volume.spec?.claimRef ?? {};
    if (volume.status?.reason !== VOLUME_RETAINED) continue;
    for (const node of nodesOfVolume(volume)) places.add(`${node}/${namespace}/${name}`);
  }
  return places;
}
