/** Names of resources. The registry of what exists (from `api/data/` and CustomResourceDefinitions) is `api/schema`. */
import type { MutatingAdmissionPolicy, MutatingAdmissionPolicyBinding } from './types/admissionregistration-v1.js';
import type { CustomResourceDefinition } from './types/apiextensions-v1.js';
import type { APIService } from './types/apiregistration-v1.js';
import type { ControllerRevision, DaemonSet, Deployment, ReplicaSet, StatefulSet } from './types/apps-v1.js';
import type { HorizontalPodAutoscaler } from './types/autoscaling-v2.js';
import type { CronJob, Job } from './types/batch-v1.js';
import type { Lease } from './types/coordination-v1.js';
import type {
  ConfigMap,
  Endpoints,
  Event,
  Namespace,
  Node,
  PersistentVolume,
  PersistentVolumeClaim,
  Pod,
  ReplicationController,
  ResourceQuota,
  Secret,
  Service,
  ServiceAccount,
} from './types/core-v1.js';
import type { EndpointSlice } from './types/discovery-v1.js';
import type { FlowSchema, PriorityLevelConfiguration } from './types/flowcontrol-v1.js';
import type { IPAddress, Ingress, IngressClass, NetworkPolicy, ServiceCIDR } from './types/networking-v1.js';
import type { PodDisruptionBudget } from './types/policy-v1.js';
import type { DeviceClass, ResourceClaim, ResourceClaimTemplate, ResourceSlice } from './types/resource-v1.js';
import type {
  CSIDriver,
  CSINode,
  CSIStorageCapacity,
  StorageClass,
  VolumeAttachment,
  VolumeAttributesClass,
} from './types/storage-v1.js';
import type { KubeObject } from './object.js';

/** A resource whatever its version, whose objects are of type `T`. The core group is the empty string. */
export interface GroupResource<T extends KubeObject = KubeObject> {
  readonly group: string;
  /** The plural, lower case: `pods`. */
  readonly resource: string;
  /** Never set: it carries `T` for the compiler. */
  readonly objectType?: T;
}

/** A resource as components name it. */
export interface ResourceRef<T extends KubeObject = KubeObject> extends GroupResource<T> {
  readonly version: string;
  readonly kind: string;
  readonly namespaced: boolean;
}

const ref = <T extends KubeObject>(
  group: string,
  version: string,
  resource: string,
  kind: string,
  namespaced = true,
): ResourceRef<T> => Object.freeze({ group, version, resource, kind, namespaced });

