/**
 * Warnings about an object that the server accepts: the `Warning:` headers that kubectl prints. Texts are upstream's.
 */
import { dns1123Label } from '../names.js';
import type { DeepReadonly, KubeObject } from '../object.js';
import type { ResourceInfo } from '../schema/registry.js';
import { dnsWarnings } from '../skein/dns-settings.js';
import type { DaemonSet, Deployment, ReplicaSet, StatefulSet } from '../types/apps-v1.js';
import type { CronJob, Job } from '../types/batch-v1.js';
import type {
  Node,
  PersistentVolume,
  PersistentVolumeClaim,
  Pod,
  PodTemplate,
  ReplicationController,
  Service,
} from '../types/core-v1.js';
import type { Ingress } from '../types/networking-v1.js';
import type { RuntimeClass } from '../types/node-v1.js';
import type { StorageClass } from '../types/storage-v1.js';
import {
  addressListWarnings,
  endpointSliceWarnings,
  endpointsWarnings,
  networkPolicyWarnings,
  serviceWarnings,
} from './networking.js';
import { deprecatedNodeLabel } from './node-labels.js';
import { claimSpecWarnings, podWarnings } from './pod.js';
import { secretWarnings } from './secrets.js';

/** `old` is undefined for a new object. */
type Warner = (object: KubeObject, old: KubeObject | undefined) => readonly string[];

/** Narrowing is safe: the table's key is the kind that was decoded. */
const of = <T>(warn: (object: DeepReadonly<T>, old: DeepReadonly<T> | undefined) => readonly string[]): Warner =>
  warn as unknown as Warner;

type Templated = DaemonSet | Deployment | Job | ReplicaSet | ReplicationController | StatefulSet;

function nameWarnings({ metadata }: Pick<KubeObject, 'metadata'>, use: string): string[] {
  const why = dns1123Label(metadata.name ?? '');
  if (why.length === 0) return [];
  const surprise = 'which can result in surprising behavior; a DNS label is recommended';
  return [`metadata.name: this is used in ${use}, ${surprise}: [${why.join(' ')}]`];
}

const POD_NAMES = 'Pod names and hostnames';

/** Updates that change nothing of the spec are the controllers' own, and many. */
const isUnchanged = (object: DeepReadonly<KubeObject>, old: DeepReadonly<KubeObject> | undefined) =>
  old !== undefined && old.metadata.generation === object.metadata.generation;

const templateWarnings = (object: DeepReadonly<Templated>, old: DeepReadonly<Templated> | undefined): string[] =>
  isUnchanged(object as KubeObject, old as KubeObject | undefined)
    ? []
    : podWarnings(object.spec?.template ?? {}, 'spec.template');

const named = (object: DeepReadonly<Templated>, old: DeepReadonly<Templated> | undefined): string[] => [
  ...(old ? [] : nameWarnings(object as KubeObject, POD_NAMES)),
  ...templateWarnings(object, old),
];

function statefulSet(set: DeepReadonly<StatefulSet>, old: DeepReadonly<StatefulSet> | undefined): string[] {
  const { volumeClaimTemplates = [], revisionHistoryLimit = 0 } = set.spec ?? {};
  return [
    ...templateWarnings(set, old),
    ...volumeClaimTemplates.flatMap(({ spec }, i) => claimSpecWarnings(spec, `spec.volumeClaimTemplates[${i}]`)),
    ...(revisionHistoryLimit < 0
      ? ['spec.revisionHistoryLimit: a negative value retains all historical revisions; a value >= 0 is recommended']
      : []),
  ];
}

function cronJob(object: DeepReadonly<CronJob>, old: DeepReadonly<CronJob> | undefined): string[] {
  const { schedule, jobTemplate } = object.spec ?? {};
  const template = isUnchanged(object as KubeObject, old as KubeObject | undefined) ? {} : jobTemplate?.spec?.template;
  return [
    ...(old ? [] : nameWarnings(object as KubeObject, POD_NAMES)),
    ...podWarnings(template ?? {}, 'spec.jobTemplate.spec.template'),
    ...(schedule?.includes('TZ')
      ? [
          `CRON_TZ or TZ used in "${schedule}" is not officially supported, see https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details`,
        ]
      : []),
  ];
}

const BETA_CLASS = 'volume.beta.kubernetes.io/storage-class';
const classWarnings = ({ metadata }: DeepReadonly<PersistentVolume | PersistentVolumeClaim>): string[] =>
  metadata?.annotations?.[BETA_CLASS] === undefined
    ? []
    : [`metadata.annotations[${BETA_CLASS}]: deprecated since v1.8; use "storageClassName" attribute instead`];

const RECYCLE =
  'spec.persistentVolumeReclaimPolicy: The Recycle reclaim policy is deprecated. Instead, the recommended approach is to use dynamic provisioning.';
