/**
 * An object without what belongs to one cluster: status, uids, addresses, bindings. Pure. The sender applies this, and
 * the receiver applies it again, because it does not trust the sender.
 */
import type { KubeObject, ObjectMeta } from '../../../../api/object.js';
import { storageClassOf, namesStorageClass } from '../../../../api/quota/usage.js';
import * as kinds from '../../../../api/resource.js';
import { apiVersionOf, type ResourceRef } from '../../../../api/resource.js';
import { generatedJobLabels } from '../../../../api/strategy/job.js';
import type { Job } from '../../../../api/types/batch-v1.js';
import type { PersistentVolumeClaim, Pod, Service, ServiceAccount } from '../../../../api/types/core-v1.js';
import { takeAddresses, type Addresses } from './addresses.js';

/** Prefixes of annotations that controllers write. */
const MACHINE_ANNOTATIONS = [
  'deployment.kubernetes.io/',
  'deprecated.daemonset.',
  'pv.kubernetes.io/',
  'volume.kubernetes.io/',
  'volume.beta.kubernetes.io/',
  'volumes.skein.dev/',
  'skein.dev/quarantine',
];

function drop<T extends object>(object: T | undefined, ...fields: readonly (keyof T)[]): void {
  for (const field of fields) if (object) delete object[field];
}

function portableMetadata({ name, labels, annotations, ownerReferences }: ObjectMeta, namespace: string): ObjectMeta {
  const kept = Object.entries(annotations ?? {}).filter(
    ([key]) => !MACHINE_ANNOTATIONS.some((one) => key.startsWith(one)),
  );
  return {
    name: name ?? '',
    namespace,
    ...(labels ? { labels } : {}),
    ...(kept.length > 0 ? { annotations: Object.fromEntries(kept) } : {}),
    // The uids are filled in once the owners exist.
    ...(ownerReferences?.length ? { ownerReferences: ownerReferences.map((owner) => ({ ...owner, uid: '' })) } : {}),
  };
}

export interface Portable {
  readonly object: KubeObject;
  /** The addresses that were removed from the object. */
  readonly addresses: Addresses | undefined;
}

export function portable(kind: ResourceRef, source: KubeObject, namespace: string): Portable {
  const { status: _, ...rest } = source;
  const metadata = portableMetadata(source.metadata, namespace);
  const object: KubeObject = structuredClone({ ...rest, apiVersion: apiVersionOf(kind), kind: kind.kind, metadata });
  if (kind === kinds.SERVICES) portableService(object as Service);
  if (kind === kinds.PERSISTENTVOLUMECLAIMS)
    portableClaim(object as PersistentVolumeClaim, source as PersistentVolumeClaim);
  if (kind === kinds.SERVICEACCOUNTS) drop(object as ServiceAccount, 'secrets');
  if (kind === kinds.JOBS) portableJob(object as Job);
  if (kind === kinds.PODS) portablePod(object as Pod);
  return { object, addresses: takeAddresses(object) };
}

function portableService({ spec }: Service): void {
  drop(spec, 'clusterIPs', 'ipFamilies', 'healthCheckNodePort');
  if (spec?.clusterIP !== 'None') drop(spec, 'clusterIP');
  if (spec?.type !== 'NodePort') for (const port of spec?.ports ?? []) drop(port, 'nodePort');
}

function portableClaim({ spec }: PersistentVolumeClaim, source: PersistentVolumeClaim): void {
  drop(spec, 'volumeName', 'selector', 'dataSource', 'dataSourceRef');
  if (spec && namesStorageClass(source)) spec.storageClassName = storageClassOf(source);
}

function portableJob({ metadata, spec }: Job): void {
  if (!spec || spec.manualSelector === true) return;
  drop(spec, 'selector');
  const generated = Object.keys(generatedJobLabels('', ''));
  for (const labels of [metadata.labels, spec.template.metadata?.labels]) drop(labels, ...generated);
}

/** Removes what admission and the scheduler added. */
function portablePod({ spec }: Pod): void {
  if (!spec) return;
  drop(spec, 'nodeName', 'priority', 'preemptionPolicy', 'overhead', 'ephemeralContainers');
  const isOwn = ({ name }: { name: string }) => !name.startsWith('kube-api-access-');
  if (spec.volumes) spec.volumes = spec.volumes.filter(isOwn);
  for (const container of [...(spec.initContainers ?? []), ...spec.containers]) {
    if (container.volumeMounts) container.volumeMounts = container.volumeMounts.filter(isOwn);
  }
}

/** Removes an annotation and returns its JSON; undefined if it has none, since users can write anything there. */
export function takeNote({ metadata }: KubeObject, key: string): unknown {
  const text = metadata.annotations?.[key];
  if (text === undefined) return undefined;
  drop(metadata.annotations, key);
  if (Object.keys(metadata.annotations ?? {}).length === 0) drop(metadata, 'annotations');
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
