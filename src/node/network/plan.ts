/**
 * What must be true in the kernel for pods to reach pods on every node, and the steps from what is to what must be. Pure.
 *
 * Pods get /32 addresses and send everything to the gateway on the bridge. So traffic between two pods of one node is
 * routed, not bridged: replies of Services pass conntrack whether `br_netfilter` is loaded or not, and a pod reaches
 * itself through its Service without hairpin mode.
 *
 * Routes to other nodes carry {@link ROUTE_PROTOCOL}, so that ours are told from everybody else's.
 */
import { contains, formatCidr, formatIp, parseCidr, parseIp, type Cidr } from '../../base/ipv4.js';
import { firstAddress, hostNetwork, requireAddress, type IpAddress } from '../../base/ip-address.js';
import { iproute, type Iproute } from '../../host/network-languages.js';
import { gatewayOf } from './cidr.js';
import { planIptables } from './packet-filter.js';
import {
  macOf,
  observedValue,
  ROUTE_PROTOCOL,
  VXLAN_OVERHEAD_BYTES,
  type NetworkSettings,
  type Observed,
  type ObservedLink,
  type ObservedRoute,
  type Peer,
  type Self,
} from './model.js';
import { planIpv6, type Ipv6Plan } from './plan-ipv6.js';

export interface NetworkPlan {
  /** Lines of `ip -batch`. */
  readonly ip: readonly Iproute[];
  /** Lines of `bridge -batch`. */
  readonly fdb: readonly Iproute[];
  /** The node that a line is for. When such a line fails, only that node goes without a route. */
  readonly owners: ReadonlyMap<Iproute, string>;
  /** One `iptables-restore --noflush` transaction, or empty. */
  readonly iptables: string;
  /** `key=value` for `sysctl -w`; after `ip`, because some belong to a device. */
  readonly sysctls: readonly string[];
  /** To be carried out after the rest. */
  readonly ipv6: Ipv6Plan | undefined;
  /** Peers that cannot be reached in this mode, with the reason. */
  readonly unreachable: readonly { readonly peer: string; readonly reason: string }[];
}

interface Steps {
  readonly ip: Iproute[];
  readonly fdb: Iproute[];
  readonly ownedBy: (peer: Peer, line: Iproute) => Iproute;
}

/** The device that holds `address`, with the network it is on. */
export function uplinkOf(links: readonly ObservedLink[], address: string): ObservedLink | undefined {
  return links.find((link) => link.addresses.some((entry) => entry.split('/')[0] === address));
}

export function podMtu(settings: NetworkSettings, uplink: ObservedLink | undefined): number {
  if (settings.mtu > 0) return settings.mtu;
  return (uplink?.mtu ?? 1500) - (settings.mode === 'direct' ? 0 : VXLAN_OVERHEAD_BYTES);
}

/** True when `address` is in a network of one of this machine's own devices. */
function isOnLink(settings: NetworkSettings, links: readonly ObservedLink[], address: string): boolean {
  const ip = parseIp(address);
  if (ip === undefined) return false;
  return links
    .filter((link) => link.name !== settings.bridge && link.name !== settings.vxlanDevice)
    .flatMap((link) => link.addresses)
    .some((entry) => {
      const cidr = parseCidr(entry);
      return cidr !== undefined && cidr.prefix < 32 && contains(cidr, ip);
    });
}

