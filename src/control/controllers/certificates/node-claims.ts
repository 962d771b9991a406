/**
 * Which certificates a kubelet gets without a person's approval. The cluster's CA also signs the certificates of the
 * API, so a kubelet must get no name or address by which clients know a peer, a Service or another node. Pure.
 */
import { contains, parseCidr, parseIp } from '../../../base/ipv4.js';
import type { ParsedRequest } from '../../../api/certificates/pkcs10.js';
import { internalIps } from '../../../api/cloud-nodes.js';
import { isPeerNode, KUBELET_LABEL } from '../../../api/skein/node-kinds.js';
import type { Node } from '../../../api/types/core-v1.js';

export interface ClusterNames {
  readonly nodes: readonly Node[];
  /** Addresses of the API, and the ranges of Services and pods, as IPv4 addresses or CIDR ranges. */
  readonly reserved: readonly string[];
}

const addressesOf = (node: Node) => [
  ...internalIps(node),
  ...(node.status?.addresses ?? []).map(({ address }) => address),
];

function isReservedName(name: string, others: readonly Node[]): boolean {
  const labels = name.split('.');
  const [first = ''] = labels;
  if (first === 'localhost' || first === 'kubernetes' || labels.includes('svc')) return true;
  // A peer's certificate has its host name in each search domain.
  return others.some((other) => isPeerNode(other) && other.metadata.name?.split('.')[0] === first);
}

function isReservedAddress(address: string, reserved: readonly string[]): boolean {
  const ip = parseIp(address);
  if (ip === undefined) return address === '::1' || address.startsWith('::ffff:');
  return ['127.0.0.0/8', ...reserved].some((range) => {
    const cidr = parseCidr(range.includes('/') ? range : `${range}/32`);
    return cidr !== undefined && contains(cidr, ip);
  });
}

/** Why a node may not have this serving certificate; undefined if it may. */
export function servingProblem(
  nodeName: string,
  { dnsNames, ips }: Pick<ParsedRequest, 'dnsNames' | 'ips'>,
  { nodes, reserved }: ClusterNames,
): string | undefined {
  const node = nodes.find(({ metadata }) => metadata.name === nodeName);
  if (node?.metadata.labels?.[KUBELET_LABEL] === undefined) return `no kubelet has registered the node ${nodeName}`;
  const others = nodes.filter((other) => other !== node);
  const name = dnsNames.find((one) => one !== nodeName || isReservedName(one, others));
  if (name !== undefined) return `the name ${name} is not this node's alone`;
  const [own, taken] = [new Set(addressesOf(node)), new Set(others.flatMap(addressesOf))];
  const address = ips.find((ip) => !own.has(ip) || taken.has(ip) || isReservedAddress(ip, reserved));
  return address === undefined ? undefined : `the address ${address} is not this node's alone`;
}
