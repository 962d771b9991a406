/** Nodes that are not full skein agents on Linux, and which pods they can run. Pure. */
import type { DeepReadonly } from '../object.js';
import type { LabelMap } from '../selectors/node.js';
import type { Node, PodSpec } from '../types/core-v1.js';

/** On nodes that are not peers, whose liveness therefore comes from their Lease. The value names what runs them. */
export const KUBELET_LABEL = 'skein.dev/kubelet';
export const UPSTREAM_KUBELET = 'upstream';
export const OS_LABEL = 'kubernetes.io/os';

/** While this ConfigMap exists, upstream kubelets can join. It gives them the routes and the addresses of the API. */
export const KUBELET_NODES = Object.freeze({ namespace: 'kube-system', name: 'kubelet-nodes' });
/** The user as which peers call upstream kubelets. */
export const KUBELET_CLIENT_USER = 'skein:kubelet-client';
/** Every peer's certificate has this name. On a node with an upstream kubelet, /etc/hosts resolves it to all peers. */
export const API_HOST_NAME = 'kubernetes';

/** A peer has its own certificate. Another one issued in its name would expose the Secrets of its pods. */
export const isPeerNode = (node: Node | undefined): boolean =>
  node !== undefined &&
  node.metadata.labels?.[KUBELET_LABEL] === undefined &&
  node.status?.nodeInfo?.kubeletVersion.includes('skein') === true;

export const isUpstreamKubelet = (labels: LabelMap | undefined): boolean =>
  labels?.[KUBELET_LABEL] === UPSTREAM_KUBELET;

/**
 * Whether a pod is meant for the operating system of a node. Images do not say what they need, so a pod that names no
 * system is taken for a Linux pod; one that selects nodes by the label is left to its selector.
 */
export function suitsOperatingSystem(spec: DeepReadonly<PodSpec> | undefined, labels: LabelMap): boolean {
  const system = labels[OS_LABEL] ?? 'linux';
  if (spec?.os) return spec.os.name === system;
  if (system === 'linux' || spec?.nodeSelector?.[OS_LABEL] !== undefined) return true;
  const terms = spec?.affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution?.nodeSelectorTerms ?? [];
  return terms.some(({ matchExpressions = [] }) => matchExpressions.some(({ key }) => key === OS_LABEL));
}
