/**
 * What must be true in the kernel for pods to reach pods on every node, and the steps from what is to what must be.
 * Pure.
 *
 * Pods get /32 addresses and send everything to the gateway on the bridge. So traffic between two pods of one node is
 * routed, not bridged: replies of Services pass conntrack whether `br_netfilter` is loaded or not, and a pod reaches
 * itself through its Service without hairpin mode.
 *
 * Routes to other nodes carry `ROUTE_PROTOCOL`, so that ours are told from everybody else's.
 */
import { contains, formatCidr, formatIp, parseCidr, parseIp, type Cidr } from '../../base/ipv4.js';
import { firstAddress, hostNetwork, parseAddress, requireAddress, requireNetwork } from '../../base/ip-address.js';
import { iproute, type Iproute } from '../../platform/host/network-languages.js';
import { gatewayAddress, gatewayOf } from './cidr.js';
import { mtusOf, type Mtus } from './mtu.js';
import { neighboursIn, planIptables, type Neighbour } from './packet-filter.js';
import {
  IPV6_MIN_MTU,
  macOf,
  observedValue,
  type NetworkSettings,
  type Observed,
  type ObservedInterface,
  type Peer,
  type Route,
  type Routed,
  type Self,
} from './model.js';
import { planIpv6, type Ipv6Plan } from './plan-ipv6.js';
import { planRemovals, planReplacements, type WantedRoute } from './plan-routes.js';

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
  /** The IPv6 plan, which is executed after the rest. */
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
export function uplinkOf(links: readonly ObservedInterface[], address: string): ObservedInterface | undefined {
  return links.find((link) => link.addresses.some((entry) => entry.split('/')[0] === address));
}

/** True when `address` is in a network of one of this machine's own devices. */
export function isOnLink(settings: NetworkSettings, links: readonly ObservedInterface[], address: string): boolean {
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
  const mtus = mtusOf(settings, uplinkOf(observed.links, self.own ?? self.address), self.ipv6 !== undefined);
  planBridge(settings, own, mtus.pod, observed, steps);

  const unreachable: { peer: string; reason: string }[] = [];
  const routed = (peers ?? []).flatMap((peer): Routed[] => {
    const route = peer.route === undefined ? routeByAddress(settings, observed.links, peer) : peer.route;
    if (typeof route === 'string') unreachable.push({ peer: peer.name, reason: route });
    return route === null || typeof route === 'string' ? [] : [{ ...peer, route }];
  });
  const withIpv6 = self.ipv6 !== undefined && observed.ipv6 !== undefined;
  // Unencrypted IPv6 always takes VXLAN: that asks nothing of the machines' own network, which often has none.
  const takesVxlan = ({ route, podCIDR6 }: Routed) =>
    route.carrier === 'vxlan' || (route.carrier === 'direct' && withIpv6 && podCIDR6 !== undefined);
  const nextHops = new Set(routed.filter(takesVxlan).map(({ name, route }) => route.relay?.name ?? name));
  const behind = (peers ?? []).filter(({ name, keepsVxlan }) => nextHops.has(name) || keepsVxlan === true);
  const tunnels = [self.devices?.wireguard, self.devices?.stream].filter((name) => name !== undefined);
  // Without this route, packets for a tunnel that is gone or not yet there would follow the default route in clear
  // text.
  const needsGuard = ({ route }: Peer) =>
    route === null || route?.carrier === 'wireguard' || route?.carrier === 'stream';
  const guarded = settings.mode === 'wireguard' || tunnels.length > 0 || (peers ?? []).some(needsGuard);
  const wanted: WantedRoute[] = [
    ...(guarded ? [{ dst: requireNetwork(settings.clusterCidr) }] : []),
    ...routed.flatMap((peer) => wantedRoute(settings, self, mtus, peer)),
  ];
  const keptTunnel = peers ? planVxlan(settings, self, own, mtus.vxlan, behind, observed, steps) : true;
  // A device takes its routes with it.
  const routes = keptTunnel ? observed.routes : observed.routes.filter(({ dev }) => dev !== settings.vxlanDevice);
  if (peers) steps.ip.push(...planRemovals(wanted, routes));
  for (const { line, peer } of planReplacements(wanted, routes, settings.vxlanDevice)) {
    steps.ip.push(peer ? steps.ownedBy(peer, line) : line);
  }
  const senders = peers
    ? peers.filter(() => behind.length > 0).map(({ address }) => address)
    : [...observed.forwarding.values()].flatMap((address) => parseAddress(address) ?? []);
  const vxlan = senders.length > 0 ? { port: settings.vxlanPort, nodes: senders } : undefined;
  const neighbours = peers ? neighboursAmong(tunnels.length > 0 ? routed : []) : neighboursIn(observed.iptables);
  const routing = { peers: peers && routed, guarded, devices: self.devices ?? {}, mtus, keptTunnel };
  return {
    ip: steps.ip,
    fdb: steps.fdb,
    owners,
    iptables: planIptables({ ...settings, vxlan, neighbours }, formatCidr(own), observed.iptables),
    sysctls: planSysctls(settings, [...(behind.length > 0 ? [settings.vxlanDevice] : []), ...tunnels], observed),
    ipv6:
      self.ipv6 && observed.ipv6 && mtus.pod >= IPV6_MIN_MTU
        ? planIpv6(settings, self.ipv6, routing, observed.ipv6)
        : undefined,
    unreachable,
  };
}