const DEPRECATED_SOURCES: Readonly<Record<string, string>> = {
  photonPersistentDisk: 'deprecated in v1.11, non-functional in v1.16+',
  scaleIO: 'deprecated in v1.16, non-functional in v1.22+',
  storageos: 'deprecated in v1.22, non-functional in v1.25+',
  glusterfs: 'deprecated in v1.25, non-functional in v1.26+',
  cephfs: 'deprecated in v1.28, non-functional in v1.31+',
  rbd: 'deprecated in v1.28, non-functional in v1.31+',
};

const volume = (object: DeepReadonly<PersistentVolume>): string[] => [
  ...classWarnings(object),
  ...(object.spec?.persistentVolumeReclaimPolicy === 'Recycle' ? [RECYCLE] : []),
  ...Object.entries(DEPRECATED_SOURCES)
    .filter(([source]) => source in (object.spec ?? {}))
    .map(([source, message]) => `spec.${source}: ${message}`),
];

const INGRESS_CLASS = 'kubernetes.io/ingress.class';

const ingress = ({ metadata }: DeepReadonly<Ingress>, old: DeepReadonly<Ingress> | undefined): string[] =>
  old || metadata?.annotations?.[INGRESS_CLASS] === undefined
    ? []
    : [`annotation "${INGRESS_CLASS}" is deprecated, please use 'spec.ingressClassName' instead`];

const runtimeClass = ({ scheduling }: DeepReadonly<RuntimeClass>): string[] =>
  Object.keys(scheduling?.nodeSelector ?? {}).flatMap((key) => {
    const message = deprecatedNodeLabel(key);
    return message === undefined ? [] : [`scheduling.nodeSelector: ${message}`];
  });

const storageClass = ({ allowedTopologies = [] }: DeepReadonly<StorageClass>): string[] =>
  allowedTopologies.flatMap(({ matchLabelExpressions = [] }, i) =>
    matchLabelExpressions.flatMap(({ key }, j) => {
      const message = deprecatedNodeLabel(key);
      const path = `allowedTopologies[${i}].matchLabelExpressions[${j}].key`;
      return message === undefined ? [] : [`${path}: ${key} is ${message}`];
    }),
  );

const node = ({ spec }: DeepReadonly<Node>): string[] => [
  ...addressListWarnings(spec?.podCIDRs, 'spec.podCIDRs'),
  ...(spec?.configSource ? ['spec.configSource: the feature is no longer supported'] : []),
  ...(spec?.externalID ? ['spec.externalID: this field is deprecated, and is unused by Kubernetes'] : []),
];

const WARNERS: Readonly<Record<string, Warner>> = {
  // Pods are written all the time, and hardly by people once they exist.
  '/Pod': of<Pod>((pod, old) =>
    old ? [] : [...nameWarnings(pod as KubeObject, "the Pod's hostname"), ...podWarnings(pod)],
  ),
  '/PodTemplate': of<PodTemplate>(({ template = {} }) => podWarnings(template, 'template')),
  '/ReplicationController': of<Templated>(named),
  '/Service': of<Service>(serviceWarnings),
  '/Endpoints': of(endpointsWarnings),
  '/Secret': of(secretWarnings),
  '/ConfigMap': of(dnsWarnings),
  '/PersistentVolume': of(volume),
  '/PersistentVolumeClaim': of<PersistentVolumeClaim>((claim) => [
    ...classWarnings(claim),
    ...claimSpecWarnings(claim.spec, 'spec'),
  ]),
  '/Node': of(node),
  'apps/Deployment': of<Templated>(named),
  'apps/ReplicaSet': of<Templated>(named),
  'apps/DaemonSet': of<Templated>(templateWarnings),
  'apps/StatefulSet': of(statefulSet),
  'batch/Job': of<Templated>(named),
  'batch/CronJob': of(cronJob),
  'discovery.k8s.io/EndpointSlice': of(endpointSliceWarnings),
  'networking.k8s.io/NetworkPolicy': of(networkPolicyWarnings),
  'networking.k8s.io/Ingress': of(ingress),
  'node.k8s.io/RuntimeClass': of(runtimeClass),
  'storage.k8s.io/StorageClass': of(storageClass),
};

/** Built-in kinds refuse such finalizers. */
function finalizerWarnings({ metadata }: KubeObject, old: KubeObject | undefined): string[] {
  const known = new Set(['orphan', 'foregroundDeletion', ...(old?.metadata.finalizers ?? [])]);
  const advice = 'prefer a domain-qualified finalizer name to avoid accidental conflicts with other finalizer writers';
  return (metadata.finalizers ?? [])
    .filter((name) => !name.includes('/') && !known.has(name))
    .map((name) => `metadata.finalizers: ${JSON.stringify(name)}: ${advice}`);
}

/** Warnings about an object as it will be stored. None about a status. */
export function warningsFor(info: ResourceInfo, object: KubeObject, old?: KubeObject): readonly string[] {
  if (info.custom) return finalizerWarnings(object, old);
  return WARNERS[`${info.group}/${info.kind}`]?.(object, old) ?? [];
}
