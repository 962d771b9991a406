/**
 * The IPv6 half of the pod network, in a cluster that has both families. Pure. It is made as the other half is
 * (plan.ts): /128 addresses, a gateway on the bridge, a route to every other node; but all of them through VXLAN or
 * WireGuard, whose outside is IPv4.
 */
import { ipv6Of } from '../../api/skein/cluster-ipv6.js';
import { prefixLength, requireAddress, requireNetwork } from '../../base/ip-address.js';
import { iproute, type Iproute } from '../../platform/host/network-languages.js';
import { gatewayOf6 } from './cidr.js';
import type { Mtus } from './mtu.js';
import { planIptables } from './packet-filter.js';
import {
  IPV6_MIN_MTU,
  isTunnelDevice,
  macOf,
  observedValue,
  VXLAN_OVERHEAD_BYTES,
  type Ipv6Network,
  type NetworkSettings,
  type ObservedIpv6,
  type Routed,
  type TunnelDevices,
} from './model.js';
import { planRemovals, planReplacements, type WantedRoute } from './plan-routes.js';

/** The fields are in the order of the steps. */
export interface Ipv6Plan {
  readonly sysctls: readonly string[];
  readonly ip: readonly Iproute[];
  readonly iptables: string;
}

const FORWARDING = 'net/ipv6/conf/all/forwarding';
const disabled = (device: string) => `net/ipv6/conf/${device}/disable_ipv6`;
const acceptRa = (device: string) => `net/ipv6/conf/${device}/accept_ra`;
/** Whether the device may carry the machine's own addresses: not a bridge, a tunnel or a container's device. */
const isUplink = (device: string) =>
  !/^(lo$|skein|sk[0-9a-f]{12}$|docker|podman|cni|virbr|lxcbr|br-|veth|tun|tap|wg)/.test(device);

/** The keys that are read before planning. The kernel has no IPv6 when it does not know the first. */
export const ipv6SysctlKeys = (
  { bridge, vxlanDevice }: Pick<NetworkSettings, 'bridge' | 'vxlanDevice'>,
  devices: readonly string[],
): string[] => [
  FORWARDING,
  disabled(bridge),
  disabled(vxlanDevice),
  ...devices.filter(isTunnelDevice).map(disabled),
  ...devices.filter(isUplink).map(acceptRa),
];

export const hasIpv6 = (sysctls: ReadonlyMap<string, string>): boolean => sysctls.has(FORWARDING);

/** What the plan of IPv4 has decided. */
export interface Routing {
  /** Undefined while the nodes are not known. */
  readonly peers: readonly Routed[] | undefined;
  /** Pod addresses without a route of their own are unreachable. */
  readonly guarded: boolean;
  readonly devices: TunnelDevices;
  readonly mtus: Mtus;
  /** The VXLAN device is the one that was observed. */
  readonly keptTunnel: boolean;
}

export function planIpv6(
  settings: NetworkSettings,
  { prefix, podCIDR }: Ipv6Network,
  { peers, guarded, devices, mtus, keptTunnel }: Routing,
  observed: ObservedIpv6,
): Ipv6Plan {
  const [bridge, vxlanDevice] = [iproute.identifier(settings.bridge), iproute.identifier(settings.vxlanDevice)];
  const ip: Iproute[] = [];
  const address = iproute`${requireAddress(gatewayOf6(podCIDR))}/${prefixLength(requireNetwork(podCIDR))}`;
  const present = observed.addresses.get(bridge) ?? [];
  for (const other of present) if (other !== address) ip.push(iproute`addr del ${observedValue(other)} dev ${bridge}`);
  // Nobody else can have it, and pods must not wait for the kernel to make sure (`nodad`).
  if (!present.includes(address)) ip.push(iproute`addr add ${address} dev ${bridge} nodad`);

  const neighbours = keptTunnel ? observed.neighbours : new Map<string, string>();
  const routes = observed.routes.filter(({ dev }) => keptTunnel || dev !== vxlanDevice);
  const replace = (some: readonly WantedRoute[]) => planReplacements(some, routes, vxlanDevice).map(({ line }) => line);
  // Connections of this machine to Services need a way out before they are translated, and many machines have no other.
  const services = ipv6Of(prefix)?.services;
  const local: WantedRoute[] = [
    ...(services === undefined ? [] : [{ dst: requireNetwork(services), dev: bridge }]),
    ...(guarded ? [{ dst: requireNetwork(prefix) }] : []),
  ];
  ip.push(...replace(local));
  const remote: WantedRoute[] = [];
  const gateways = new Set<string>();
  for (const peer of peers ?? []) {
    const { carrier, relay = peer } = peer.route;
    const dst = peer.podCIDR6;
    const mtu = peer.route.mtu === undefined ? undefined : Math.max(IPV6_MIN_MTU, peer.route.mtu);
    if (dst === undefined) continue;
    if (carrier === 'wireguard' || carrier === 'stream') {
      if (devices[carrier] !== undefined) remote.push({ dst, dev: devices[carrier], mtu });
    } else if (relay.podCIDR6 !== undefined) {
      const gateway = requireAddress(gatewayOf6(relay.podCIDR6));
      const mac = macOf(relay.address);
      if (!gateways.has(gateway) && neighbours.get(gateway) !== mac) {
        ip.push(iproute`neigh replace ${gateway} lladdr ${mac} dev ${vxlanDevice} nud permanent`);
      }
      gateways.add(gateway);
      // A direct path is measured without VXLAN's headers.
      const limit =
        mtu === undefined || carrier === 'vxlan' || mtu >= mtus.pod
          ? mtu
          : Math.max(IPV6_MIN_MTU, mtu - VXLAN_OVERHEAD_BYTES);
      remote.push({
        dst,
        gateway,
        dev: vxlanDevice,
        mtu: limit !== undefined && limit < mtus.vxlan ? limit : undefined,
      });
    }
  }
  ip.push(...replace(remote));
  if (peers) {
    ip.push(...planRemovals([...local, ...remote], routes));
    for (const gone of neighbours.keys())
      if (!gateways.has(gone)) ip.push(iproute`neigh del ${observedValue(gone)} dev ${vxlanDevice}`);
  }
  const inUse = [...new Set([bridge, ...remote.flatMap(({ dev }) => dev ?? [])])];
  return {
    sysctls: planSysctls(inUse, observed.sysctls),
    ip,
    iptables: planIptables({ ...settings, clusterCidr: prefix }, podCIDR, observed.iptables),
  };
}

/**
 * A machine that forwards ignores router advertisements, and would lose its own addresses and default route after a
 * while, unless `accept_ra` is 2 (the kernel's ip-sysctl documentation). Where it is 0, something else handles them.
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