const neighboursAmong = (peers: readonly Routed[]): Neighbour[] =>
  peers
    .filter(({ route }) => route.carrier === 'direct' && route.relay === undefined)
    .map(({ address, podCIDR }) => ({ address, gateway: gatewayAddress(podCIDR) }));

/** A string result is the reason why there is no route. */
function routeByAddress(settings: NetworkSettings, links: readonly ObservedInterface[], peer: Peer): Route | string {
  const { mode } = settings;
  if (mode === 'wireguard') return "there is no tunnel to it and the mode is 'wireguard'";
  if (mode !== 'vxlan' && isOnLink(settings, links, peer.address)) return { carrier: 'direct' };
  return mode === 'direct' ? `${peer.address} is not on-link and the mode is 'direct'` : { carrier: 'vxlan' };
}

function wantedRoute(settings: NetworkSettings, self: Self, mtus: Mtus, peer: Routed): WantedRoute[] {
  const { carrier, relay = peer, mtu } = peer.route;
  const below = (usual: number) => (mtu !== undefined && mtu < usual ? mtu : undefined);
  const route = { dst: peer.podCIDR, peer };
  if (carrier === 'direct') return [{ ...route, gateway: relay.address, mtu: below(mtus.pod) }];
  if (carrier === 'vxlan') {
    return [{ ...route, gateway: firstAddress(relay.podCIDR), dev: settings.vxlanDevice, mtu: below(mtus.vxlan) }];
  }
  const dev = self.devices?.[carrier];
  return dev === undefined ? [] : [{ ...route, dev, mtu }];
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

/** False when the device is recreated, so that nothing hangs on it. */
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
  // The MAC encodes the node address for which the device was created: if it differs, the device is recreated.
  const keep = link?.mac === mac;
  if (link && !keep) ip.push(iproute`link del ${device}`);
  if (!keep) {
    // A mapped address (NAT) is no one that packets can leave by; the kernel finds the one behind it, also when that
    // changes.
    const local =
      (self.own ?? self.address) === self.address ? iproute`local ${requireAddress(self.address)} ` : iproute``;
    const vxlan = iproute`type vxlan id ${settings.vni} ${local}dstport ${settings.vxlanPort} nolearning`;
    ip.push(iproute`link add ${device} address ${mac} mtu ${mtu} ${vxlan}`);
  }
  for (const other of keep ? link.addresses : [])
    if (other !== endpoint) ip.push(iproute`addr del ${observedValue(other)} dev ${device}`);
  if (!keep || !link.addresses.includes(endpoint)) ip.push(iproute`addr add ${endpoint} dev ${device}`);
  if (keep && link.mtu !== mtu) ip.push(iproute`link set ${device} mtu ${mtu}`);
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

/** The keys that are read before planning. */
export function sysctlKeys(settings: NetworkSettings, tunnels: readonly string[] = []): string[] {
  return Object.keys(sysctls(settings, [settings.vxlanDevice, ...tunnels]));
}

function sysctls(settings: NetworkSettings, tunnels: readonly string[]): Record<string, string> {
  return {
    'net/ipv4/ip_forward': '1',
    // A pod's packet to its neighbour leaves by the device it came in by; that is no reason for a redirect.
    [`net/ipv4/conf/${settings.bridge}/send_redirects`]: '0',
    // 2 is loose: with a tunnel beside the uplink, strict reverse path filtering drops valid packets.
    [`net/ipv4/conf/${settings.bridge}/rp_filter`]: '2',
    ...Object.fromEntries(tunnels.map((device) => [`net/ipv4/conf/${device}/rp_filter`, '2'])),
  };
}

function planSysctls(settings: NetworkSettings, tunnels: readonly string[], observed: Observed): string[] {
  return Object.entries(sysctls(settings, tunnels))
    .filter(([key, value]) => observed.sysctls.get(key) !== value)
    .map(([key, value]) => `${key}=${value}`);
}
