/** The UDP endpoints at which another node's WireGuard may be reached. Pure. */
import {
  inNetwork,
  ipFamilyOf,
  isPort,
  parseAddress,
  requireNetwork,
  specialRangeOf,
  type IpAddress,
  type IpNetwork,
} from '../../../base/ip-address.js';

/** `192.0.2.1:7444` or `[2001:db8::1]:7444` */
export type Endpoint = string & { readonly parsed: 'Endpoint' };

export const endpointOf = (host: IpAddress, port: number): Endpoint =>
  (ipFamilyOf(host) === 'IPv6' ? `[${host}]:${port}` : `${host}:${port}`) as Endpoint;

export const hostOf = (text: string) => parseAddress(text.slice(0, text.lastIndexOf(':')).replace(/^\[|\]$/g, ''));

export function parseEndpoint(text: unknown): Endpoint | undefined {
  if (typeof text !== 'string' || text.length > 64) return undefined;
  const [host, port] = [hostOf(text), Number(text.slice(text.lastIndexOf(':') + 1))];
  return host && isPort(port) ? endpointOf(host, port) : undefined;
}

const PRIVATE = ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16'].map(requireNetwork);
export const isPrivate = (address: IpAddress): boolean => PRIVATE.some((network) => inNetwork(address, network));

export interface EndpointHints {
  /** Endpoints that were seen in use, by a relay or by this node. */
  readonly seen: readonly (Endpoint | undefined)[];
  /** The node's addresses, and those at which other agents see it. A NAT is assumed to keep the port. */
  readonly hosts: readonly IpAddress[];
  readonly port: number;
}

export interface Surroundings {
  readonly isOnLink: (address: IpAddress) => boolean;
  /** Two homes may give their machines the same address. */
  readonly isOwn: (address: IpAddress) => boolean;
  /** Whether this machine has a public IPv6 address. */
  readonly hasIpv6: boolean;
  /** Pod addresses: sending the tunnel there would loop. */
  readonly podRanges: readonly IpNetwork[];
}

const MAX_CANDIDATES = 6;

/** Likeliest first: on this link, seen in use, public, and last private ones elsewhere. */
export function candidateEndpoints({ seen, hosts, port }: EndpointHints, around: Surroundings): Endpoint[] {
  const at = (some: readonly IpAddress[]) => some.map((host) => endpointOf(host, port));
  const all = [
    ...at(hosts.filter(around.isOnLink)),
    ...seen.filter((endpoint) => endpoint !== undefined),
    ...at(hosts.filter((host) => !isPrivate(host))),
    ...at(hosts),
  ];
  const isUsable = (host: IpAddress | undefined) =>
    host !== undefined &&
    !specialRangeOf(host) &&
    !around.isOwn(host) &&
    (around.hasIpv6 || ipFamilyOf(host) === 'IPv4') &&
    !around.podRanges.some((range) => inNetwork(host, range));
  return [...new Set(all)].filter((endpoint) => isUsable(hostOf(endpoint))).slice(0, MAX_CANDIDATES);
}
