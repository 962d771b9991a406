/**
 * What the server decides about an object on its way in (registry `rest.BeforeCreate`/`BeforeUpdate` and the kinds'
 * strategies): system fields of the metadata, generation, and which part of the object a (sub)resource may change.
 */
import { rfc3339 } from '../../base/clock.js';
import type { KubeObject } from '../object.js';
import type { ResourceInfo } from '../schema/registry.js';
import { sameInGo } from '../schema/zero-values.js';
import type { Node, PersistentVolumeClaim, Pod, Service } from '../types/core-v1.js';
import type { APIService } from '../types/apiregistration-v1.js';
import type { Job } from '../types/batch-v1.js';
import { copyAppArmorAnnotations } from './apparmor.js';
import { settleDataSource } from './claims.js';
import { dropDisabledFields } from './disabled-fields.js';
import { semanticEqual } from './equality.js';
import { selectOwnPods } from './job.js';
import { mergeLabelKeys, prepareResize } from './pod.js';
import { qosClassOf } from './qos.js';
import { prepareServiceForCreate, prepareServiceForUpdate } from './service.js';

export interface CreateContext {
  /** Wall-clock time of the write. */
  readonly nowMs: number;
  /** The new object's uid. */
  readonly uid: string;
  /** Five random characters for `generateName` (`safeSuffix(random)`). */
  readonly nameSuffix: string;
}

/** Kinds whose `metadata.generation` counts changes of what the user asks for. */
const WITH_GENERATION = new Set([
  '/ReplicationController',
  '/Pod',
  '/PodTemplate',
  'admissionregistration.k8s.io/MutatingAdmissionPolicy',
  'admissionregistration.k8s.io/MutatingAdmissionPolicyBinding',
  'admissionregistration.k8s.io/MutatingWebhookConfiguration',
  'admissionregistration.k8s.io/ValidatingWebhookConfiguration',
  'admissionregistration.k8s.io/ValidatingAdmissionPolicy',
  'admissionregistration.k8s.io/ValidatingAdmissionPolicyBinding',
  'apiextensions.k8s.io/CustomResourceDefinition',
  'apps/Deployment',
  'apps/ReplicaSet',
  'apps/StatefulSet',
  'apps/DaemonSet',
  'batch/Job',
  'batch/CronJob',
  'discovery.k8s.io/EndpointSlice',
  'flowcontrol.apiserver.k8s.io/FlowSchema',
  'flowcontrol.apiserver.k8s.io/PriorityLevelConfiguration',
  'networking.k8s.io/Ingress',
  'networking.k8s.io/IngressClass',
  'networking.k8s.io/NetworkPolicy',
  'policy/PodDisruptionBudget',
  'resource.k8s.io/DeviceClass',
  'resource.k8s.io/ResourceSlice',
  'scheduling.k8s.io/PriorityClass',
]);

/** Nodes register themselves with their status; everything else starts without one. */
const STATUS_KEPT_ON_CREATE = new Set(['/Node']);

/**
 * The status that objects of a kind begin with: what Go writes for an empty one. Kinds that are not here begin with
 * none.
 */
const FIRST_STATUS: Readonly<Record<string, Readonly<Record<string, unknown>>>> = {
  '/ReplicationController': { replicas: 0 },
  '/ResourceQuota': {},
  '/Namespace': { phase: 'Active' },
  '/PersistentVolume': { phase: 'Pending' },
  '/PersistentVolumeClaim': { phase: 'Pending' },
  '/Service': { loadBalancer: {} },
  'admissionregistration.k8s.io/ValidatingAdmissionPolicy': {},
  'apps/Deployment': {},
  'apps/ReplicaSet': { replicas: 0 },
  'apps/StatefulSet': { replicas: 0, availableReplicas: 0 },
  'apps/DaemonSet': { currentNumberScheduled: 0, numberMisscheduled: 0, desiredNumberScheduled: 0, numberReady: 0 },
  'batch/Job': {},
  'batch/CronJob': {},
  'certificates.k8s.io/CertificateSigningRequest': {},
  'flowcontrol.apiserver.k8s.io/FlowSchema': {},
  'flowcontrol.apiserver.k8s.io/PriorityLevelConfiguration': {},
  'networking.k8s.io/Ingress': { loadBalancer: {} },
  'policy/PodDisruptionBudget': { disruptionsAllowed: 0, currentHealthy: 0, desiredHealthy: 0, expectedPods: 0 },
  'storage.k8s.io/VolumeAttachment': { attached: false },
};

