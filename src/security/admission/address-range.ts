/** A range that addresses are handed out of, by their place in it. */
import { firstAddress, prefixLength, type IpNetwork } from '../../base/ip-address.js';
import { formatIp, parseCidr, parseIp, sizeOf, type Cidr } from '../../base/ipv4.js';
import { formatIp6, parseCidr6, parseIp6 } from '../../base/ipv6.js';

export interface AddressRange {
  readonly cidr: string;
  /** The place after the last address that can be had. The first, at 0, is the network's own. */
  readonly end: number;
  /** Addresses from here on are handed out first: the band before is left for fixed ones (KEP-3070). */
  readonly bandEnd: number;
  readonly at: (offset: number) => string;
  /** Undefined for what is not in the range. */
  readonly offsetOf: (address: string) => number | undefined;
}

/** More is not needed, and larger numbers would not be exact. */
const MAX_SIZE = 2 ** 24;

const bandOf = (size: number) => (size <= 32 ? 0 : Math.min(256, Math.max(16, Math.floor(size / 16))));

/** Throws when `cidr` is not a network of either family. */
export function addressRange(cidr: string): AddressRange {
  if (cidr.includes(':')) return range6(cidr);
  const network = parseCidr(cidr);
  if (!network || network.prefix < 8 || network.prefix > 30)
    throw new Error(`not an IPv4 network with a length of 8 to 30: ${cidr}`);
  return range4(cidr, network);
}

/** Accepts a network of any size, even one with no address to allocate. */
export function rangeOfNetwork(network: IpNetwork): AddressRange {
  if (network.includes(':')) return range6(network);
  return range4(network, { base: parseIp(firstAddress(network)) ?? 0, prefix: prefixLength(network) });
}

function range4(cidr: string, network: Cidr): AddressRange {
  const size = sizeOf(network);
  return {
    cidr,
    // The last is the broadcast address.
    end: size - 1,
    bandEnd: bandOf(size),
    at: (offset) => formatIp(network.base + offset),
    offsetOf: (address) => within((parseIp(address) ?? -1) - network.base, size),
  };
}

function range6(cidr: string): AddressRange {
  const network = parseCidr6(cidr);
  if (!network) throw new Error(`not an IPv6 network: ${cidr}`);
  const size = Math.min(MAX_SIZE, 2 ** (128 - network.prefix));
  return {
    cidr,
    end: size,
    bandEnd: bandOf(size),
    at: (offset) => formatIp6(network.base + BigInt(offset)),
    offsetOf: (address) => within(Number((parseIp6(address) ?? -1n) - network.base), size),
  };
}

const within = (offset: number, size: number) => (offset >= 0 && offset < size ? offset : undefined);
