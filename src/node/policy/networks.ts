/**
 * Converts `ipBlock`s to address ranges without overlaps: one lookup for the packet filter, however many there are.
 * Pure.
 */
import { firstAddress, parseNetwork, prefixLength, requireAddress, type IpAddress } from '../../base/ip-address.js';
import { formatIp, parseIp } from '../../base/ipv4.js';
import { formatIp6, parseIp6 } from '../../base/ipv6.js';
import { nft, type Nftables } from '../../platform/host/network-languages.js';
import type { IPBlock } from '../../api/types/networking-v1.js';
import { familyOf, type Family } from './table.js';

/** Both ends included. */
interface Range {
  readonly from: bigint;
  readonly to: bigint;
}

const BITS = { 4: 32, 6: 128 } as const;

/** Returns sorted ranges in the form `10.0.0.0-10.0.3.255`. Blocks of the other family are left out. */
export function rangesOf(blocks: readonly IPBlock[], family: Family): readonly Nftables[] {
  const ranges = blocks.flatMap(({ cidr, except = [] }) => {
    const [network, ...holes] = [cidr, ...except].map((one) => parse(one, family));
    // A block with a malformed part matches nothing.
    if (!network || holes.some((hole) => !hole)) return [];
    return without(network, merge(holes.filter((hole) => hole !== undefined)));
  });
  return merge(ranges).map(({ from, to }) => nft`${format(from, family)}-${format(to, family)}`);
}

/** Whether an address is in one of the ranges that {@link rangesOf} gave. */
export function isWithin(address: string, ranges: readonly string[]): boolean {
  const value = valueOf(address);
  for (let [low, high] = [0, ranges.length]; low < high;) {
    const middle = (low + high) >> 1;
    const [from = '', to = ''] = (ranges[middle] ?? '').split('-');
    if (value < valueOf(from)) high = middle;
    else if (value > valueOf(to)) low = middle + 1;
    else return true;
  }
  return false;
}

const valueOf = (address: string): bigint => BigInt(parseIp(address) ?? parseIp6(address) ?? -1);

function parse(cidr: string, family: Family): Range | undefined {
  const network = parseNetwork(cidr);
  if (network === undefined || familyOf(network) !== family) return undefined;
  const from = valueOf(firstAddress(network));
  return { from, to: from + (1n << BigInt(BITS[family] - prefixLength(network))) - 1n };
}

/** `holes` are in order and apart. */
function without({ from, to }: Range, holes: readonly Range[]): Range[] {
  const left: Range[] = [];
  let next = from;
  for (const hole of holes) {
    if (hole.to < next || hole.from > to) continue;
    if (hole.from > next) left.push({ from: next, to: hole.from - 1n });
    next = hole.to + 1n;
  }
  return next <= to ? [...left, { from: next, to }] : left;
}

function merge(ranges: readonly Range[]): Range[] {
  const merged: { from: bigint; to: bigint }[] = [];
  for (const { from, to } of ranges.toSorted((a, b) => (a.from < b.from ? -1 : a.from > b.from ? 1 : 0))) {
    const last = merged.at(-1);
    if (!last || from > last.to + 1n) merged.push({ from, to });
    else if (to > last.to) last.to = to;
  }
  return merged;
}

/** A range of IPv6 may begin or end among the IPv4-mapped addresses, which `parseAddress` refuses in objects. */
const format = (value: bigint, family: Family): IpAddress =>
  family === 4 ? requireAddress(formatIp(Number(value))) : (formatIp6(value) as IpAddress);
