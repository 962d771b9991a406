/** What a pod needs of its node beyond Kubernetes 1.32, and whether a node has it. The scheduler, admission and the kubelet ask the same. */
import type { DeepReadonly } from './object.js';
import type { Container, NodeStatus, PodSpec } from './types/core-v1.js';

type Spec = DeepReadonly<PodSpec>;
type Status = DeepReadonly<NodeStatus>;

export interface NodeFeature {
  /** Upstream's feature gate. */
  readonly name: string;
  /** The part of a pod that needs it. */
  readonly field: string;
  isUsed(spec: Spec, containers: readonly DeepReadonly<Container>[]): boolean;
  /** Of a node whose kubelet knows the feature; absent when every such node has it. */
  isSupported?(status: Status): boolean;
}

const handlerFeatures = ({ runtimeHandlers }: Status) => runtimeHandlers?.find(({ name }) => !name)?.features;

export const declares = (status: Status | undefined, name: string): boolean =>
  !isOldNode(status) && (status?.declaredFeatures?.includes(name) ?? false);

/** For what depends on skein's runtime and has no field upstream. Other kubelets always have it. */
const declaredBySkein = (name: string) => (status: Status) =>
  declares(status, name) || !status.nodeInfo?.kubeletVersion?.includes('skein');

/** Such a kubelet ignores the fields. After a rollback it also leaves what a newer one has declared. */
const isOldNode = (status: Status | undefined): boolean =>
  status?.nodeInfo?.kubeletVersion?.startsWith('v1.32.') ?? false;

export const hasPodLevelResources = (spec: Spec | undefined): boolean =>
  Object.keys(spec?.resources?.requests ?? {}).length + Object.keys(spec?.resources?.limits ?? {}).length > 0;

const RECURSIVE_READ_ONLY: NodeFeature = {
  name: 'RecursiveReadOnlyMounts',
  field: 'recursiveReadOnly: Enabled',
  isUsed: (_, containers) =>
    containers.some(({ volumeMounts }) => volumeMounts?.some((mount) => mount.recursiveReadOnly === 'Enabled')),
  isSupported: (status) => handlerFeatures(status)?.recursiveReadOnlyMounts !== false,
};

const FEATURES: readonly NodeFeature[] = [
  {
    name: 'UserNamespacesSupport',
    field: 'hostUsers: false',
    isUsed: (spec) => spec.hostUsers === false,
    isSupported: (status) => handlerFeatures(status)?.userNamespaces === true,
  },
  {
    name: 'SupplementalGroupsPolicy',
    field: 'supplementalGroupsPolicy: Strict',
    isUsed: (spec) => spec.securityContext?.supplementalGroupsPolicy === 'Strict',
    isSupported: (status) => status.features?.supplementalGroupsPolicy === true,
  },
  RECURSIVE_READ_ONLY,
  {
    name: 'ImageVolume',
    field: 'image volumes',
    isUsed: (spec) => spec.volumes?.some(({ image }) => image !== undefined) ?? false,
    isSupported: declaredBySkein('ImageVolume'),
  },
  {
    name: 'PodLevelResources',
    field: 'pod-level resources',
    isUsed: hasPodLevelResources,
    isSupported: declaredBySkein('PodLevelResources'),
  },
  {
    name: 'RestartAllContainersOnContainerExits',
    field: 'the action RestartAllContainers',
    isUsed: (_, containers) =>
      containers.some((one) => one.restartPolicyRules?.some(({ action }) => action === 'RestartAllContainers')),
    isSupported: (status) => declares(status, 'RestartAllContainersOnContainerExits'),
  },
  {
    name: 'ContainerRestartRules',
    field: 'restart policies of containers',
    isUsed: (spec) =>
      (spec.containers ?? []).some(({ restartPolicy }) => restartPolicy !== undefined) ||
      (spec.initContainers ?? []).some(({ restartPolicy = 'Always' }) => restartPolicy !== 'Always'),
  },
  {
    name: 'EnvFiles',
    field: 'fileKeyRef',
    isUsed: (_, containers) => containers.some(({ env }) => env?.some(({ valueFrom }) => valueFrom?.fileKeyRef)),
  },
  { name: 'HostnameOverride', field: 'hostnameOverride', isUsed: (spec) => Boolean(spec.hostnameOverride) },
];

export function neededFeatures(spec: Spec | undefined): NodeFeature[] {
  if (!spec) return [];
  const containers = [...(spec.initContainers ?? []), ...(spec.containers ?? []), ...(spec.ephemeralContainers ?? [])];
  return FEATURES.filter((feature) => feature.isUsed(spec, containers));
}

/** The first of them that the node lacks. */
export function missingFeature(needed: readonly NodeFeature[], status: Status = {}): NodeFeature | undefined {
  return needed.find((feature) => {
    // Those kubelets have recursive read-only mounts where their runtime does, but do not say so.
    if (isOldNode(status) && feature !== RECURSIVE_READ_ONLY) return true;
    return feature.isSupported?.(status) === false;
  });
}
