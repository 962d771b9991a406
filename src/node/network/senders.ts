/** Who may address pods and cluster IPs through this node. Pure. */
import {
  hostNetwork,
  ipFamilyOf,
  parseAddress,
  parseNetwork,
  requireAddress,
  requireNetwork,
  type IpFamily,
  type IpNetwork,
} from '../../base/ip-address.js';
import { gatewayAddress, gatewayOf6 } from './cidr.js';
import type { Ipv6Network, NetworkSettings, ObservedInterface, Peer, Self } from './model.js';
import type { Senders } from './packet-filter.js';
import { isOnLink } from './plan.js';

/** `docker0` has the containers of the machine's own engine, such as those of a build. */
const devicesOf = ({ bridge, vxlanDevice }: NetworkSettings) => [bridge, vxlanDevice, 'lo', 'docker0'];

function networkOf(text: string): IpNetwork | undefined {
  const address = parseAddress(text);
  return address ? hostNetwork(address) : parseNetwork(text);
}

const chosenSources = ({ routedFrom = [] }: NetworkSettings, family: IpFamily): IpNetwork[] =>
  routedFrom.flatMap((text) => networkOf(text) ?? []).filter((network) => ipFamilyOf(network) === family);

/** A plain route shows only a packet's source address, so it admits those of pods and of the nodes on its links. */
export function sendersOf(
  settings: NetworkSettings,
  { podCIDR }: Self,
  peers: readonly Peer[],
  links: readonly ObservedInterface[],
): Senders {
  const pods = requireNetwork(settings.clusterCidr);
  const neighbours = peers.filter(({ address }) => settings.mode !== 'wireguard' && isOnLink(settings, links, address));
  const plain = neighbours.length > 0 ? [pods, ...neighbours.map(({ address }) => hostNetwork(address))] : [];
  return {
    ranges: [pods, ...(settings.serviceCidr === undefined ? [] : [requireNetwork(settings.serviceCidr)])],
    gateway: gatewayAddress(requireNetwork(podCIDR)),
    devices: devicesOf(settings),
    sources: [...plain, ...chosenSources(settings, 'IPv4')],
  };
}

/** Between nodes, IPv6 always takes VXLAN or WireGuard. The prefix includes the range of Services. */
export const ipv6SendersOf = (settings: NetworkSettings, { prefix, podCIDR }: Ipv6Network): Senders => ({
  ranges: [requireNetwork(prefix)],
  gateway: requireAddress(gatewayOf6(podCIDR)),
  devices: devicesOf(settings),
  sources: chosenSources(settings, 'IPv6'),
});