export function planNetwork(
  settings: NetworkSettings,
  self: Self,
  /** Undefined while the nodes are not known: routes are then left as they are. */
  peers: readonly Peer[] | undefined,
  observed: Observed,
): NetworkPlan {
  const own = parseCidr(self.podCIDR);
  if (!own) throw new Error(`pod CIDR '${self.podCIDR}' is not an IPv4 network`);
  const owners = new Map<Iproute, string>();
  const steps: Steps = {
    ip: [],
    fdb: [],
    ownedBy(peer, line) {
      owners.set(line, peer.name);
      return line;
    },
  };
  const mtu = podMtu(settings, uplinkOf(observed.links, self.own ?? self.address));
  planBridge(settings, own, mtu, observed, steps);

  const unreachable: { peer: string; reason: string }[] = [];
  const direct: Peer[] = [];
  const tunnelled: Peer[] = [];
  for (const peer of peers ?? []) {
    const onLink = isOnLink(settings, observed.links, peer.address);
    if (settings.mode === 'vxlan' || (settings.mode === 'auto' && !onLink)) tunnelled.push(peer);
    else if (onLink) direct.push(peer);
    else unreachable.push({ peer: peer.name, reason: `${peer.address} is not on-link and the mode is 'direct'` });
  }
  // IPv6 always takes the tunnel: it asks nothing of the machines' own network, which often has none.
  const peers6 = self.ipv6 && observed.ipv6 ? peers?.filter(({ podCIDR6 }) => podCIDR6 !== undefined) : [];
  const behind = [...new Set([...tunnelled, ...(peers6 ?? [])])];
  let keptTunnel = true;
  if (peers) {
    keptTunnel = planVxlan(settings, self, own, mtu, behind, observed, steps);
    // A device takes its routes with it.
    const routes = keptTunnel ? observed.routes : observed.routes.filter(({ dev }) => dev !== settings.vxlanDevice);
    planRoutes(settings, direct, tunnelled, routes, steps);
  }
  return {
    ip: steps.ip,
    fdb: steps.fdb,
    owners,
    iptables: planIptables(settings, formatCidr(own), observed.iptables),
    sysctls: planSysctls(settings, behind.length > 0, observed),
    ipv6:
      self.ipv6 && observed.ipv6
        ? planIpv6(settings, self.ipv6, peers && peers6, observed.ipv6, keptTunnel)
        : undefined,
    unreachable,
  };
}

function planBridge(settings: NetworkSettings, own: Cidr, mtu: number, observed: Observed, { ip }: Steps): void {
  const bridge = iproute.identifier(settings.bridge);
  const gateway = requireAddress(formatIp(gatewayOf(own)));
  const address = iproute`${gateway}/${own.prefix}`;
  const link = observed.links.find(({ name }) => name === bridge);
  if (!link) ip.push(iproute`link add ${bridge} type bridge`);
  // A fixed MAC: a bridge without one changes it with its ports, and pods would lose their gateway for a while.
  if (link?.mac !== macOf(gateway)) ip.push(iproute`link set ${bridge} address ${macOf(gateway)}`);
  if (link?.mtu !== mtu) ip.push(iproute`link set ${bridge} mtu ${mtu}`);
  for (const other of link?.addresses ?? [])
    if (other !== address) ip.push(iproute`addr del ${observedValue(other)} dev ${bridge}`);
  if (!link?.addresses.includes(address)) ip.push(iproute`addr add ${address} dev ${bridge}`);
  if (!link?.up) ip.push(iproute`link set ${bridge} up`);
}

