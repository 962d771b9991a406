/**
 * Drops the fields of features that are off, as upstream does, so that a manifest for a later release works as far as it can.
 * Objects that use a feature already keep its fields, and may change them. The gates are in `features/gates.ts`.
 */
import { isRecord } from '../../base/is-record.js';
import { gatedFieldsOf } from '../features/gated-fields.js';
import type { KubeObject } from '../object.js';
import type { ResourceInfo } from '../schema/registry.js';
import type { PodSpec } from '../types/core-v1.js';

/** Where a kind has the spec of its pods. */
const POD_SPECS: Readonly<Record<string, readonly string[]>> = {
  '/Pod': ['spec'],
  '/PodTemplate': ['template', 'spec'],
  '/ReplicationController': ['spec', 'template', 'spec'],
  'apps/DaemonSet': ['spec', 'template', 'spec'],
  'apps/Deployment': ['spec', 'template', 'spec'],
  'apps/ReplicaSet': ['spec', 'template', 'spec'],
  'apps/StatefulSet': ['spec', 'template', 'spec'],
  'batch/CronJob': ['spec', 'jobTemplate', 'spec', 'template', 'spec'],
  'batch/Job': ['spec', 'template', 'spec'],
};

const CONTAINERS = ['containers', 'initContainers', 'ephemeralContainers'] as const;

const below = (value: unknown, name: string): unknown => (isRecord(value) ? value[name] : undefined);

/** Volumes of images go with what mounts them. (ImageVolume) */
function dropImageVolumes(spec: PodSpec, old: PodSpec | undefined): void {
  const isImage = (volume: object) => 'image' in volume && volume.image !== undefined;
  if (!spec.volumes?.some(isImage) || old?.volumes?.some(isImage)) return;
  const names = new Set(spec.volumes.filter(isImage).map(({ name }) => name));
  const kept = spec.volumes.filter((volume) => !isImage(volume));
  if (kept.length > 0) spec.volumes = kept;
  else delete spec.volumes;
  for (const kind of CONTAINERS) {
    for (const container of spec[kind] ?? []) {
      const mounts = container.volumeMounts?.filter(({ name }) => !names.has(name));
      if (mounts && mounts.length > 0) container.volumeMounts = mounts;
      else delete container.volumeMounts;
    }
  }
}

/** Another view of `/proc` is not to be had; the field stays, since older objects have it. (ProcMountType) */
function resetProcMounts(spec: PodSpec, old: PodSpec | undefined): void {
  const contexts = (of: PodSpec | undefined) =>
    CONTAINERS.flatMap((kind) => (of?.[kind] ?? []).flatMap(({ securityContext }) => securityContext ?? []));
  if (contexts(old).some(({ procMount }) => procMount !== undefined && procMount !== 'Default')) return;
  for (const context of contexts(spec)) if (context.procMount === 'Unmasked') context.procMount = 'Default';
}

/** Drops them from a decoded object, in place. `old`: what it replaces. */
export function dropDisabledFields(info: ResourceInfo, object: KubeObject, old?: KubeObject): void {
  if (info.custom) return;
  const { schema, features } = info;
  const present = gatedFieldsOf(schema, object, features.minor);
  if (present.length > 0) {
    const inUse = new Set(gatedFieldsOf(schema, old, features.minor).map(({ feature }) => feature));
    for (const { holder, name, feature } of present) if (!inUse.has(feature)) delete holder[name];
  }
  const path = POD_SPECS[`${info.group}/${info.kind}`];
  const spec = path?.reduce<unknown>(below, object) as PodSpec | undefined;
  if (path === undefined || spec === undefined) return;
  const oldSpec = path.reduce<unknown>(below, old) as PodSpec | undefined;
  if (!features.has('ImageVolume')) dropImageVolumes(spec, oldSpec);
  if (!features.has('ProcMountType')) resetProcMounts(spec, oldSpec);
}