/** Upstream cuts the prefix of generated names so that the whole fits a label. */
const MAX_GENERATED_PREFIX = 58;

const keyOf = ({ group, kind }: Pick<ResourceInfo, 'group' | 'kind'>) => `${group}/${kind}`;
const hasStatus = (info: ResourceInfo) => info.subresources.has('status');
const hasGeneration = (info: ResourceInfo) => info.custom || WITH_GENERATION.has(keyOf(info));

/** RFC 3339 to the second, as `metav1.Time` is written. */
export const timestamp = rfc3339;

/** The name that `generateName` leads to. */
export const generatedName = (prefix: string, suffix: string): string =>
  `${prefix.slice(0, MAX_GENERATED_PREFIX)}${suffix}`;

function initialStatus(info: ResourceInfo, object: KubeObject, nowMs: number): unknown {
  switch (keyOf(info)) {
    case '/Pod': {
      const { spec } = object as Pod;
      const gated = (spec?.schedulingGates ?? []).length > 0;
      return {
        phase: 'Pending',
        qosClass: qosClassOf(spec),
        ...(gated
          ? {
              conditions: [
                {
                  type: 'PodScheduled',
                  status: 'False',
                  reason: 'SchedulingGated',
                  message: 'Scheduling is blocked due to non-empty scheduling gates',
                },
              ],
            }
          : {}),
      };
    }
    case 'autoscaling/HorizontalPodAutoscaler':
      return info.version === 'v1' ? { currentReplicas: 0, desiredReplicas: 0 } : { desiredReplicas: 0 };
    case 'apiregistration.k8s.io/APIService':
      return (object as APIService).spec?.service === undefined ? localService(nowMs) : {};
    default: {
      const first = FIRST_STATUS[keyOf(info)];
      return first && structuredClone(first);
    }
  }
}

/** An APIService without a service is served by this server itself. */
const localService = (nowMs: number) => ({
  conditions: [
    {
      type: 'Available',
      status: 'True',
      lastTransitionTime: timestamp(nowMs),
      reason: 'Local',
      message: 'Local APIServices are always available',
    },
  ],
});

function prepareKindForCreate(info: ResourceInfo, object: KubeObject, context: CreateContext): void {
  switch (keyOf(info)) {
    case '/Service':
      prepareServiceForCreate(object as Service);
      return;
    case '/Namespace': {
      const spec = ((object as { spec?: { finalizers?: string[] } }).spec ??= {});
      if (!(spec.finalizers ?? []).includes('kubernetes')) spec.finalizers = [...(spec.finalizers ?? []), 'kubernetes'];
      labelNamespace(object);
      return;
    }
    case '/PersistentVolumeClaim':
      settleDataSource(object as PersistentVolumeClaim);
      return;
    case '/Pod':
      copyAppArmorAnnotations(object as Pod);
      mergeLabelKeys(object as Pod);
      return;
    case '/LimitRange':
      object.metadata.name ||= context.uid;
      return;
    case '/Node':
      delete (object as Node).spec?.configSource;
      return;
    case 'batch/Job':
      selectOwnPods(object as Job, context.uid, object.metadata.name ?? '');
      return;
    default:
  }
}

function labelNamespace(object: KubeObject): void {
  const { metadata } = object;
  if (metadata.name) metadata.labels = { ...metadata.labels, 'kubernetes.io/metadata.name': metadata.name };
}

/**
 * Prepares a decoded and defaulted object for creation, **in place**, and returns it: uid, creation time, generated
 * name, generation, initial status. Call before validation. Client-set `resourceVersion` is the caller's to refuse.
 */
