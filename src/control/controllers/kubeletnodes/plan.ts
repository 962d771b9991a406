/** The cluster's network settings for nodes with an upstream kubelet. Pure. */
import { formatCidr, formatIp, parseCidr, parseIp, sizeOf } from '../../../base/ipv4.js';
import type { Stored } from '../../../api/object.js';
import { internalIps } from '../../../api/cloud-nodes.js';
import { isReady } from '../../../api/readiness.js';
import type { Node, Service } from '../../../api/types/core-v1.js';
import type { EndpointSlice } from '../../../api/types/discovery-v1.js';
import type { ApiEndpoint } from '../bootstrap/controller.js';
import { MANAGED_BY, SERVICE_NAME } from '../endpointslice/plan.js';

/** `kube-dns` is local to each agent, so nodes without one use this Service. */
export const REMOTE_DNS = Object.freeze({ namespace: 'kube-system', name: 'kube-dns-remote' });
const MAX_DNS_ENDPOINTS = 16;

const DNS_PORTS = [
  { name: 'dns', port: 53, protocol: 'UDP' },
  { name: 'dns-tcp', port: 53, protocol: 'TCP' },
] as const;

/** A kubelet knows one port for all peers: the one that most of them use. */
export function commonApiPort(endpoints: readonly ApiEndpoint[]): number | undefined {
  const count = (port: number) => endpoints.filter((endpoint) => endpoint.port === port).length;
  return endpoints.map(({ port }) => port).toSorted((a, b) => count(b) - count(a) || a - b)[0];
}

/**
 * `NAME POD_RANGE ADDRESS GATEWAY FIRST_POD LAST_POD`. Addresses are parsed and formatted again: a shell script reads
 * them.
 */
function nodeLine(node: Stored<Node>): string[] {
  const range = parseCidr(node.spec?.podCIDR ?? '');
  const address = internalIps(node).flatMap((text) => parseIp(text) ?? [])[0];
  if (!range || address === undefined) return [];
  const addresses = [address, range.base + 1, range.base + 2, range.base + sizeOf(range) - 2].map(formatIp);
  return [`${node.metadata.name} ${formatCidr(range)} ${addresses.join(' ')}`];
}

const lines = (all: readonly string[]) =>
  all
    .toSorted()
    .map((line) => `${line}\n`)
    .join('');

/** The data of the ConfigMap that native/shell/kubelet-node.sh reads. */
export function networkData(
  nodes: readonly Stored<Node>[],
  api: readonly ApiEndpoint[],
  clusterCidr: string,
): Record<string, string> {
  const port = commonApiPort(api);
  return {
    'cluster-cidr': clusterCidr,
    'api-port': String(port),
    'api-addresses': lines(api.filter((endpoint) => endpoint.port === port).map(({ ip }) => ip)),
    nodes: lines(nodes.flatMap(nodeLine)),
  };
}

export const remoteDnsService = (): Service => ({
  metadata: { ...REMOTE_DNS },
  spec: { ports: DNS_PORTS.map((port) => ({ ...port, targetPort: port.port })) },
});

/** The DNS servers of the ready agents, from the slices that they publish for `kube-dns`. */
export function remoteDnsSlice(localSlices: readonly EndpointSlice[], nodes: readonly Node[]): EndpointSlice {
  const ready = new Set(nodes.filter(isReady).map(({ metadata }) => metadata.name));
  const servers = localSlices
    .filter(({ metadata, addressType }) => metadata.labels?.[SERVICE_NAME] === 'kube-dns' && addressType === 'IPv4')
    .flatMap(({ endpoints = [] }) => endpoints.filter(({ nodeName }) => ready.has(nodeName)))
    .flatMap(({ addresses }) => addresses.slice(0, 1));
  return {
    metadata: { ...REMOTE_DNS, labels: { [SERVICE_NAME]: REMOTE_DNS.name, [MANAGED_BY]: 'kubelet-nodes.skein.dev' } },
    addressType: 'IPv4',
    ports: DNS_PORTS.map((port) => ({ ...port })),
    endpoints: servers
      .toSorted()
      .slice(0, MAX_DNS_ENDPOINTS)
      .map((address) => ({ addresses: [address], conditions: { ready: true } })),
  };
}
