/**
 * The cluster's IPv6 addresses. They come from one prefix, which a ConfigMap holds from the moment the cluster has one:
 * at its founding or years later. Pure.
 *
 * ```
 * fd12:3456:789a::/48
 *   fd12:3456:789a:N::/64       pods of the node that has the N-th IPv4 network of the cluster
 *   fd12:3456:789a:ffff::/112   Services
 * ```
 *
 * A node's IPv6 network follows from its IPv4 network, and a pod's address from its other one: what is given once is
 * not given again.
 */
import { contains, parseCidr, parseIp, sizeOf } from '../../base/ipv4.js';
import { formatCidr6, formatIp6, parseCidr6, type Cidr6 } from '../../base/ipv6.js';
import type { ConfigMap } from '../types/core-v1.js';

export const IPV6_NAMESPACE = 'kube-system';
export const IPV6_NAME = 'skein-ipv6';
const KEY = 'prefix';

const NODE_BITS = 64;
const SERVICE_BITS = 112;

export interface ClusterIpv6 {
  /** Everything: of pods and of Services. */
  readonly prefix: string;
  readonly services: string;
}

/** Whether a cluster can have that prefix: each node takes a /64 of it. */
export function isClusterPrefix(text: string): boolean {
  const cidr = parseCidr6(text);
  return cidr !== undefined && cidr.prefix >= 48 && cidr.prefix <= 56;
}

export function ipv6ConfigMap(prefix: string): ConfigMap {
  return {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { namespace: IPV6_NAMESPACE, name: IPV6_NAME },
    // Pods and Services have addresses of it: another one would tear them apart.
    immutable: true,
    data: { [KEY]: canonical(prefix) },
  };
}

/** Undefined in a cluster of IPv4 only. */
export function clusterIpv6(map: ConfigMap | undefined): ClusterIpv6 | undefined {
  const text = map?.data?.[KEY];
  return text === undefined ? undefined : ipv6Of(text);
}

/** How a prefix is shared out; undefined when a cluster cannot have it. */
export function ipv6Of(text: string): ClusterIpv6 | undefined {
  const cidr = isClusterPrefix(text) ? parseCidr6(text) : undefined;
  if (!cidr) return undefined;
  return {
    prefix: formatCidr6(cidr),
    services: formatCidr6({ base: subnet(cidr, subnetsOf(cidr) - 1n), prefix: SERVICE_BITS }),
  };
}

/**
 * The IPv6 network of a node; undefined when the prefix has no room for its number, or the node's other one is not the
 * cluster's.
 */
export function nodeNetwork6({ prefix }: ClusterIpv6, clusterCidr: string, podCidr: string): string | undefined {
  const [all, own, cidr] = [parseCidr(clusterCidr), parseCidr(podCidr), parseCidr6(prefix)];
  if (!all || !own || !cidr || !contains(all, own.base)) return undefined;
  const index = BigInt((own.base - all.base) / sizeOf(own));
  return index < subnetsOf(cidr) - 1n ? formatCidr6({ base: subnet(cidr, index), prefix: NODE_BITS }) : undefined;
}

/** The address in a node's IPv6 network that corresponds to one in its IPv4 network. */
export function address6(network6: string, podCidr: string, address: string): string | undefined {
  const [six, four, ip] = [parseCidr6(network6), parseCidr(podCidr), parseIp(address)];
  if (!six || !four || ip === undefined || !contains(four, ip)) return undefined;
  return formatIp6(six.base + BigInt(ip - four.base));
}

const subnetsOf = ({ prefix }: Cidr6) => 1n << BigInt(NODE_BITS - prefix);
const subnet = ({ base }: Cidr6, index: bigint) => base + (index << BigInt(128 - NODE_BITS));

function canonical(prefix: string): string {
  const cidr = parseCidr6(prefix);
  return cidr ? formatCidr6(cidr) : prefix;
}
