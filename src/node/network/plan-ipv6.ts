/**
 * The IPv6 half of the pod network, in a cluster that has both families. Pure. It is made as the other half is (plan.ts): /128 addresses,
 * a gateway on the bridge, a route to every other node; but all of them through the tunnel, whose outside is IPv4.
 */
import { ipv6Of } from '../../api/cluster-ipv6.js';
import { prefixLength, requireAddress, requireNetwork, type IpNetwork } from '../../base/ip-address.js';
import { iproute, type Iproute } from '../../host/network-languages.js';
import { gatewayOf6 } from './cidr.js';
import { planIptables } from './packet-filter.js';
import {
  macOf,
  observedValue,
  ROUTE_PROTOCOL,
  type Ipv6Network,
  type NetworkSettings,
  type ObservedIpv6,
  type Peer,
} from './model.js';

/** In the order of the steps. */
export interface Ipv6Plan {
  readonly sysctls: readonly string[];
  readonly ip: readonly Iproute[];
  readonly iptables: string;
}

const FORWARDING = 'net/ipv6/conf/all/forwarding';
const disabled = (device: string) => `net/ipv6/conf/${device}/disable_ipv6`;
const acceptRa = (device: string) => `net/ipv6/conf/${device}/accept_ra`;
/** By which the machine may have its own addresses: not bridges, tunnels and what belongs to containers. */
const isUplink = (device: string) =>
  !/^(lo$|skein|sk[0-9a-f]{12}$|docker|podman|cni|virbr|lxcbr|br-|veth|tun|tap|wg)/.test(device);

/** The keys that are read before planning. The kernel has no IPv6 when it does not know the first. */
export const ipv6SysctlKeys = (
  { bridge, vxlanDevice }: Pick<NetworkSettings, 'bridge' | 'vxlanDevice'>,
  devices: readonly string[],
): string[] => [FORWARDING, disabled(bridge), disabled(vxlanDevice), ...devices.filter(isUplink).map(acceptRa)];

export const hasIpv6 = (sysctls: ReadonlyMap<string, string>): boolean => sysctls.has(FORWARDING);

export function planIpv6(
  settings: NetworkSettings,
  { prefix, podCIDR }: Ipv6Network,
  /** Those with an IPv6 network; undefined while the nodes are not known. */
  peers: readonly Peer[] | undefined,
  observed: ObservedIpv6,
  /** The tunnel is the one that was observed. */
  keptTunnel: boolean,
): Ipv6Plan {
  const [bridge, vxlanDevice] = [iproute.identifier(settings.bridge), iproute.identifier(settings.vxlanDevice)];
  const ip: Iproute[] = [];
  const address = iproute`${requireAddress(gatewayOf6(podCIDR))}/${prefixLength(requireNetwork(podCIDR))}`;
  const present = observed.addresses.get(bridge) ?? [];
  for (const other of present) if (other !== address) ip.push(iproute`addr del ${observedValue(other)} dev ${bridge}`);
  // Nobody else can have it, and pods must not wait for the kernel to make sure (`nodad`).
  if (!present.includes(address)) ip.push(iproute`addr add ${address} dev ${bridge} nodad`);

  const neighbours = keptTunnel ? observed.neighbours : new Map<string, string>();
  const routes = new Map(keptTunnel ? observed.routes.map((route) => [route.dst, route.gateway]) : []);
  // Connections of this machine to Services need a way out before they are translated, and many machines have no other.
  const services = ipv6Of(prefix)?.services;
  const serviceRoute = observed.routes.find(({ dst }) => dst === services);
  if (services !== undefined && serviceRoute?.dev !== bridge) {
    ip.push(iproute`route replace ${requireNetwork(services)} dev ${bridge} proto ${ROUTE_PROTOCOL}`);
  }
  const wanted = new Map((peers ?? []).flatMap((peer) => (peer.podCIDR6 ? [[peer.podCIDR6, peer] as const] : [])));
  const gateways = new Set<string>();
  for (const [dst, peer] of wanted) {
    const gateway = requireAddress(gatewayOf6(dst));
    gateways.add(gateway);
    const mac = macOf(peer.address);
    if (neighbours.get(gateway) !== mac) {
      ip.push(iproute`neigh replace ${gateway} lladdr ${mac} dev ${vxlanDevice} nud permanent`);
    }
    if (routes.get(dst) !== gateway) {
      ip.push(iproute`route replace ${dst} via ${gateway} dev ${vxlanDevice} onlink proto ${ROUTE_PROTOCOL}`);
    }
  }
  if (peers) {
    for (const dst of routes.keys()) {
      if (!wanted.has(dst as IpNetwork) && dst !== services)
        ip.push(iproute`route del ${observedValue(dst)} proto ${ROUTE_PROTOCOL}`);
    }
    for (const gone of neighbours.keys())
      if (!gateways.has(gone)) ip.push(iproute`neigh del ${observedValue(gone)} dev ${vxlanDevice}`);
  }
  const devices = wanted.size > 0 ? [bridge, vxlanDevice] : [bridge];
  return {
    sysctls: planSysctls(devices, observed.sysctls),
    ip,
    iptables: planIptables({ ...settings, clusterCidr: prefix }, podCIDR, observed.iptables),
  };
}

/**
 * A machine that forwards does not listen to routers any more, and would lose its own addresses and default route after a while, unless
 * `accept_ra` is 2 (the kernel's ip-sysctl documentation). Where it is 0 somebody else listens.
 */
function planSysctls(devices: readonly string[], sysctls: ReadonlyMap<string, string>): string[] {
  const listening = [...sysctls].filter(([key, value]) => key.endsWith('/accept_ra') && value === '1');
  return [
    // Many switch IPv6 off for all devices that are still to come.
    ...devices.filter((device) => sysctls.get(disabled(device)) !== '0').map((device) => `${disabled(device)}=0`),
    ...listening.map(([key]) => `${key}=2`),
    ...(sysctls.get(FORWARDING) === '1' ? [] : [`${FORWARDING}=1`]),
  ];
}
