import { BlockList, isIPv6 } from 'node:net';

const familyOf = (address: string) => (isIPv6(address) ? 'ipv6' : 'ipv4');

/**
 * Whether one of the addresses or CIDR ranges contains the address. An IPv4-mapped IPv6 address counts as its IPv4
 * address.
 */
export function rangesInclude(ranges: readonly string[], address: string): boolean {
  const list = new BlockList();
  for (const [base = '', length] of ranges.map((range) => range.split('/'))) {
    if (length === undefined) list.addAddress(base, familyOf(base));
    else list.addSubnet(base, Number(length), familyOf(base));
  }
  return list.check(address, familyOf(address));
}
