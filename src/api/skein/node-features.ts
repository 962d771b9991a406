/**
 * What a pod needs of its node beyond Kubernetes 1.32, and whether a node has it. The scheduler, admission and the
 * kubelet ask the same.
 */
import { SERVED_MINOR } from '../features/gates.js';
import type { DeepReadonly } from '../object.js';
import type { Container, NodeStatus, PodSpec } from '../types/core-v1.js';
import { handlerWordsOf } from './hidden-words.js';

type Spec = DeepReadonly<PodSpec>;
type Status = DeepReadonly<NodeStatus>;

export interface NodeFeature {
  /** Upstream's feature gate. */
  readonly name: string;
  /** The first minor release that has it on by default. */
  readonly since: number;
  /** The part of a pod that needs it. */
  readonly field: string;
  isUsed(spec: Spec, containers: readonly DeepReadonly<Container>[]): boolean;
  /** Whether a node whose kubelet knows the feature supports it; absent if every such node does. */
  isSupported?(status: Status): boolean;
}

const handlerFeatures = ({ runtimeHandlers }: Status) => runtimeHandlers?.find(({ name }) => !name)?.features;

export const declares = (status: Status | undefined, name: string): boolean =>
  !isOldNode(status) && (status?.declaredFeatures?.includes(name) ?? false);

/**
 * The check for features that depend on skein's runtime and have no field upstream. Other kubelets always have them.
 */
const declaredBySkein = (name: string) => (status: Status) =>
  declares(status, name) || !status.nodeInfo?.kubeletVersion?.includes('skein');

/** The minor version of the node's kubelet; a node that does not say has the newest. */
const minorOf = (status: Status | undefined): number =>
  Number(/^v1\.(\d+)\./.exec(status?.nodeInfo?.kubeletVersion ?? '')?.[1] ?? SERVED_MINOR);

/** An old upstream kubelet may ignore fields. After a downgrade it leaves in place what a newer one has declared. */
export const isOldNode = (status: Status | undefined): boolean => minorOf(status) < SERVED_MINOR;

export const hasPodLevelResources = (spec: Spec | undefined): boolean =>
  Object.keys(spec?.resources?.requests ?? {}).length + Object.keys(spec?.resources?.limits ?? {}).length > 0;

const FEATURES: readonly NodeFeature[] = [
  {
    name: 'UserNamespacesSupport',
    since: 33,
    field: 'hostUsers: false',
    isUsed: (spec) => spec.hostUsers === false,
    isSupported: (status) => handlerFeatures(status)?.userNamespaces === true,
  },
  {
    name: 'SupplementalGroupsPolicy',
    since: 33,
    field: 'supplementalGroupsPolicy: Strict',
    isUsed: (spec) => spec.securityContext?.supplementalGroupsPolicy === 'Strict',
    isSupported: (status) => status.features?.supplementalGroupsPolicy === true,
  },
  {
    name: 'RecursiveReadOnlyMounts',
    since: 31,
    field: 'recursiveReadOnly: Enabled',
    isUsed: (_, containers) =>
      containers.some(({ volumeMounts }) => volumeMounts?.some((mount) => mount.recursiveReadOnly === 'Enabled')),
    // A kubelet whose runtime lists no handlers does not say.
    isSupported: (status) => handlerFeatures(status)?.recursiveReadOnlyMounts !== false,
  },
  {
    name: 'ImageVolume',
    since: 35,
    field: 'image volumes',
    isUsed: (spec) => spec.volumes?.some(({ image }) => image !== undefined) ?? false,
    isSupported: declaredBySkein('ImageVolume'),
  },
  {
    name: 'PodLevelResources',
    since: 34,
    field: 'pod-level resources',
    isUsed: hasPodLevelResources,
    isSupported: declaredBySkein('PodLevelResources'),
  },
  {
    name: 'RestartAllContainersOnContainerExits',
    since: 36,
    field: 'the action RestartAllContainers',
    isUsed: (_, containers) =>
      containers.some((one) => one.restartPolicyRules?.some(({ action }) => action === 'RestartAllContainers')),
    isSupported: (status) => declares(status, 'RestartAllContainersOnContainerExits'),
  },
  {
    name: 'ContainerRestartRules',
    since: 35,
    field: 'restart policies of containers',
    isUsed: (spec) =>
      (spec.containers ?? []).some(({ restartPolicy }) => restartPolicy !== undefined) ||
      (spec.initContainers ?? []).some(({ restartPolicy = 'Always' }) => restartPolicy !== 'Always'),
  },
  {
    name: 'EnvFiles',
    since: 35,
    field: 'fileKeyRef',
    isUsed: (_, containers) => containers.some(({ env }) => env?.some(({ valueFrom }) => valueFrom?.fileKeyRef)),
  },
  { name: 'HostnameOverride', since: 35, field: 'hostnameOverride', isUsed: (spec) => Boolean(spec.hostnameOverride) },
  {
    name: 'HiddenWords',
    since: 0,
    field: 'the health checks and hooks of skein up',
    isUsed: (_, containers) => containers.some((one) => one.envFrom !== undefined && handlerWordsOf(one).length > 0),
    isSupported: ({ nodeInfo }) => !nodeInfo?.kubeletVersion || nodeInfo.kubeletVersion.includes('skein'),
  },
];

export function neededFeatures(spec: Spec | undefined): NodeFeature[] {
  if (!spec) return [];
  const containers = [...(spec.initContainers ?? []), ...(spec.containers ?? []), ...(spec.ephemeralContainers ?? [])];
  return FEATURES.filter((feature) => feature.isUsed(spec, containers));
}

/** The first of them that the node lacks. */
export function missingFeature(needed: readonly NodeFeature[], status: Status = {}): NodeFeature | undefined {
  return needed.find((feature) => minorOf(status) < feature.since || feature.isSupported?.(status) === false);
}
