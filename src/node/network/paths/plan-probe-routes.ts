/**
 * Policy routing for probes. Pure.
 *
 * A probe must travel as a pod's packet would on a path that pods do not use yet. Each carrier has a port, a rule for
 * that port and a routing table of its own. Every table ends in `unreachable`, so that a probe never succeeds by
 * another way. The rules also make probes pass strict reverse path filtering.
 */
import { firstAddress, requireNetwork, type IpAddress, type IpNetwork } from '../../../base/ip-address.js';
import { iproute, type Iproute } from '../../../platform/host/network-languages.js';
import { gatewayAddress } from '../cidr.js';
import {
  CARRIERS,
  observedValue,
  PROBE_PORTS,
  PROBE_RULE_PRIORITY,
  PROBE_TABLES,
  ROUTE_PROTOCOL,
  type Carrier,
  type NetworkSettings,
  type ObservedRoute,
  type Peer,
  type TunnelDevices,
} from '../model.js';

/**
 * The address that a node's probes use. WireGuard's have one of their own, which stays with the node's own WireGuard
 * peer while the rest of its pod CIDR is routed to a relay.
 */
export const probeAddress = (podCIDR: IpNetwork, carrier: Carrier): IpAddress =>
  carrier === 'wireguard' ? firstAddress(podCIDR) : gatewayAddress(podCIDR);

/** A rule as `ip -j rule` prints it. */
export interface ObservedRule {
  readonly src?: string;
  readonly table?: string;
}

/** The rules select by source address and not by `iif lo`, with which the reverse path filter would ignore ports. */
export function planProbeRules(podCIDR: IpNetwork, observed: readonly ObservedRule[]): Iproute[] {
  return CARRIERS.flatMap((carrier) => {
    const [source, port] = [probeAddress(podCIDR, carrier), PROBE_PORTS[carrier]];
    const rule = iproute`pref ${PROBE_RULE_PRIORITY} lookup ${PROBE_TABLES[carrier]}`;
    const present = observed.filter(({ table }) => String(table) === String(PROBE_TABLES[carrier]));
    if (present.length === 1 && present[0]?.src === source) return [];
    return [
      ...present.map(() => iproute`rule del ${rule}`),
      iproute`rule add ${rule} from ${source} ipproto 17 sport ${port} dport ${port} protocol ${ROUTE_PROTOCOL}`,
    ];
  });
}

export interface ProbedPeers {
  readonly direct: readonly Peer[];
  readonly vxlan: readonly Peer[];
  readonly devices: TunnelDevices;
}

interface Entry {
  readonly dst: IpAddress | IpNetwork;
  readonly gateway?: IpAddress;
  readonly dev?: string;
}

export function planProbeRoutes(
  settings: Pick<NetworkSettings, 'clusterCidr' | 'vxlanDevice'>,
  { direct, vxlan, devices }: ProbedPeers,
  observed: readonly ObservedRoute[],
): Iproute[] {
  const everything = (dev: string | undefined) => (dev ? [{ dst: requireNetwork(settings.clusterCidr), dev }] : []);
  const entries: Readonly<Record<Carrier, readonly Entry[]>> = {
    direct: direct.map(({ podCIDR, address }) => ({ dst: gatewayAddress(podCIDR), gateway: address })),
    vxlan: vxlan.map(({ podCIDR }) => ({
      dst: gatewayAddress(podCIDR),
      gateway: firstAddress(podCIDR),
      dev: settings.vxlanDevice,
    })),
    wireguard: everything(devices.wireguard),
    stream: everything(devices.stream),
  };
  return CARRIERS.flatMap((carrier) => planTable(PROBE_TABLES[carrier], entries[carrier], observed));
}

function planTable(table: number, entries: readonly Entry[], observed: readonly ObservedRoute[]): Iproute[] {
  const where = iproute`table ${table} proto ${ROUTE_PROTOCOL}`;
  const present = new Map(observed.filter((route) => route.table === String(table)).map((route) => [route.dst, route]));
  const lines = present.delete('default') ? [] : [iproute`route replace unreachable default ${where}`];
  for (const { dst, gateway, dev } of entries) {
    const route = present.get(dst);
    present.delete(dst);
    if (route && route.gateway === gateway && (dev === undefined || route.dev === dev)) continue;
    const device = dev === undefined ? iproute`` : iproute` dev ${iproute.identifier(dev)}`;
    const onlink = dev === undefined ? iproute`` : iproute` onlink`;
    lines.push(iproute`route replace ${dst}${gateway ? iproute` via ${gateway}${device}${onlink}` : device} ${where}`);
  }
  return [...lines, ...[...present.keys()].map((dst) => iproute`route del ${observedValue(dst)} ${where}`)];
}