export function prepareForCreate<T extends KubeObject>(info: ResourceInfo, object: T, context: CreateContext): T {
  const { metadata } = object;
  delete metadata.deletionTimestamp;
  delete metadata.deletionGracePeriodSeconds;
  delete metadata.selfLink;
  metadata.uid = context.uid;
  metadata.creationTimestamp = timestamp(context.nowMs);
  if (!metadata.name && metadata.generateName) {
    metadata.name = generatedName(metadata.generateName, context.nameSuffix);
  }
  if (hasGeneration(info)) metadata.generation = 1;
  if (hasStatus(info) && !STATUS_KEPT_ON_CREATE.has(keyOf(info))) {
    const status = initialStatus(info, object, context.nowMs);
    if (status === undefined) delete object.status;
    else object.status = status;
  }
  dropDisabledFields(info, object);
  prepareKindForCreate(info, object, context);
  return object;
}

/** System fields that no client changes: the old values stand (rest.BeforeUpdate). */
function keepSystemFields(metadata: KubeObject['metadata'], old: KubeObject['metadata']): void {
  delete metadata.selfLink;
  metadata.creationTimestamp ??= old.creationTimestamp ?? '';
  if (metadata.creationTimestamp === '') delete metadata.creationTimestamp;
  if (metadata.uid === undefined && old.uid !== undefined) metadata.uid = old.uid;
  keep(metadata, old, 'generation');
  // Setting them on an object that is not being deleted is validation's to refuse.
  if (old.deletionTimestamp === undefined) return;
  keep(metadata, old, 'deletionTimestamp');
  keep(metadata, old, 'deletionGracePeriodSeconds');
}

function keep<T extends object, K extends keyof T>(target: T, source: Readonly<T>, key: K): void {
  if (source[key] === undefined) delete target[key];
  else target[key] = source[key];
}

/** Everything but metadata, status and the type: what the user asks for. */
function desired(object: KubeObject): Record<string, unknown> {
  const { apiVersion: _apiVersion, kind: _kind, metadata: _metadata, status: _status, ...rest } = object;
  return rest as Record<string, unknown>;
}

function asksForMore(info: ResourceInfo, object: KubeObject, old: KubeObject): boolean {
  // None of a PriorityClass's mutable fields is desired state.
  if (keyOf(info) === 'scheduling.k8s.io/PriorityClass') return false;
  const [now, before] = [desired(object), desired(old)];
  if (!(info.custom ? semanticEqual(now, before) : sameInGo(info.schema, now, before))) return true;
  // A custom resource without the subresource has no status in this sense: it is a field like others.
  if (info.custom && !hasStatus(info) && !semanticEqual(object.status, old.status)) return true;
  const annotated = keyOf(info) === 'apps/Deployment';
  if (annotated && !semanticEqual(object.metadata.annotations, old.metadata.annotations)) return true;
  const labelled = keyOf(info) === 'discovery.k8s.io/EndpointSlice';
  return labelled && !semanticEqual(object.metadata.labels, old.metadata.labels);
}

/** Kinds whose labels cannot be changed through `status`. */
const LABELS_KEPT_BY_STATUS = new Set(['apps/Deployment']);

/** Kinds of whose metadata nothing that users write can be changed through `status`. */
const METADATA_KEPT_BY_STATUS = new Set([
  'admissionregistration.k8s.io/ValidatingAdmissionPolicy',
  'apiextensions.k8s.io/CustomResourceDefinition',
  'apiregistration.k8s.io/APIService',
  'flowcontrol.apiserver.k8s.io/FlowSchema',
  'flowcontrol.apiserver.k8s.io/PriorityLevelConfiguration',
  'resource.k8s.io/ResourceClaim',
  'storage.k8s.io/VolumeAttachment',
]);

function prepareStatusUpdate(info: ResourceInfo, object: KubeObject, old: KubeObject): KubeObject {
  // Through the status of a custom resource nothing else changes but who manages its fields.
  const metadata = info.custom ? { ...old.metadata } : { ...object.metadata };
  if (info.custom) keep(metadata, object.metadata, 'managedFields');
  if (LABELS_KEPT_BY_STATUS.has(keyOf(info))) keep(metadata, old.metadata, 'labels');
  if (METADATA_KEPT_BY_STATUS.has(keyOf(info))) {
    for (const field of ['labels', 'annotations', 'finalizers', 'ownerReferences'] as const) {
      keep(metadata, old.metadata, field);
    }
  }
  if (keyOf(info) === '/Pod') {
    keep(metadata, old.metadata, 'ownerReferences');
    // The class is settled at creation; a status that leaves it out does not clear it.
    const status = object.status as Pod['status'];
    const qosClass = (old as Pod).status?.qosClass;
    if (status !== undefined && status.qosClass === undefined && qosClass !== undefined) status.qosClass = qosClass;
  }
  const { status } = object;
  const result: KubeObject = { ...old, metadata };
  if (status === undefined) delete result.status;
  else result.status = status;
  return result;
}

