/** The objects that run pods, how each is stopped, and what its pods use outside their namespace. Pure. */
import { posix } from 'node:path';
import type { KubeObject } from '../object.js';
import type { Job } from '../types/batch-v1.js';
import type { Container, PodSpec, PodTemplateSpec, Volume } from '../types/core-v1.js';

/** A node label that no node has, and a scheduling gate. */
const STOPPED = 'backup.skein.dev/stopped';

const SCALED = ['apps/deployments', 'apps/statefulsets', 'apps/replicasets', '/replicationcontrollers'];
const WITH_TEMPLATE = [...SCALED, 'apps/daemonsets', 'batch/jobs'];

interface WorkloadSpec {
  readonly replicas?: number;
  readonly suspend?: boolean;
  readonly persistentVolumeClaimRetentionPolicy?: { readonly whenScaled?: string };
  readonly template?: PodTemplateSpec;
  readonly jobTemplate?: { readonly spec?: { readonly template?: PodTemplateSpec } };
}

/** `kind` is `group/resource`. Undefined for an object that runs no pods. */
export function podOf(kind: string, object: KubeObject): PodTemplateSpec | undefined {
  const spec = object.spec as WorkloadSpec | undefined;
  if (kind === '/pods') return object as PodTemplateSpec;
  if (kind === 'batch/cronjobs') return spec?.jobTemplate?.spec?.template;
  return WITH_TEMPLATE.includes(kind) ? spec?.template : undefined;
}

export const hasJobEnded = (kind: string, object: KubeObject): boolean =>
  kind === 'batch/jobs' &&
  ((object as Job).status?.conditions ?? []).some(
    ({ type, status }) => ['Complete', 'Failed'].includes(type) && status === 'True',
  );

/** Two merge patches, of which the second undoes the first. */
export interface Switch {
  readonly stop: object;
  readonly start: object;
}

export const switchWith = (stopped: object, started: object): Switch => ({
  stop: { spec: stopped },
  start: { spec: started },
});

/** Undefined for a workload that is stopped already. A pod can be stopped only before it is created. */
export function switchOf(kind: string, object: KubeObject): Switch | undefined {
  const { replicas = 1, suspend, template, ...spec } = (object.spec ?? {}) as WorkloadSpec;
  if (SCALED.includes(kind)) {
    // Such a StatefulSet would delete its claims.
    const deletes = spec.persistentVolumeClaimRetentionPolicy?.whenScaled === 'Delete';
    const policy = (whenScaled: string) => deletes && { persistentVolumeClaimRetentionPolicy: { whenScaled } };
    if (replicas === 0) return undefined;
    return switchWith({ replicas: 0, ...policy('Retain') }, { replicas, ...policy('Delete') });
  }
  if (kind.startsWith('batch/')) return suspend ? undefined : switchWith({ suspend: true }, { suspend: false });
  if (kind === '/pods') {
    const { schedulingGates } = (object.spec ?? {}) as PodSpec;
    const gates = [...(schedulingGates ?? []).filter(({ name }) => name !== STOPPED), { name: STOPPED }];
    return switchWith({ schedulingGates: gates }, { schedulingGates: gates.slice(0, -1) });
  }
  const selecting = (value: string | null) => ({ template: { spec: { nodeSelector: { [STOPPED]: value } } } });
  return template?.spec?.nodeSelector?.[STOPPED] ? undefined : switchWith(selecting('true'), selecting(null));
}

export const containersIn = (spec: PodSpec | undefined): Container[] => [
  ...(spec?.initContainers ?? []),
  ...(spec?.containers ?? []),
];

/** The volumes that a container mounts for writing. */
export function writtenVolumes(spec: PodSpec | undefined): Volume[] {
  const mounts = containersIn(spec).flatMap(({ volumeMounts = [] }) => volumeMounts);
  const written = new Set(mounts.filter(({ readOnly }) => !readOnly).map(({ name }) => name));
  return (spec?.volumes ?? []).filter(({ name }) => written.has(name));
}

export const hostPathOf = ({ hostPath }: Volume): string | undefined => hostPath && posix.resolve('/', hostPath.path);

/** The sources whose files belong to the pod or its namespace, or cannot be written. */
const OWN_SOURCES = new Set([
  'name',
  'configMap',
  'secret',
  'projected',
  'downwardAPI',
  'emptyDir',
  'ephemeral',
  'image',
  'gitRepo',
  'persistentVolumeClaim',
]);

/** Names the storage of a volume if it is neither a claim nor the pod's own: `the path /srv/db`. */
export function outsideStorageOf(volume: Volume): string | undefined {
  const { nfs, csi, name } = volume;
  const [type, source] = Object.entries(volume).find(([key, value]) => value && !OWN_SOURCES.has(key)) ?? [];
  if (type === undefined || (source as { readOnly?: boolean }).readOnly) return undefined;
  if (type === 'hostPath') return `the path ${hostPathOf(volume)}`;
  return nfs ? `the NFS export ${nfs.server}:${nfs.path}` : `the ${csi?.driver ?? type} volume ${name}`;
}