/** False when the device is made anew, so that nothing hangs on it. */
function planVxlan(
  settings: NetworkSettings,
  self: Pick<Self, 'address' | 'own'>,
  own: Cidr,
  mtu: number,
  peers: readonly Peer[],
  observed: Observed,
  { ip, fdb, ownedBy }: Steps,
): boolean {
  const device = iproute.identifier(settings.vxlanDevice);
  const link = observed.links.find(({ name }) => name === device);
  if (peers.length === 0) {
    if (link) ip.push(iproute`link del ${device}`);
    return false;
  }
  const mac = macOf(self.address);
  const endpoint = hostNetwork(requireAddress(formatIp(own.base)));
  // The MAC says for which node address the device was made: another one means to make it anew.
  const keep = link?.mac === mac;
  if (link && !keep) ip.push(iproute`link del ${device}`);
  if (!keep) {
    // A mapped address (NAT) is no one that packets can leave by; the kernel finds the one behind it, also when that changes.
    const local =
      (self.own ?? self.address) === self.address ? iproute`local ${requireAddress(self.address)} ` : iproute``;
    const vxlan = iproute`type vxlan id ${settings.vni} ${local}dstport ${settings.vxlanPort} nolearning`;
    ip.push(iproute`link add ${device} address ${mac} mtu ${mtu} ${vxlan}`);
  }
  for (const other of keep ? link.addresses : [])
    if (other !== endpoint) ip.push(iproute`addr del ${observedValue(other)} dev ${device}`);
  if (!keep || !link.addresses.includes(endpoint)) ip.push(iproute`addr add ${endpoint} dev ${device}`);
  if (!keep || !link.up) ip.push(iproute`link set ${device} up`);

  const neighbours = new Map<string, Peer>(peers.map((peer) => [firstAddress(peer.podCIDR), peer]));
  const forwarding = new Map<string, Peer>(peers.map((peer) => [macOf(peer.address), peer]));
  for (const [address, peer] of neighbours) {
    const peerMac = macOf(peer.address);
    if (keep && observed.neighbours.get(address) === peerMac) continue;
    ip.push(
      ownedBy(peer, iproute`neigh replace ${firstAddress(peer.podCIDR)} lladdr ${peerMac} dev ${device} nud permanent`),
    );
  }
  for (const [peerMac, peer] of forwarding) {
    if (keep && observed.forwarding.get(peerMac) === peer.address) continue;
    fdb.push(
      ownedBy(peer, iproute`fdb replace ${macOf(peer.address)} dev ${device} dst ${peer.address} self permanent`),
    );
  }
  if (!keep) return false;
  for (const address of observed.neighbours.keys()) {
    if (!neighbours.has(address)) ip.push(iproute`neigh del ${observedValue(address)} dev ${device}`);
  }
  for (const peerMac of observed.forwarding.keys()) {
    if (!forwarding.has(peerMac)) fdb.push(iproute`fdb del ${observedValue(peerMac)} dev ${device}`);
  }
  return true;
}

function planRoutes(
  settings: NetworkSettings,
  direct: readonly Peer[],
  tunnelled: readonly Peer[],
  routes: readonly ObservedRoute[],
  { ip, ownedBy }: Steps,
): void {
  const wanted = new Map<string, { peer: Peer; gateway: IpAddress; tunnel: boolean }>();
  for (const peer of direct) wanted.set(peer.podCIDR, { peer, gateway: peer.address, tunnel: false });
  for (const peer of tunnelled) wanted.set(peer.podCIDR, { peer, gateway: firstAddress(peer.podCIDR), tunnel: true });
  const present = new Map(routes.map((route) => [route.dst, route]));
  for (const dst of present.keys())
    if (!wanted.has(dst)) ip.push(iproute`route del ${observedValue(dst)} proto ${ROUTE_PROTOCOL}`);
  for (const [dst, { peer, gateway, tunnel }] of wanted) {
    const route = present.get(dst);
    if (route?.gateway === gateway && (route.dev === settings.vxlanDevice) === tunnel) continue;
    const way = tunnel ? iproute` dev ${iproute.identifier(settings.vxlanDevice)} onlink` : iproute``;
    ip.push(ownedBy(peer, iproute`route replace ${peer.podCIDR} via ${gateway}${way} proto ${ROUTE_PROTOCOL}`));
  }
}

/** The keys that are read before planning. */
export function sysctlKeys(settings: NetworkSettings): string[] {
  return Object.keys(sysctls(settings, true));
}

function sysctls(settings: NetworkSettings, withVxlan: boolean): Record<string, string> {
  return {
    'net/ipv4/ip_forward': '1',
    // A pod's packet to its neighbour leaves by the device it came in by; that is no reason for a redirect.
    [`net/ipv4/conf/${settings.bridge}/send_redirects`]: '0',
    // 2 is loose: with a tunnel beside the uplink, strict reverse path filtering drops valid packets.
    [`net/ipv4/conf/${settings.bridge}/rp_filter`]: '2',
    ...(withVxlan ? { [`net/ipv4/conf/${settings.vxlanDevice}/rp_filter`]: '2' } : {}),
  };
}

function planSysctls(settings: NetworkSettings, withVxlan: boolean, observed: Observed): string[] {
  return Object.entries(sysctls(settings, withVxlan))
    .filter(([key, value]) => observed.sysctls.get(key) !== value)
    .map(([key, value]) => `${key}=${value}`);
}
