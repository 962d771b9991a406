/**
 * Pods that write more than their own specification allows: `sizeLimit` of an `emptyDir`, limits of
 * `ephemeral-storage`.
 */
import { canonicalQuantity } from '../../../api/quantity.js';
import { podLimits } from '../../../api/quota/pod-resources.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { bytesOf, diskOf, podDisk, type PodUse } from './usage.js';

export interface BrokenLimit {
  /** The signal under which upstream counts the eviction. */
  readonly signal: 'emptydirfs.limit' | 'ephemeralpodfs.limit' | 'ephemeralcontainerfs.limit';
  readonly message: string;
}

/** Which limit the pod has passed, in upstream's words; undefined when it keeps to all of them. */
export function brokenDiskLimit(pod: Pod, use: PodUse): BrokenLimit | undefined {
  // Files that are too many to count are not known to pass a limit.
  if (podDisk(use) === Infinity) return undefined;
  const { volumes = [], containers, initContainers = [] } = pod.spec ?? { containers: [] };
  for (const { name, emptyDir } of volumes) {
    const limit = emptyDir?.sizeLimit;
    const used = use.volumes.get(name);
    if (limit === undefined || used === undefined || bytesOf(limit) <= 0 || used <= bytesOf(limit)) continue;
    const message = `Usage of EmptyDir volume "${name}" exceeds the limit "${canonicalQuantity(limit)}". `;
    return { signal: 'emptydirfs.limit', message };
  }
  const whole = podLimits(pod.spec).get('ephemeral-storage');
  if (whole && podDisk(use) > whole.value) {
    const message = `Pod ephemeral local storage usage exceeds the total limit of containers ${whole.toString()}. `;
    return { signal: 'ephemeralpodfs.limit', message };
  }
  for (const { name, resources } of [...initContainers, ...containers]) {
    const limit = resources?.limits?.['ephemeral-storage'];
    const container = use.containers.get(name);
    if (limit === undefined || !container || bytesOf(limit) === 0 || diskOf(container) <= bytesOf(limit)) continue;
    const message = `Container ${name} exceeded its local ephemeral storage limit "${canonicalQuantity(limit)}". `;
    return { signal: 'ephemeralcontainerfs.limit', message };
  }
  return undefined;
}
