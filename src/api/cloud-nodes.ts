/** The names for a Node's cloud provider information that the node, admission and the controllers share. Pure. */
import type { DeepReadonly } from './object.js';
import { isReady } from './readiness.js';
import type { Node } from './types/core-v1.js';

/** Set to `external` by an agent with that `cloudProvider` setting. */
export const CLOUD_PROVIDER = 'skein.dev/cloud-provider';
/** The addresses of such a node, separated by commas: its provider may change or remove those in the status. */
export const INTERNAL_IPS = 'skein.dev/internal-ips';
/** The address that a provider keeps in the status. The cloud must know it, or the node stays uninitialized. */
export const PROVIDED_NODE_IP = 'alpha.kubernetes.io/provided-node-ip';

export const UNINITIALIZED_TAINT = Object.freeze({
  key: 'node.cloudprovider.kubernetes.io/uninitialized',
  value: 'true',
  effect: 'NoSchedule',
} as const);

/** The scheme of the provider IDs of machines that belong to no cloud provider. */
export const OWN_PROVIDER = 'skein://';

export const EXCLUDED_FROM_BALANCERS = 'node.kubernetes.io/exclude-from-external-load-balancers';
/**
 * The value of that label on such machines. A provider fails on a node that it does not know; skein's own load balancer
 * uses them.
 */
export const NOT_IN_CLOUD = 'not-in-cloud';

const POWERED_OFF_TAINTS = new Set(['node.cloudprovider.kubernetes.io/shutdown', 'node.kubernetes.io/out-of-service']);

type AnyNode = DeepReadonly<Node>;

export const asksForProvider = ({ metadata }: AnyNode): boolean =>
  metadata.annotations?.[CLOUD_PROVIDER] === 'external';

export const hasOwnProviderId = ({ spec }: AnyNode): boolean => spec?.providerID?.startsWith(OWN_PROVIDER) === true;

/** An upstream kubelet with an external provider has the taint at first, and a provider ID afterwards. */
export const belongsToProvider = (node: AnyNode): boolean =>
  asksForProvider(node) ||
  (Boolean(node.spec?.providerID) && !hasOwnProviderId(node)) ||
  (node.spec?.taints ?? []).some(({ key }) => key === UNINITIALIZED_TAINT.key);

/** Whether the node's provider or an administrator has marked the machine as powered off. */
export const isPoweredOff = (node: AnyNode): boolean =>
  !isReady(node) && (node.spec?.taints ?? []).some(({ key }) => POWERED_OFF_TAINTS.has(key));

/** The addresses at which skein reaches a node, IPv4 first. They are not validated. */
export function internalIps(node: AnyNode): string[] {
  const own = asksForProvider(node) ? node.metadata.annotations?.[INTERNAL_IPS] : undefined;
  if (own !== undefined) return own.split(',', 2);
  return (node.status?.addresses ?? []).flatMap(({ type, address }) => (type === 'InternalIP' ? [address] : []));
}
