/** Finds the writable data that a backup does not hold. Pure. */
import { compareText } from '../../base/text-order.js';
import { controllerOf } from '../object.js';
import { PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../resource.js';
import type { PersistentVolume, PersistentVolumeClaim, Pod } from '../types/core-v1.js';
import { claimClassifier, objectsOf, type StoredObject } from './contents.js';
import { holdsData, includedPathsOf, isSkippedBy, isWithin, type HostPath, type IsAccepted } from './host-paths.js';
import { BACKUP_ANNOTATION, type UnsavedData } from './resources.js';
import { hostPathOf, outsideStorageOf, podOf, writtenVolumes } from './workloads.js';
import { claimText, pathText, unsavedText } from './summary.js';

export interface Omissions {
  readonly unsaved: readonly UnsavedData[];
  /** The paths that a workload writes to, but that none of its pods has. */
  readonly unreached: readonly Pick<HostPath, 'namespace' | 'path'>[];
}

/** @param accepted the lines of the schedule's annotation. */
export const acceptedIn =
  (accepted: readonly string[], namespace: string): IsAccepted =>
  (path) =>
    accepted.includes(unsavedText({ namespace, what: pathText(path) }));

/** `included` has the paths that the backup saves, or reports a problem about. */
export function omissionsOf(
  objects: readonly StoredObject[],
  included: readonly HostPath[],
  accepted: readonly string[],
): Omissions {
  const unsaved = new Map<string, UnsavedData>();
  const unreached = new Map<string, Omissions['unreached'][number]>();
  // Data is skipped only if all who write to it say so.
  const add = (data: UnsavedData, key = `${data.namespace} ${data.what}`) =>
    (!data.isSkipped || !unsaved.has(key)) && unsaved.set(key, data);
  const includedIn = Map.groupBy(included, ({ namespace }) => namespace);
  for (const { group, resource, object } of objects) {
    const { namespace = '' } = object.metadata;
    const pod = podOf(`${group}/${resource}`, object);
    // The earlier ReplicaSets of a Deployment, and pods that have failed, describe what no longer runs.
    const isPast = resource === 'pods' ? (object as Pod).status?.phase === 'Failed' : isOwnedCopy(resource, object);
    if (!pod || isPast) continue;
    const asked = includedPathsOf(pod, acceptedIn(accepted, namespace));
    for (const volume of writtenVolumes(pod.spec).filter(holdsData)) {
      const what = outsideStorageOf(volume);
      const path = hostPathOf(volume) ?? '';
      const node = pod.spec?.nodeName;
      const isIncluded = includedIn
        .get(namespace)
        ?.some((one) => isWithin(path, one.path) && (!node || node === one.node));
      if (what === undefined || isIncluded) continue;
      if (asked.includes(path)) unreached.set(`${namespace} ${path}`, { namespace, path });
      else add({ namespace, what, ...(isSkippedBy(pod, volume) && { isSkipped: true }) });
    }
  }
  const dataOf = claimClassifier(objectsOf<PersistentVolume>(objects, PERSISTENTVOLUMES));
  for (const claim of objectsOf<PersistentVolumeClaim>(objects, PERSISTENTVOLUMECLAIMS)) {
    const { namespace = '', name = '' } = claim.metadata;
    const data = dataOf(claim);
    const isWritable = claim.spec?.accessModes?.some((mode) => mode !== 'ReadOnlyMany') ?? true;
    if (data === 'skipped') add({ namespace, what: claimText(name), isSkipped: true });
    const isSkipped = claim.metadata.annotations?.[BACKUP_ANNOTATION.skip] === 'true';
    if (data === 'foreign' && isWritable) add({ namespace, what: claimText(name), ...(isSkipped && { isSkipped }) });
  }
  return {
    unsaved: [...unsaved].sort(([a], [b]) => compareText(a, b)).map(([, data]) => data),
    unreached: [...unreached.values()],
  };
}

const isOwnedCopy = (resource: string, object: StoredObject['object']) =>
  ['replicasets', 'jobs'].includes(resource) && controllerOf(object) !== undefined;
