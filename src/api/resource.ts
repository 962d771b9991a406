/** Names of resources. The registry of what exists (from `api/data/` and CustomResourceDefinitions) is `api/schema`. */

/** A resource as components name it. The core group is the empty string. */
export interface ResourceRef {
  readonly group: string;
  readonly version: string;
  /** The plural, lower case: `pods`. */
  readonly resource: string;
  readonly kind: string;
  readonly namespaced: boolean;
}

const ref = (group: string, version: string, resource: string, kind: string, namespaced = true): ResourceRef =>
  Object.freeze({ group, version, resource, kind, namespaced });

export const NAMESPACES = ref('', 'v1', 'namespaces', 'Namespace', false);
export const NODES = ref('', 'v1', 'nodes', 'Node', false);
export const PODS = ref('', 'v1', 'pods', 'Pod');
export const SERVICES = ref('', 'v1', 'services', 'Service');
export const ENDPOINTS = ref('', 'v1', 'endpoints', 'Endpoints');
export const CONFIGMAPS = ref('', 'v1', 'configmaps', 'ConfigMap');
export const SECRETS = ref('', 'v1', 'secrets', 'Secret');
export const SERVICEACCOUNTS = ref('', 'v1', 'serviceaccounts', 'ServiceAccount');
export const RESOURCEQUOTAS = ref('', 'v1', 'resourcequotas', 'ResourceQuota');
export const EVENTS = ref('', 'v1', 'events', 'Event');
export const DEPLOYMENTS = ref('apps', 'v1', 'deployments', 'Deployment');
export const HORIZONTALPODAUTOSCALERS = ref('autoscaling', 'v2', 'horizontalpodautoscalers', 'HorizontalPodAutoscaler');
export const REPLICATION_CONTROLLERS = ref('', 'v1', 'replicationcontrollers', 'ReplicationController');
export const REPLICASETS = ref('apps', 'v1', 'replicasets', 'ReplicaSet');
export const STATEFULSETS = ref('apps', 'v1', 'statefulsets', 'StatefulSet');
export const DAEMONSETS = ref('apps', 'v1', 'daemonsets', 'DaemonSet');
export const CONTROLLERREVISIONS = ref('apps', 'v1', 'controllerrevisions', 'ControllerRevision');
export const PODDISRUPTIONBUDGETS = ref('policy', 'v1', 'poddisruptionbudgets', 'PodDisruptionBudget');
export const JOBS = ref('batch', 'v1', 'jobs', 'Job');
export const CRONJOBS = ref('batch', 'v1', 'cronjobs', 'CronJob');
export const ENDPOINTSLICES = ref('discovery.k8s.io', 'v1', 'endpointslices', 'EndpointSlice');
export const INGRESSES = ref('networking.k8s.io', 'v1', 'ingresses', 'Ingress');
export const INGRESSCLASSES = ref('networking.k8s.io', 'v1', 'ingressclasses', 'IngressClass', false);
export const NETWORKPOLICIES = ref('networking.k8s.io', 'v1', 'networkpolicies', 'NetworkPolicy');
export const LEASES = ref('coordination.k8s.io', 'v1', 'leases', 'Lease');
export const PERSISTENTVOLUMES = ref('', 'v1', 'persistentvolumes', 'PersistentVolume', false);
export const PERSISTENTVOLUMECLAIMS = ref('', 'v1', 'persistentvolumeclaims', 'PersistentVolumeClaim');
export const STORAGECLASSES = ref('storage.k8s.io', 'v1', 'storageclasses', 'StorageClass', false);
export const VOLUMEATTACHMENTS = ref('storage.k8s.io', 'v1', 'volumeattachments', 'VolumeAttachment', false);
export const CSINODES = ref('storage.k8s.io', 'v1', 'csinodes', 'CSINode', false);
export const CSISTORAGECAPACITIES = ref('storage.k8s.io', 'v1', 'csistoragecapacities', 'CSIStorageCapacity');
export const CSIDRIVERS = ref('storage.k8s.io', 'v1', 'csidrivers', 'CSIDriver', false);
export const CUSTOMRESOURCEDEFINITIONS = ref(
  'apiextensions.k8s.io',
  'v1',
  'customresourcedefinitions',
  'CustomResourceDefinition',
  false,
);
export const APISERVICES = ref('apiregistration.k8s.io', 'v1', 'apiservices', 'APIService', false);
export const FLOWSCHEMAS = ref('flowcontrol.apiserver.k8s.io', 'v1', 'flowschemas', 'FlowSchema', false);
export const PRIORITYLEVELCONFIGURATIONS = ref(
  'flowcontrol.apiserver.k8s.io',
  'v1',
  'prioritylevelconfigurations',
  'PriorityLevelConfiguration',
  false,
);
export const MUTATINGADMISSIONPOLICIES = ref(
  'admissionregistration.k8s.io',
  'v1',
  'mutatingadmissionpolicies',
  'MutatingAdmissionPolicy',
  false,
);
export const MUTATINGADMISSIONPOLICYBINDINGS = ref(
  'admissionregistration.k8s.io',
  'v1',
  'mutatingadmissionpolicybindings',
  'MutatingAdmissionPolicyBinding',
  false,
);
export const SERVICECIDRS = ref('networking.k8s.io', 'v1', 'servicecidrs', 'ServiceCIDR', false);
export const IPADDRESSES = ref('networking.k8s.io', 'v1', 'ipaddresses', 'IPAddress', false);
export const VOLUMEATTRIBUTESCLASSES = ref(
  'storage.k8s.io',
  'v1',
  'volumeattributesclasses',
  'VolumeAttributesClass',
  false,
);
export const DEVICECLASSES = ref('resource.k8s.io', 'v1', 'deviceclasses', 'DeviceClass', false);
export const RESOURCECLAIMS = ref('resource.k8s.io', 'v1', 'resourceclaims', 'ResourceClaim');
export const RESOURCECLAIMTEMPLATES = ref('resource.k8s.io', 'v1', 'resourceclaimtemplates', 'ResourceClaimTemplate');
export const RESOURCESLICES = ref('resource.k8s.io', 'v1', 'resourceslices', 'ResourceSlice', false);

/** `v1` or `group/version`. */
export const apiVersionOf = ({ group, version }: { group: string; version: string }) =>
  group ? `${group}/${version}` : version;

/** `pods` or `deployments.apps`. */
export const groupResourceOf = ({ group, resource }: { group: string; resource: string }) =>
  group ? `${resource}.${group}` : resource;