export const NAMESPACES = ref<Namespace>('', 'v1', 'namespaces', 'Namespace', false);
export const NODES = ref<Node>('', 'v1', 'nodes', 'Node', false);
export const PODS = ref<Pod>('', 'v1', 'pods', 'Pod');
export const SERVICES = ref<Service>('', 'v1', 'services', 'Service');
export const ENDPOINTS = ref<Endpoints>('', 'v1', 'endpoints', 'Endpoints');
export const CONFIGMAPS = ref<ConfigMap>('', 'v1', 'configmaps', 'ConfigMap');
export const SECRETS = ref<Secret>('', 'v1', 'secrets', 'Secret');
export const SERVICEACCOUNTS = ref<ServiceAccount>('', 'v1', 'serviceaccounts', 'ServiceAccount');
export const RESOURCEQUOTAS = ref<ResourceQuota>('', 'v1', 'resourcequotas', 'ResourceQuota');
export const EVENTS = ref<Event>('', 'v1', 'events', 'Event');
export const DEPLOYMENTS = ref<Deployment>('apps', 'v1', 'deployments', 'Deployment');
export const HORIZONTALPODAUTOSCALERS = ref<HorizontalPodAutoscaler>(
  'autoscaling',
  'v2',
  'horizontalpodautoscalers',
  'HorizontalPodAutoscaler',
);
export const REPLICATION_CONTROLLERS = ref<ReplicationController>(
  '',
  'v1',
  'replicationcontrollers',
  'ReplicationController',
);
export const REPLICASETS = ref<ReplicaSet>('apps', 'v1', 'replicasets', 'ReplicaSet');
export const STATEFULSETS = ref<StatefulSet>('apps', 'v1', 'statefulsets', 'StatefulSet');
export const DAEMONSETS = ref<DaemonSet>('apps', 'v1', 'daemonsets', 'DaemonSet');
export const CONTROLLERREVISIONS = ref<ControllerRevision>('apps', 'v1', 'controllerrevisions', 'ControllerRevision');
export const PODDISRUPTIONBUDGETS = ref<PodDisruptionBudget>(
  'policy',
  'v1',
  'poddisruptionbudgets',
  'PodDisruptionBudget',
);
export const JOBS = ref<Job>('batch', 'v1', 'jobs', 'Job');
export const CRONJOBS = ref<CronJob>('batch', 'v1', 'cronjobs', 'CronJob');
export const ENDPOINTSLICES = ref<EndpointSlice>('discovery.k8s.io', 'v1', 'endpointslices', 'EndpointSlice');
export const INGRESSES = ref<Ingress>('networking.k8s.io', 'v1', 'ingresses', 'Ingress');
export const INGRESSCLASSES = ref<IngressClass>('networking.k8s.io', 'v1', 'ingressclasses', 'IngressClass', false);
export const NETWORKPOLICIES = ref<NetworkPolicy>('networking.k8s.io', 'v1', 'networkpolicies', 'NetworkPolicy');
export const LEASES = ref<Lease>('coordination.k8s.io', 'v1', 'leases', 'Lease');
export const PERSISTENTVOLUMES = ref<PersistentVolume>('', 'v1', 'persistentvolumes', 'PersistentVolume', false);
export const PERSISTENTVOLUMECLAIMS = ref<PersistentVolumeClaim>(
  '',
  'v1',
  'persistentvolumeclaims',
  'PersistentVolumeClaim',
);
export const STORAGECLASSES = ref<StorageClass>('storage.k8s.io', 'v1', 'storageclasses', 'StorageClass', false);
export const VOLUMEATTACHMENTS = ref<VolumeAttachment>(
  'storage.k8s.io',
  'v1',
  'volumeattachments',
  'VolumeAttachment',
  false,
);
export const CSINODES = ref<CSINode>('storage.k8s.io', 'v1', 'csinodes', 'CSINode', false);
export const CSISTORAGECAPACITIES = ref<CSIStorageCapacity>(
  'storage.k8s.io',
  'v1',
  'csistoragecapacities',
  'CSIStorageCapacity',
);
export const CSIDRIVERS = ref<CSIDriver>('storage.k8s.io', 'v1', 'csidrivers', 'CSIDriver', false);
export const CUSTOMRESOURCEDEFINITIONS = ref<CustomResourceDefinition>(
  'apiextensions.k8s.io',
  'v1',
  'customresourcedefinitions',
  'CustomResourceDefinition',
  false,
);
export const APISERVICES = ref<APIService>('apiregistration.k8s.io', 'v1', 'apiservices', 'APIService', false);
export const FLOWSCHEMAS = ref<FlowSchema>('flowcontrol.apiserver.k8s.io', 'v1', 'flowschemas', 'FlowSchema', false);
export const PRIORITYLEVELCONFIGURATIONS = ref<PriorityLevelConfiguration>(
  'flowcontrol.apiserver.k8s.io',
  'v1',
  'prioritylevelconfigurations',
  'PriorityLevelConfiguration',
  false,
);
export const MUTATINGADMISSIONPOLICIES = ref<MutatingAdmissionPolicy>(
  'admissionregistration.k8s.io',
  'v1',
  'mutatingadmissionpolicies',
  'MutatingAdmissionPolicy',
  false,
);
export const MUTATINGADMISSIONPOLICYBINDINGS = ref<MutatingAdmissionPolicyBinding>(
  'admissionregistration.k8s.io',
  'v1',
  'mutatingadmissionpolicybindings',
  'MutatingAdmissionPolicyBinding',
  false,
);
export const SERVICECIDRS = ref<ServiceCIDR>('networking.k8s.io', 'v1', 'servicecidrs', 'ServiceCIDR', false);
export const IPADDRESSES = ref<IPAddress>('networking.k8s.io', 'v1', 'ipaddresses', 'IPAddress', false);
export const VOLUMEATTRIBUTESCLASSES = ref<VolumeAttributesClass>(
  'storage.k8s.io',
  'v1',
  'volumeattributesclasses',
  'VolumeAttributesClass',
  false,
);
export const DEVICECLASSES = ref<DeviceClass>('resource.k8s.io', 'v1', 'deviceclasses', 'DeviceClass', false);
export const RESOURCECLAIMS = ref<ResourceClaim>('resource.k8s.io', 'v1', 'resourceclaims', 'ResourceClaim');
export const RESOURCECLAIMTEMPLATES = ref<ResourceClaimTemplate>(
  'resource.k8s.io',
  'v1',
  'resourceclaimtemplates',
  'ResourceClaimTemplate',
);
export const RESOURCESLICES = ref<ResourceSlice>('resource.k8s.io', 'v1', 'resourceslices', 'ResourceSlice', false);

/** `v1` or `group/version`. */
export const apiVersionOf = ({ group, version }: { group: string; version: string }) =>
  group ? `${group}/${version}` : version;

/** `pods` or `deployments.apps`. */
export const groupResourceOf = ({ group, resource }: { group: string; resource: string }) =>
  group ? `${resource}.${group}` : resource;
