/** The other nodes as the pod network needs them, parsed from Node objects, which their own machines write. Pure. */
import {
  ipFamilyOf,
  isSubnet,
  parseAddress,
  parseNetwork,
  prefixLength,
  quoted,
  specialRangeOf,
  type IpAddress,
  type IpNetwork,
} from '../../base/ip-address.js';
import type { Stored } from '../../api/object.js';
import type { Node } from '../../api/types/core-v1.js';
import type { Peer } from './model.js';
import { sameJson } from '../../base/same-json.js';
import { internalIps } from '../../api/cloud-nodes.js';

/** The node's InternalIP (IPv4), if it has a valid one. */
export function internalIp(node: Node): IpAddress | undefined {
  return internalIps(node)
    .flatMap((address) => parseAddress(address) ?? [])
    .find((address) => ipFamilyOf(address) === 'IPv4');
}

/** The node's IPv6 pod network, if it has a valid one. */
export const ipv6CidrOf = (node: Node): IpNetwork | undefined =>
  (node.spec?.podCIDRs ?? []).flatMap((cidr) => parseNetwork(cidr) ?? []).find((cidr) => ipFamilyOf(cidr) === 'IPv6');

/** Whether the node's kubelet is not skein's. */
export const isForeign = (node: Node): boolean => node.status?.nodeInfo?.kubeletVersion?.includes('skein') !== true;

const routingOf = (node: Node) => [internalIps(node), node.spec?.podCIDR, node.spec?.podCIDRs, isForeign(node)];

/**
 * Whether the pod network reads the same in both. Most changes of a Node are of its conditions, and a pass reads all
 * routes and rules.
 */
export const isRoutedAlike = (one: Node, other: Node): boolean => sameJson(routingOf(one), routingOf(other));

/** Where another node's pods may be: within the cluster's range and apart from this node's. */
export interface PodRanges {
  readonly cluster: string;
  readonly own: string;
}

function problemOf(cidr: IpNetwork, ranges: PodRanges): string | undefined {
  const [cluster, own] = [parseNetwork(ranges.cluster), parseNetwork(ranges.own)];
  if (cluster && !isSubnet(cidr, cluster)) return `its pod CIDR ${cidr} is outside of ${cluster}`;
  // A route needs room for its gateway.
  if (prefixLength(cidr) > (ipFamilyOf(cidr) === 'IPv4' ? 30 : 126)) return `its pod CIDR ${cidr} is too small`;
  return own && (isSubnet(cidr, own) || isSubnet(own, cidr)) ? `its pod CIDR ${cidr} overlaps this node's` : undefined;
}

/**
 * A string result is the reason why the node gets no route; undefined means that it has no address or no pod CIDR yet.
 */
export function peerOf(node: Stored<Node>, ranges: PodRanges, ranges6?: PodRanges): Peer | string | undefined {
  const [named] = internalIps(node);
  if (named === undefined || !node.spec?.podCIDR) return undefined;
  const address = internalIp(node);
  if (!address || specialRangeOf(address))
    return `its address ${quoted(address ?? named)} is not a usable IPv4 address`;
  const podCIDR = parseNetwork(node.spec.podCIDR);
  if (!podCIDR) return `its pod CIDR ${quoted(node.spec.podCIDR)} is invalid`;
  const podCIDR6 = ranges6 && ipv6CidrOf(node);
  const problem = problemOf(podCIDR, ranges) ?? (podCIDR6 && problemOf(podCIDR6, ranges6));
  return problem ?? { name: node.metadata.name, address, podCIDR, ...(podCIDR6 ? { podCIDR6 } : {}) };
}
