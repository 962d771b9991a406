/**
 * The steps from a WireGuard device as it is to what it must be. Pure, and the same for the kernel's and for
 * wireguard-go.
 */
import { createHash } from 'node:crypto';
import { firstAddress, hostNetwork, type IpNetwork } from '../../../base/ip-address.js';
import { iproute, type Iproute } from '../../../platform/host/network-languages.js';
import { gatewayAddress } from '../cidr.js';
import { observedValue, TUNNEL_PREFIX, type ObservedInterface, type Peer } from '../model.js';
import { parseEndpoint, type Endpoint } from './endpoints.js';
import type { PublicKey } from './keys.js';

export type TunnelKind = 'wireguard' | 'stream';

/**
 * Unique to the node: wireguard-go names its control socket after the device, in a directory that network namespaces
 * share.
 */
export function deviceName(kind: TunnelKind, publicKey: PublicKey): string {
  const suffix = createHash('sha256').update(publicKey).digest('hex').slice(0, 6);
  return `${TUNNEL_PREFIX}${kind === 'wireguard' ? 'g' : 's'}-${suffix}`;
}

export interface WantedPeer {
  readonly publicKey: PublicKey;
  readonly allowedIps: readonly IpNetwork[];
  /** Set when the peer is added. After that WireGuard follows the peer's packets by itself. */
  readonly endpoint: Endpoint | undefined;
  /** Add the peer again. That starts a handshake at once, which WireGuard would otherwise retry only every 5 s. */
  readonly reset: boolean;
}

export interface WantedDevice {
  readonly publicKey: PublicKey;
  readonly keyFile: string;
  /** 0 is any. */
  readonly port: number;
  /** 0 is none. */
  readonly keepaliveSeconds: number;
  readonly peers: readonly WantedPeer[];
}

export interface ObservedPeer {
  readonly endpoint: Endpoint | undefined;
  readonly allowedIps: readonly string[];
  /** Seconds since the epoch; 0 if there was none. */
  readonly handshakeAt: number;
}

export interface ObservedDevice {
  readonly publicKey: string;
  readonly port: number;
  readonly peers: ReadonlyMap<string, ObservedPeer>;
}

/** Parses `wg show DEVICE dump`, leaving out the private key. */
export function parseDump(text: string): ObservedDevice {
  const [[, publicKey = '', port = '0'] = [], ...peers] = text
    .trim()
    .split('\n')
    .map((line) => line.split('\t'));
  const entries = peers.map(([key = '', , endpoint, allowed = '', handshake]): [string, ObservedPeer] => [
    key,
    {
      endpoint: parseEndpoint(endpoint),
      allowedIps: allowed === '(none)' ? [] : allowed.split(','),
      handshakeAt: Number(handshake),
    },
  ]);
  return { publicKey, port: Number(port), peers: new Map(entries) };
}

const sameSet = (a: readonly string[], b: readonly string[]) => a.toSorted().join() === b.toSorted().join();

/** The arguments of `wg set DEVICE`; none when nothing is to be done. */
export function planWireguard(wanted: WantedDevice, observed: ObservedDevice): string[] {
  const args: string[] = [];
  if (observed.publicKey !== wanted.publicKey) args.push('private-key', wanted.keyFile);
  if (wanted.port !== 0 && observed.port !== wanted.port) args.push('listen-port', String(wanted.port));
  // WireGuard ignores a peer with the device's own key, and one key cannot stand for two nodes.
  const peers = new Map<string, WantedPeer>();
  for (const peer of wanted.peers) {
    if (peer.publicKey !== wanted.publicKey && !peers.has(peer.publicKey)) peers.set(peer.publicKey, peer);
  }
  for (const key of observed.peers.keys()) if (!peers.has(key)) args.push('peer', key, 'remove');
  for (const [key, { allowedIps, endpoint, reset }] of peers) {
    const present = observed.peers.get(key);
    const allowed = ['allowed-ips', allowedIps.join(',')];
    if (present && !reset) {
      if (!sameSet(present.allowedIps, allowedIps)) args.push('peer', key, ...allowed);
      continue;
    }
    if (present) args.push('peer', key, 'remove');
    const target = endpoint ?? present?.endpoint;
    args.push('peer', key, ...allowed, ...(target ? ['endpoint', target] : []));
    if (wanted.keepaliveSeconds > 0) args.push('persistent-keepalive', String(wanted.keepaliveSeconds));
  }
  return args;
}

export const networksOf = ({ podCIDR, podCIDR6 }: Peer): IpNetwork[] => [podCIDR, ...(podCIDR6 ? [podCIDR6] : [])];

/**
 * The source addresses that each node's WireGuard peer may use, which are also the destinations that are sent to it. A
 * relayed node keeps only its probe address, so that the way to it can be tried while its pods are reached through the
 * relay.
 */
export function allowedIpsOf(peers: readonly Peer[]): ReadonlyMap<string, readonly IpNetwork[]> {
  const allowed = new Map(peers.map(({ name, podCIDR }) => [name, [hostNetwork(firstAddress(podCIDR))]]));
  for (const peer of peers) allowed.get(peer.route?.relay?.name ?? peer.name)?.push(...networksOf(peer));
  return allowed;
}

/** Lines of `ip -batch`. `link` is undefined for a device that was just created. */
export function planInterface(
  { kind, name, mtu }: { readonly kind: TunnelKind; readonly name: string; readonly mtu: number },
  podCIDR: IpNetwork,
  link: ObservedInterface | undefined,
): Iproute[] {
  const device = iproute.identifier(name);
  // The gateway's address is the source of what this machine sends or masquerades. With scope host, the probe address
  // never is.
  const addresses = new Map([[hostNetwork(gatewayAddress(podCIDR)), iproute`global`]]);
  if (kind === 'wireguard') addresses.set(hostNetwork(firstAddress(podCIDR)), iproute`host`);
  const present = link?.addresses ?? [];
  return [
    ...(link?.mtu === mtu ? [] : [iproute`link set ${device} mtu ${mtu}`]),
    ...[...addresses]
      .filter(([address]) => !present.includes(address))
      .map(([address, scope]) => iproute`addr add ${address} dev ${device} scope ${scope}`),
    ...present
      .filter((address) => !addresses.has(address as IpNetwork))
      .map((address) => iproute`addr del ${observedValue(address)} dev ${device}`),
    ...(link?.up ? [] : [iproute`link set ${device} up`]),
  ];
}
