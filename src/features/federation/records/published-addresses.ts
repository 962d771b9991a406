/**
 * Chooses the addresses to publish in DNS for those in a load balancer's status. Every node writes its own addresses,
 * and can write any. So a node's report counts only if it is a peer or a worker that an administrator lets serve
 * Ingresses, and never against a peer's. Pure.
 */
import { ipFamilyOf, parseAddress, type IpAddress } from '../../../base/ip-address.js';
import { internalIps } from '../../../api/cloud-nodes.js';
import { KUBELET_LABEL } from '../../../api/skein/node-kinds.js';
import type { Node } from '../../../api/types/core-v1.js';
import { isWorkerNode, servesIngresses } from '../../../api/workers/nodes.js';

const parsed = (texts: readonly string[]) => texts.flatMap((text) => parseAddress(text) ?? []);

const addressesOf = ({ status }: Node, wanted: string) =>
  parsed((status?.addresses ?? []).flatMap(({ type, address }) => (type === wanted ? [address] : [])));

/** A cloud provider may have replaced the addresses in the status. */
const ownAddressesOf = (node: Node) => new Set([...addressesOf(node, 'InternalIP'), ...parsed(internalIps(node))]);

/** Nodes at different sites can have the same internal address, which then represents all of them. */
function externalAddresses(nodes: readonly Node[]): Map<IpAddress, IpAddress[]> {
  const known = new Map<IpAddress, IpAddress[]>();
  for (const node of nodes) {
    const external = addressesOf(node, 'ExternalIP');
    for (const address of ownAddressesOf(node)) known.set(address, [...(known.get(address) ?? []), ...external]);
  }
  return known;
}

export function publishedAddresses(nodes: readonly Node[]): (given: readonly IpAddress[]) => IpAddress[] {
  const peers = nodes.filter(({ metadata }) => metadata.labels?.[KUBELET_LABEL] === undefined);
  const servers = nodes.filter((node) => isWorkerNode(node) && servesIngresses(node));
  const trusted = new Map([...externalAddresses(servers), ...externalAddresses(peers)]);
  const reported = new Set(nodes.flatMap((node) => [...ownAddressesOf(node)]));
  return (given) => {
    const vouched = given.filter((address) => trusted.has(address) || !reported.has(address));
    // The only address of its family stays: a worker must not remove a record by reporting the load balancer's address
    // as its own.
    const families = new Set(vouched.map(ipFamilyOf));
    return [...vouched, ...given.filter((address) => !families.has(ipFamilyOf(address)))].flatMap((address) => {
      const external = trusted.get(address) ?? [];
      return external.length > 0 ? external : [address];
    });
  };
}
