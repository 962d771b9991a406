/** A claim with the access mode ReadWriteOncePod is for one pod at a time (upstream's VolumeRestrictions). */
import { claimNamesOf } from '../../../api/storage/claims.js';
import type { ClusterState } from '../cluster-state.js';
import type { PodInfo } from '../pod-info.js';
import type { VolumeLister } from '../volumes/volume-view.js';
import { OK, refuse, type Filter } from './filter.js';

const TEXT = 'node has pod using PersistentVolumeClaim with the same name and ReadWriteOncePod access mode';
const REFUSED = refuse(TEXT, true);

export const volumeRestrictions = (view: VolumeLister): Filter => ({
  name: 'VolumeRestrictions',
  helpedBy: ['pod-removed', 'volume-changed'],
  prepare({ pod, namespace, key }, state: ClusterState) {
    const exclusive = claimNamesOf(pod).filter((name) =>
      view.claims.get(namespace, name)?.spec?.accessModes?.includes('ReadWriteOncePod'),
    );
    if (exclusive.length === 0) return undefined;
    const names = new Set(exclusive);
    const uses = (other: PodInfo) =>
      other.key !== key && other.namespace === namespace && claimNamesOf(other.pod).some((name) => names.has(name));
    // Users on other nodes are in the way too: the volume cannot be mounted twice.
    let left = state.matching(namespace, `claims ${exclusive.join(' ')} not ${key}`, uses, true).total;
    return {
      check: () => (left > 0 ? REFUSED : OK),
      shift: (other, _node, by) => {
        if (uses(other)) left += by;
      },
    };
  },
});
