/** Finds the writable data that a backup does not hold. Pure. */
import { groupBy } from '../../base/group-by.js';
import { compareText } from '../../base/text-order.js';
import { controllerOf } from '../object.js';
import { PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../resource.js';
import type { PersistentVolume, PersistentVolumeClaim, Pod, Volume } from '../types/core-v1.js';
import { claimClassifier, objectsOf, type StoredObject } from './contents.js';
import { includedPathsOf, isWithin, type HostPath } from './host-paths.js';
import type { UnsavedData } from './resources.js';
import { hostPathOf, outsideStorageOf, podOf, writtenVolumes } from './workloads.js';
import { claimText } from './summary.js';

/** Paths that every machine has, and that hold no user's data. */
const SYSTEM_PATHS = [
  '/dev',
  '/proc',
  '/sys',
  '/run',
  '/var/run',
  '/var/log',
  '/lib/modules',
  '/usr/share/zoneinfo',
  '/etc/localtime',
  '/etc/timezone',
  '/etc/hosts',
  '/etc/cni',
  '/opt/cni',
  '/var/lib/kubelet',
];

export function holdsData(volume: Volume): boolean {
  const path = hostPathOf(volume);
  return path === undefined || !(path.endsWith('.sock') || SYSTEM_PATHS.some((one) => isWithin(path, one)));
}

export interface Omissions {
  readonly unsaved: readonly UnsavedData[];
  /** The paths that a workload asks for, but that none of its pods has. */
  readonly unreached: readonly Pick<HostPath, 'namespace' | 'path'>[];
}

/** `included` has the paths that the backup saves, or reports a problem about. */
export function omissionsOf(objects: readonly StoredObject[], included: readonly HostPath[]): Omissions {
  const unsaved = new Map<string, UnsavedData>();
  const unreached = new Map<string, Omissions['unreached'][number]>();
  const add = (data: UnsavedData) => unsaved.set(`${data.namespace} ${data.what}`, data);
  const includedIn = groupBy(included, ({ namespace }) => namespace);
  for (const { group, resource, object } of objects) {
    const { namespace = '' } = object.metadata;
    const pod = podOf(`${group}/${resource}`, object);
    // The earlier ReplicaSets of a Deployment, and pods that have failed, describe what no longer runs.
    const isPast = resource === 'pods' ? (object as Pod).status?.phase === 'Failed' : isOwnedCopy(resource, object);
    if (!pod || isPast) continue;
    const asked = includedPathsOf(pod);
    for (const volume of writtenVolumes(pod.spec).filter(holdsData)) {
      const what = outsideStorageOf(volume);
      const path = hostPathOf(volume) ?? '';
      const node = pod.spec?.nodeName;
      const isIncluded = includedIn
        .get(namespace)
        ?.some((one) => isWithin(path, one.path) && (!node || node === one.node));
      if (what === undefined || isIncluded) continue;
      if (asked.includes(path)) unreached.set(`${namespace} ${path}`, { namespace, path });
      else add({ namespace, what });
    }
  }
  const dataOf = claimClassifier(objectsOf<PersistentVolume>(objects, PERSISTENTVOLUMES));
  for (const claim of objectsOf<PersistentVolumeClaim>(objects, PERSISTENTVOLUMECLAIMS)) {
    const { namespace = '', name = '' } = claim.metadata;
    const data = dataOf(claim);
    const isWritable = claim.spec?.accessModes?.some((mode) => mode !== 'ReadOnlyMany') ?? true;
    if (data === 'skipped') add({ namespace, what: claimText(name), isSkipped: true });
    if (data === 'foreign' && isWritable) add({ namespace, what: claimText(name) });
  }
  return {
    unsaved: [...unsaved].sort(([a], [b]) => compareText(a, b)).map(([, data]) => data),
    unreached: [...unreached.values()],
  };
}

const isOwnedCopy = (resource: string, object: StoredObject['object']) =>
  ['replicasets', 'jobs'].includes(resource) && controllerOf(object) !== undefined;
