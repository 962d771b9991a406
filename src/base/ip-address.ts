/**
 * IP addresses and networks of both families as canonical text. Pure.
 *
 * Only the functions here make an {@link IpAddress} or {@link IpNetwork}, so such a value means the same to every
 * program and two equal addresses are equal strings. Ambiguous forms are refused: leading zeros (octal to iptables,
 * decimal to Go), fewer than four parts, hexadecimal parts, zones, and IPv4-mapped IPv6.
 */
import { contains, formatCidr, parseCidr, parseIp } from './ipv4.js';
import { contains6, formatCidr6, formatIp6, parseCidr6, parseIp6 } from './ipv6.js';

export type IpAddress = string & { readonly parsed: 'IpAddress' };
/** A network in CIDR notation, without host bits. */
export type IpNetwork = string & { readonly parsed: 'IpNetwork' };
export type IpFamily = 'IPv4' | 'IPv6';

const isMapped = (ip: bigint) => ip >> 32n === 0xffffn;

export const ipFamilyOf = (text: IpAddress | IpNetwork): IpFamily => (text.includes(':') ? 'IPv6' : 'IPv4');

export function parseAddress(text: string | undefined): IpAddress | undefined {
  if (typeof text !== 'string') return undefined;
  if (parseIp(text) !== undefined) return text as IpAddress;
  const ip = parseIp6(text);
  return ip === undefined || isMapped(ip) ? undefined : (formatIp6(ip) as IpAddress);
}

/** Host bits are cleared. */
export function parseNetwork(text: string | undefined): IpNetwork | undefined {
  if (typeof text !== 'string' || parseAddress(text.split('/', 1)[0]) === undefined) return undefined;
  const four = parseCidr(text);
  if (four) return formatCidr(four) as IpNetwork;
  const six = parseCidr6(text);
  return six && (formatCidr6(six) as IpNetwork);
}

/** Parses an address from settings or a computed value, where a malformed one is a bug. */
export function requireAddress(text: string): IpAddress {
  const address = parseAddress(text);
  if (address === undefined) throw new Error(`${quoted(text)} is not an IP address`);
  return address;
}

/** Parses a network from settings or a computed value, where a malformed one is a bug. */
export function requireNetwork(text: string): IpNetwork {
  const network = parseNetwork(text);
  if (network === undefined) throw new Error(`${quoted(text)} is not an IP network`);
  return network;
}

export const firstAddress = (network: IpNetwork): IpAddress => network.slice(0, network.indexOf('/')) as IpAddress;
export const prefixLength = (network: IpNetwork): number => Number(network.slice(network.indexOf('/') + 1));

/** The network of one address. */
export const hostNetwork = (address: IpAddress): IpNetwork =>
  `${address}/${ipFamilyOf(address) === 'IPv6' ? 128 : 32}` as IpNetwork;

export function inNetwork(address: IpAddress, network: IpNetwork): boolean {
  if (ipFamilyOf(address) !== ipFamilyOf(network)) return false;
  const four = parseCidr(network);
  if (four) return contains(four, parseIp(address) ?? -1);
  const six = parseCidr6(network);
  return six !== undefined && contains6(six, parseIp6(address) ?? -1n);
}

/** RFC 1918 and RFC 4193. */
export const PRIVATE_NETWORKS = ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', 'fc00::/7'].map(requireNetwork);

export const isSubnet = (part: IpNetwork, whole: IpNetwork): boolean =>
  prefixLength(part) >= prefixLength(whole) && inNetwork(firstAddress(part), whole);

export type SpecialRange = 'unspecified' | 'loopback' | 'link-local' | 'multicast';

/** The range of an address that does not name one host across machines. */
export function specialRangeOf(address: IpAddress): SpecialRange | undefined {
  if (address === '0.0.0.0' || address === '::') return 'unspecified';
  if (address.startsWith('127.') || address === '::1') return 'loopback';
  if (/^(169\.254\.|fe[89ab][0-9a-f]:)/.test(address)) return 'link-local';
  return /^(22[4-9]\.|23\d\.|ff[0-9a-f]{2}:)/.test(address) ? 'multicast' : undefined;
}

export const isPort = (value: unknown): value is number =>
  typeof value === 'number' && Number.isInteger(value) && value >= 1 && value <= 65_535;

/** A value that did not parse, for a message: on one line, and short. */
export const quoted = (value: unknown): string => JSON.stringify(String(value).slice(0, 64));
