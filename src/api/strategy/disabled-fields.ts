/**
 * Fields of features that are off in Kubernetes 1.32: the server drops them without a word, so that a manifest for a later release works
 * as far as it can. Objects that have them already keep them, and may change them.
 */
import type { KubeObject } from '../object.js';
import type { ResourceInfo } from '../schema/registry.js';
import type { PodSpec } from '../types/core-v1.js';
import { isRecord } from '../../base/is-record.js';

type Fields = Record<string, unknown>;

/** `a.b`: a field; `[]` goes through the items of a list; `containers` stands for all kinds of containers. */
type Path = string;

interface Feature {
  readonly fields: readonly Path[];
  /** What tells that an object uses it; any of the fields unless told. */
  readonly usedBy?: readonly Path[];
}

const POD_FEATURES: readonly Feature[] = [
  // UserNamespacesSupport
  { fields: ['hostUsers'] },
  // PodLevelResources
  { fields: ['resources'] },
  // SupplementalGroupsPolicy
  { fields: ['securityContext.supplementalGroupsPolicy'] },
  // SELinuxChangePolicy
  { fields: ['securityContext.seLinuxChangePolicy'] },
  // DynamicResourceAllocation
  { fields: ['resourceClaims', 'containers[].resources.claims'], usedBy: ['resourceClaims'] },
  // InPlacePodVerticalScaling
  { fields: ['containers[].resizePolicy'] },
  // ClusterTrustBundleProjection
  { fields: ['volumes[].projected.sources[].clusterTrustBundle'] },
];

const CLAIM_FEATURES: readonly Feature[] = [
  // VolumeAttributesClass
  { fields: ['spec.volumeAttributesClassName'] },
];

/** Of kinds other than those with pods. */
const FEATURES: Readonly<Record<string, readonly Feature[]>> = {
  '/PersistentVolume': CLAIM_FEATURES,
  '/PersistentVolumeClaim': CLAIM_FEATURES,
  // MaxUnavailableStatefulSet
  'apps/StatefulSet': [{ fields: ['spec.updateStrategy.rollingUpdate.maxUnavailable'] }],
  // CoordinatedLeaderElection
  'coordination.k8s.io/Lease': [{ fields: ['spec.strategy'] }, { fields: ['spec.preferredHolder'] }],
};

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

interface Steps {
  readonly through: readonly { readonly names: readonly string[]; readonly isList: boolean }[];
  readonly last: string;
}

/** Every write asks for all of them: read once. */
const known = new Map<Path, Steps>();

function stepsOf(path: Path): Steps {
  let steps = known.get(path);
  if (steps) return steps;
  const parts = path.split('.');
  const through = parts.slice(0, -1).map((part) => {
    const name = part.replace('[]', '');
    return { names: name === 'containers' ? CONTAINERS : [name], isList: part.endsWith('[]') };
  });
  steps = { through, last: parts.at(-1) ?? '' };
  known.set(path, steps);
  return steps;
}

/** Everything that has the path's last field, and its name. */
function holders(root: unknown, path: Path): readonly (readonly [Fields, string])[] {
  const { through, last } = stepsOf(path);
  let level: unknown[] = [root];
  for (const { names, isList } of through) {
    const next: unknown[] = [];
    for (const value of level) {
      for (const name of names) {
        const inner = below(value, name);
        if (isList && Array.isArray(inner)) next.push(...(inner as unknown[]));
        else if (!isList && inner !== undefined) next.push(inner);
      }
    }
    if (next.length === 0) return [];
    level = next;
  }
  return level.filter((holder): holder is Fields => isRecord(holder) && last in holder).map((holder) => [holder, last]);
}

const isSet = (value: unknown) => value !== undefined && !(Array.isArray(value) && value.length === 0);

function drop(object: unknown, old: unknown, features: readonly Feature[]): void {
  for (const { fields, usedBy = fields } of features) {
    const present = fields.flatMap((path) => holders(object, path));
    // Mostly there are none.
    if (present.length === 0) continue;
    if (usedBy.some((path) => holders(old, path).some(([holder, name]) => isSet(holder[name])))) continue;
    for (const [holder, name] of present) delete holder[name];
  }
}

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
export function dropDisabledFields(
  { group, kind }: Pick<ResourceInfo, 'group' | 'kind'>,
  object: KubeObject,
  old?: KubeObject,
): void {
  const key = `${group}/${kind}`;
  drop(object, old, FEATURES[key] ?? []);
  const path = POD_SPECS[key];
  const spec = path?.reduce<unknown>(below, object) as PodSpec | undefined;
  if (path === undefined || spec === undefined) return;
  const oldSpec = path.reduce<unknown>(below, old) as PodSpec | undefined;
  drop(spec, oldSpec, POD_FEATURES);
  dropImageVolumes(spec, oldSpec);
  resetProcMounts(spec, oldSpec);
}
