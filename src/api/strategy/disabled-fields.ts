/**
 * Drops the fields of features that are off, as upstream does, so that a manifest for a later release works as far as
 * it can. Objects that use a feature already keep its fields, and may change them. The gates are in
 * `features/gates.ts`.
 */
import { isRecord } from '../../base/is-record.js';
import { gatedFieldsOf } from '../features/gated-fields.js';
import { NEWEST_MINOR, ServedRelease } from '../features/gates.js';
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

const isStatus = (path: string) => path.startsWith('status.');

/** The paths of what an object asks for that this build's release accepts and an earlier one does not. */
export function disabledSettingsOf(info: ResourceInfo, object: KubeObject | undefined, minor: number): string[] {
  const fields = gatedFieldsOf(info.schema, object, minor).filter(
    ({ since, path }) => since <= NEWEST_MINOR && !isStatus(path),
  );
  const found = fields.map(({ path }) => path);
  const path = POD_SPECS[`${info.group}/${info.kind}`];
  const spec = path?.reduce<unknown>(below, object) as PodSpec | undefined;
  if (path === undefined || spec === undefined) return found;
  const features = new ServedRelease(minor);
  const image = features.has('ImageVolume') ? -1 : (spec.volumes ?? []).findIndex((volume) => volume.image);
  if (image >= 0) found.push(`${path.join('.')}.volumes[${image}].image`);
  for (const kind of features.has('ProcMountType') ? [] : CONTAINERS) {
    const index = (spec[kind] ?? []).findIndex(({ securityContext }) => securityContext?.procMount === 'Unmasked');
    if (index >= 0) found.push(`${path.join('.')}.${kind}[${index}].securityContext.procMount`);
  }
  return found;
}

/** Tells the writer what is dropped only because some peer is not upgraded yet. */
export function heldBackWarnings(info: ResourceInfo, object: KubeObject, old?: KubeObject): string[] {
  const { minor } = info.features;
  if (minor === NEWEST_MINOR || info.custom) return [];
  const kept = new Set(disabledSettingsOf(info, old, minor));
  return disabledSettingsOf(info, object, minor)
    .filter((path) => !kept.has(path))
    .map((path) => `${path}: ignored until every peer is upgraded to Kubernetes 1.${NEWEST_MINOR}`);
}

/** Drops them from a decoded object, in place. `old`: what it replaces. */
export function dropDisabledFields(info: ResourceInfo, object: KubeObject, old?: KubeObject): void {
  if (info.custom) return;
  const { schema, features } = info;
  const present = gatedFieldsOf(schema, object, features.minor);
  if (present.length > 0) {
    const inUse = new Set(gatedFieldsOf(schema, old, features.minor).map(({ feature }) => feature));
    for (const { holder, name, feature, path } of present) {
      // No user loses anything with a status, and an older sequencer stumbles over its unknown fields.
      if (!inUse.has(feature) || (isStatus(path) && !Object.isFrozen(holder))) delete holder[name];
    }
  }
  const path = POD_SPECS[`${info.group}/${info.kind}`];
  const spec = path?.reduce<unknown>(below, object) as PodSpec | undefined;
  if (path === undefined || spec === undefined) return;
  const oldSpec = path.reduce<unknown>(below, old) as PodSpec | undefined;
  if (!features.has('ImageVolume')) dropImageVolumes(spec, oldSpec);
  if (!features.has('ProcMountType')) resetProcMounts(spec, oldSpec);
}
