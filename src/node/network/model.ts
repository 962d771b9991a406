/** What the plans of both address families speak of: settings, nodes, and the kernel's state as it is found. */
import { quoted, type IpAddress, type IpNetwork } from '../../base/ip-address.js';
import type { Iproute } from '../../platform/host/network-languages.js';
import { parseIp } from '../../base/ipv4.js';

/** Marks our entries in the routing table (`/etc/iproute2/rt_protos` leaves this number free). */
export const ROUTE_PROTOCOL = 83;
/** Bytes that VXLAN adds over IPv4 (RFC 7348: 14 + 8 + 8 + 20). */
export const VXLAN_OVERHEAD_BYTES = 50;

export const IPV6_MIN_MTU = 1280;

/** The setting `podNetwork`, safest first. Two nodes with different modes use the safer one. */
export const ROUTE_MODES = ['wireguard', 'auto', 'vxlan', 'direct'] as const;
export type RouteMode = (typeof ROUTE_MODES)[number];

/** How a packet leaves this machine for another node: see `PathKind`. */
export const CARRIERS = ['direct', 'vxlan', 'wireguard', 'stream'] as const;
export type Carrier = (typeof CARRIERS)[number];

/** UDP ports of probes, at the nodes' addresses in their pod CIDRs, and the routing tables that they select. */
export const PROBE_PORTS: Readonly<Record<Carrier, number>> = {
  direct: 7445,
  vxlan: 7446,
  wireguard: 7447,
  stream: 7448,
};
export const PROBE_TABLES: Readonly<Record<Carrier, number>> = {
  direct: 8301,
  vxlan: 8302,
  wireguard: 8303,
  stream: 8304,
};
export const PROBE_RULE_PRIORITY = 83;
/** The rule that sends the pod range to the main table. */
export const POD_RULE_PRIORITY = 84;
/** The arguments of `ip` that delete that rule. */
export const POD_RULE_REMOVAL = ['rule', 'del', 'pref', String(POD_RULE_PRIORITY), 'protocol', String(ROUTE_PROTOCOL)];

/** The start of the names of WireGuard devices. */
export const TUNNEL_PREFIX = 'skein-w';
export const isTunnelDevice = (name: string): boolean => name.startsWith(TUNNEL_PREFIX);

/** Names of the WireGuard devices that exist. */
export interface TunnelDevices {
  readonly wireguard?: string | undefined;
  readonly stream?: string | undefined;
}

export interface Route {
  readonly carrier: Carrier;
  /** The node that packets are handed to, if not their own. */
  readonly relay?: Peer;
  readonly mtu?: number | undefined;
}

export interface NetworkSettings {
  readonly clusterCidr: string;
  readonly serviceCidr?: string | undefined;
  readonly mode: RouteMode;
  /** Addresses and networks outside the cluster that may route packets to pods and cluster IPs through this node. */
  readonly routedFrom?: readonly string[] | undefined;
  readonly bridge: string;
  readonly vxlanDevice: string;
  readonly vni: number;
  readonly vxlanPort: number;
  /**
   * TCP ports of this machine that pods must reach regardless of its firewall, besides DNS: the API's and the
   * kubelet's.
   */
  readonly hostPorts: readonly number[];
  /** TCP ports at which agents talk to each other, outside the tunnels. */
  readonly agentPorts?: readonly number[];
  /** TCP ports of other machines that must see a pod's own address, because they show pods less than machines. */
  readonly unmasqueradedPorts?: readonly number[];
  /** MTU of pods in bytes; 0: the uplink's, less the overhead unless the mode is `direct`. */
  readonly mtu: number;
}

export interface Peer {
  readonly name: string;
  readonly address: IpAddress;
  readonly podCIDR: IpNetwork;
  /** The node's IPv6 network, in a dual-stack cluster. */
  readonly podCIDR6?: IpNetwork;
  /**
   * The route that was chosen for it, or null for none. Absent where nothing probes: its address and the mode decide
   * then.
   */
  readonly route?: Route | null;
  /** No agent registered it, so none will announce anything. */
  readonly isForeign?: boolean;
  /**
   * The node stays a peer of the VXLAN device whatever its route: that path is being probed, or was in use until a
   * moment ago.
   */
  readonly keepsVxlan?: boolean;
}

export type Routed = Peer & { readonly route: Route };

/** This node. */
export interface Self {
  /** Where the others reach it. */
  readonly address: string;
  /** The address that the machine itself has, where the other one is mapped to it (NAT); the same by default. */
  readonly own?: string;
  readonly podCIDR: string;
  readonly ipv6?: Ipv6Network;
  readonly devices?: TunnelDevices | undefined;
}

export interface ObservedRoute {
  readonly dst: string;
  readonly gateway: string | undefined;
  readonly dev: string | undefined;
  readonly mtu?: number | undefined;
  /** `unreachable`; absent for an ordinary route. */
  readonly type?: string | undefined;
  /** Absent for the main table. */
  readonly table?: string | undefined;
}

export interface ObservedInterface {
  readonly name: string;
  readonly up: boolean;
  readonly mtu: number;
  readonly mac: string;
  /** `10.0.0.1/24` */
  readonly addresses: readonly string[];
  /** Global unicast addresses, without a prefix length. */
  readonly publicIpv6?: readonly string[];
}

/** The kernel's state as far as it concerns us. */
export interface Observed {
  readonly links: readonly ObservedInterface[];
  /** Only routes of {@link ROUTE_PROTOCOL}. */
  readonly routes: readonly ObservedRoute[];
  /** Permanent neighbours on the VXLAN device: address to MAC. */
  readonly neighbours: ReadonlyMap<string, string>;
  /** Forwarding entries of the VXLAN device: MAC to node address. */
  readonly forwarding: ReadonlyMap<string, string>;
  /** `iptables-save` of filter and nat. */
  readonly iptables: string;
  readonly sysctls: ReadonlyMap<string, string>;
  /** Undefined when it is not wanted, or the kernel has none. */
  readonly ipv6?: ObservedIpv6 | undefined;
}

export interface Ipv6Network {
  /** All addresses of the cluster. */
  readonly prefix: string;
  /** The addresses of this node's pods. */
  readonly podCIDR: string;
}

/** The kernel's state as far as it concerns us. */
export interface ObservedIpv6 {
  /** Addresses that are not link-local, by device: `fd00::1/64`. */
  readonly addresses: ReadonlyMap<string, readonly string[]>;
  /** Only routes of {@link ROUTE_PROTOCOL}. */
  readonly routes: readonly ObservedRoute[];
  /** Permanent neighbours on the VXLAN device: address to MAC. */
  readonly neighbours: ReadonlyMap<string, string>;
  /** `ip6tables-save` of filter and nat. */
  readonly iptables: string;
  readonly sysctls: ReadonlyMap<string, string>;
}

/** A locally administered MAC that everybody can derive from the IPv4 address: nothing has to be announced. */
export function macOf(address: string): Iproute {
  const ip = parseIp(address) ?? 0;
  return ['ee', '53', ...[24, 16, 8, 0].map((shift) => ((ip >>> shift) & 255).toString(16).padStart(2, '0'))].join(
    ':',
  ) as Iproute;
}

/** An address, network or MAC that `ip` printed, to be given back to it. */
export function observedValue(text: string): Iproute {
  if (!/^(default|[0-9a-f.:/]+)$/.test(text)) throw new RangeError(`${quoted(text)} is not an address`);
  return text as Iproute;
}
