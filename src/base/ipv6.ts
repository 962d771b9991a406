/** IPv6 addresses and networks as numbers. Pure. */
import { isIPv6 } from 'node:net';
import ipaddr from 'ipaddr.js';

export interface Cidr6 {
  /** Network address as an unsigned 128 bit number. */
  readonly base: bigint;
  readonly prefix: number;
}

const MAX_LENGTH = 45;

/** Undefined unless `text` is an IPv6 address without a zone. */
export function parseIp6(text: string): bigint | undefined {
  if (text.length > MAX_LENGTH || text.includes('%') || !isIPv6(text) || !ipaddr.IPv6.isValid(text)) return undefined;
  return ipaddr.IPv6.parse(text)
    .toByteArray()
    .reduce((value, byte) => value * 256n + BigInt(byte), 0n);
}

/** The canonical short form (RFC 5952). */
export function formatIp6(value: bigint): string {
  const bytes = Array.from({ length: 16 }, (_, i) => Number((value >> BigInt(8 * (15 - i))) & 255n));
  return new ipaddr.IPv6(bytes).toRFC5952String();
}

/** Undefined unless `text` is an IPv6 network such as `fd00::/48`; host bits are cleared. */
export function parseCidr6(text: string): Cidr6 | undefined {
  const [address = '', length = '', more] = text.split('/', 3);
  const ip = parseIp6(address);
  const prefix = more === undefined && /^(0|[1-9]\d{0,2})$/.test(length) ? Number(length) : 129;
  if (ip === undefined || prefix > 128) return undefined;
  const rest = BigInt(128 - prefix);
  return { base: (ip >> rest) << rest, prefix };
}

export const formatCidr6 = ({ base, prefix }: Cidr6): string => `${formatIp6(base)}/${prefix}`;

export const contains6 = ({ base, prefix }: Cidr6, ip: bigint): boolean => (ip ^ base) >> BigInt(128 - prefix) === 0n;