/** Subresources other than `status` that are written with the whole object: the part they may change. */
function prepareOtherUpdate(subresource: string, object: KubeObject, old: KubeObject): KubeObject {
  const { metadata } = object;
  switch (subresource) {
    case 'ephemeralcontainers': {
      const { ephemeralContainers } = (object as Pod).spec ?? {};
      const { ephemeralContainers: _before, ...kept } = (old as Pod).spec ?? { containers: [] };
      const spec = { ...kept, ...(ephemeralContainers === undefined ? {} : { ephemeralContainers }) };
      return { ...old, metadata: { ...old.metadata, ...versionOf(metadata) }, spec };
    }
    case 'resize':
      return prepareResize(object as Pod, old as Pod);
    case 'finalize': {
      const { finalizers } = (object.spec ?? {}) as { finalizers?: string[] };
      const spec = { ...(old.spec as object | undefined), finalizers: finalizers ?? [] };
      return { ...old, metadata, spec };
    }
    case 'approval': {
      const { conditions } = (object.status ?? {}) as { conditions?: unknown[] };
      const { conditions: _before, ...kept } = (old.status ?? {}) as { conditions?: unknown[] };
      return { ...old, metadata, status: { ...kept, ...(conditions ? { conditions } : {}) } };
    }
    default:
      return object;
  }
}

const versionOf = ({ resourceVersion }: KubeObject['metadata']) =>
  resourceVersion === undefined ? {} : { resourceVersion };

function prepareWholeUpdate(info: ResourceInfo, object: KubeObject, old: KubeObject): KubeObject {
  const result: KubeObject = { ...object };
  if (hasStatus(info)) {
    if (old.status === undefined) delete result.status;
    else result.status = old.status;
  }
  switch (keyOf(info)) {
    case '/Service':
      prepareServiceForUpdate(result as Service, old as Service);
      break;
    case '/Namespace': {
      const { finalizers } = (old.spec ?? {}) as { finalizers?: string[] };
      result.spec = { ...(result.spec as object | undefined), ...(finalizers === undefined ? {} : { finalizers }) };
      labelNamespace(result);
      break;
    }
    case '/Node':
      if (!(old as Node).spec?.configSource) delete (result as Node).spec?.configSource;
      break;
    case '/PersistentVolumeClaim':
      settleDataSource(result as PersistentVolumeClaim, old as PersistentVolumeClaim);
      break;
    case 'certificates.k8s.io/CertificateSigningRequest':
      result.spec = old.spec;
      break;
    default:
  }
  return result;
}

/**
 * Prepares a decoded and defaulted object (owned by the caller; its metadata is changed in place) to replace `old`
 * through the resource itself (`''`) or a subresource that takes the whole object: `status`, `ephemeralcontainers`,
 * `resize`, `finalize`, `approval`. Returns the object to validate and store, which shares the parts it keeps with
 * `old`.
 */
export function prepareForUpdate(
  info: ResourceInfo,
  object: KubeObject,
  old: KubeObject,
  subresource: string,
): KubeObject {
  keepSystemFields(object.metadata, old.metadata);
  dropDisabledFields(info, object, old);
  if (subresource === 'status') return prepareStatusUpdate(info, object, old);
  return subresource === '' ? prepareWholeUpdate(info, object, old) : prepareOtherUpdate(subresource, object, old);
}

/**
 * Raises the generation of a prepared update, in place, if the desired state has changed. Call it after mutating
 * admission, which may restore what the client left out.
 */
export function countGeneration(info: ResourceInfo, object: KubeObject, old: KubeObject, subresource: string): void {
  if (subresource === 'status') return;
  // A CSIDriver has no generation until its first change.
  if ((hasGeneration(info) || keyOf(info) === 'storage.k8s.io/CSIDriver') && asksForMore(info, object, old)) {
    object.metadata.generation = (old.metadata.generation ?? 0) + 1;
  }
}
