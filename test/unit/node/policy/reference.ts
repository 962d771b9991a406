/** NetworkPolicies as their documentation reads, packet by packet: slow, plain, and without any code of the product but for labels. */
import ipaddr from 'ipaddr.js';
import type { Stored } from '../../../../src/api/object.js';
import { labelMatcher } from '../../../../src/api/selectors/label.js';
import type { Namespace, Pod } from '../../../../src/api/types/core-v1.js';
import type { NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort } from '../../../../src/api/types/networking-v1.js';

export interface Packet {
  readonly from: string;
  readonly to: string;
  readonly protocol: 'TCP' | 'UDP' | 'SCTP';
  readonly port: number;
}

export interface Cluster {
  readonly policies: readonly Stored<NetworkPolicy>[];
  readonly namespaces: readonly Stored<Namespace>[];
  readonly pods: readonly Stored<Pod>[];
}

const podAt = ({ pods }: Cluster, address: string) =>
  pods.find(({ spec, status }) => !spec?.hostNetwork && status?.podIPs?.some(({ ip }) => ip === address));

/** Whether a packet that begins a connection gets out of its sender, if that is on `node`, and into its receiver, if that is. */
export function allowed(cluster: Cluster, node: string, packet: Packet): boolean {
  const [sender, receiver] = [podAt(cluster, packet.from), podAt(cluster, packet.to)];
  if (packet.from === packet.to) return true;
  return (
    (sender?.spec?.nodeName !== node || permits(cluster, sender, 'Egress', packet)) &&
    (receiver?.spec?.nodeName !== node || permits(cluster, receiver, 'Ingress', packet))
  );
}

function permits(cluster: Cluster, pod: Pod, type: 'Ingress' | 'Egress', packet: Packet): boolean {
  const isolating = cluster.policies.filter(
    ({ metadata, spec }) =>
      metadata.namespace === pod.metadata.namespace &&
      labelMatcher(spec?.podSelector).matches(pod.metadata.labels) &&
      spec?.policyTypes?.includes(type),
  );
  if (isolating.length === 0) return true;
  return isolating.some(({ metadata, spec }) => {
    const rules =
      type === 'Ingress'
        ? (spec?.ingress ?? []).map(({ from, ports }) => ({ peers: from, ports }))
        : (spec?.egress ?? []).map(({ to, ports }) => ({ peers: to, ports }));
    const other = type === 'Ingress' ? packet.from : packet.to;
    return rules.some(({ peers = [], ports = [] }) => {
      const peerFits =
        peers.length === 0 || peers.some((peer) => isPeer(cluster, peer, metadata.namespace ?? '', other));
      return peerFits && (ports.length === 0 || ports.some((port) => isPort(cluster, port, packet)));
    });
  });
}

function isPeer(cluster: Cluster, peer: NetworkPolicyPeer, namespace: string, address: string): boolean {
  if (peer.ipBlock)
    return inside(address, peer.ipBlock.cidr) && !peer.ipBlock.except?.some((one) => inside(address, one));
  const pod = podAt(cluster, address);
  if (!pod) return false;
  const home = cluster.namespaces.find(({ metadata }) => metadata.name === pod.metadata.namespace);
  const inNamespace = peer.namespaceSelector
    ? labelMatcher(peer.namespaceSelector).matches(home?.metadata.labels)
    : pod.metadata.namespace === namespace;
  return inNamespace && (!peer.podSelector || labelMatcher(peer.podSelector).matches(pod.metadata.labels));
}

function isPort(cluster: Cluster, { protocol = 'TCP', port, endPort }: NetworkPolicyPort, packet: Packet): boolean {
  if (protocol !== packet.protocol) return false;
  if (port === undefined) return true;
  if (typeof port === 'number') return packet.port >= port && packet.port <= (endPort ?? port);
  return (podAt(cluster, packet.to)?.spec?.containers ?? []).some(({ ports = [] }) =>
    ports.some((one) => one.name === port && one.containerPort === packet.port && (one.protocol ?? 'TCP') === protocol),
  );
}

function inside(address: string, cidr: string): boolean {
  const [network, prefix] = ipaddr.parseCIDR(cidr);
  const parsed = ipaddr.parse(address);
  return parsed.kind() === network.kind() && parsed.match(network, prefix);
}
