/** What a Node's metadata and spec say because of this machine's settings. Pure. */
import {
  asksForProvider,
  CLOUD_PROVIDER,
  INTERNAL_IPS,
  OWN_PROVIDER,
  PROVIDED_NODE_IP,
  UNINITIALIZED_TAINT,
} from '../../api/cloud-nodes.js';
import type { Node, NodeAddress, Taint } from '../../api/types/core-v1.js';

export interface NodeIdentityOptions {
  readonly nodeName: string;
  /** IPv4 first. */
  readonly addresses: readonly string[];
  readonly labels?: Readonly<Record<string, string>>;
  readonly annotations?: Readonly<Record<string, string>>;
  /** Taints that are applied only at the first registration. */
  readonly taints?: readonly Taint[];
  readonly providerId?: string | undefined;
  /**
   * With an external cloud provider: the address on this machine's interface, which may differ from a NAT address in
   * `addresses`.
   */
  readonly providedAddress?: string | undefined;
}

function labelsOf({ nodeName, labels }: NodeIdentityOptions, architecture: string): Record<string, string> {
  return {
    ...labels,
    'beta.kubernetes.io/arch': architecture,
    'beta.kubernetes.io/os': 'linux',
    'kubernetes.io/arch': architecture,
    'kubernetes.io/hostname': nodeName,
    'kubernetes.io/os': 'linux',
  };
}

function annotationsOf({ annotations, addresses, providedAddress }: NodeIdentityOptions): Record<string, string> {
  if (providedAddress === undefined) return { ...annotations };
  return {
    ...annotations,
    [CLOUD_PROVIDER]: 'external',
    [INTERNAL_IPS]: addresses.join(),
    [PROVIDED_NODE_IP]: providedAddress,
  };
}

export function newNode(options: NodeIdentityOptions, architecture: string): Node {
  const { nodeName, providerId, providedAddress } = options;
  const taints = [...(options.taints ?? []), ...(providedAddress === undefined ? [] : [UNINITIALIZED_TAINT])];
  return {
    apiVersion: 'v1',
    kind: 'Node',
    metadata: { name: nodeName, labels: labelsOf(options, architecture), annotations: annotationsOf(options) },
    spec: { ...(taints.length > 0 ? { taints } : {}), ...(providerId ? { providerID: providerId } : {}) },
  };
}

const missingFrom = (present: Readonly<Record<string, string>> | undefined, wanted: Record<string, string>) =>
  Object.entries(wanted).filter(([key, value]) => present?.[key] !== value);

/** The merge patch that brings a registered Node up to date; undefined if it needs none. */
export function identityPatch(present: Node, options: NodeIdentityOptions, architecture: string): object | undefined {
  const labels = missingFrom(present.metadata.labels, labelsOf(options, architecture));
  const leavesProvider = options.providedAddress === undefined && asksForProvider(present);
  const removed = leavesProvider ? [CLOUD_PROVIDER, INTERNAL_IPS, PROVIDED_NODE_IP] : [];
  const annotations = [
    ...removed.map((key) => [key, null] as const),
    ...missingFrom(present.metadata.annotations, annotationsOf(options)),
  ];
  const { providerID = '' } = present.spec ?? {};
  const isSettable = providerID === '' || providerID.startsWith(OWN_PROVIDER);
  const setsId = options.providerId !== undefined && options.providerId !== providerID && isSettable;
  if (labels.length === 0 && annotations.length === 0 && !setsId) return undefined;
  return {
    metadata: {
      ...(labels.length > 0 ? { labels: Object.fromEntries(labels) } : {}),
      ...(annotations.length > 0 ? { annotations: Object.fromEntries<string | null>(annotations) } : {}),
    },
    ...(setsId ? { spec: { providerID: options.providerId } } : {}),
  };
}

/**
 * A cloud provider owns the addresses. The node only writes the first ones, so that it can be reached before the
 * provider runs.
 */
export function statusAddresses(present: Node, options: NodeIdentityOptions): NodeAddress[] {
  const known = present.status?.addresses ?? [];
  if (options.providedAddress !== undefined && known.length > 0) return known;
  return [
    ...options.addresses.map((address) => ({ type: 'InternalIP', address })),
    { type: 'Hostname', address: options.nodeName },
  ];
}
