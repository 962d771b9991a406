/**
 * Address pools: ranges by name in the ConfigMap `kube-system/skein-address-pools`, one key a pool: `default:
 * 192.168.1.240-192.168.1.250, 10.0.8.0/28, 2001:db8::/112`. The entry `zone=NAME` keeps a pool's addresses on the
 * nodes of that zone.
 */
import { formatIp, parseCidr, parseIp } from '../../../base/ipv4.js';
import { formatIp6, parseCidr6, parseIp6 } from '../../../base/ipv6.js';
import type { ConfigMap } from '../../../api/types/core-v1.js';

export type Family = 'IPv4' | 'IPv6';

export const familyOf = (ip: string): Family => (ip.includes(':') ? 'IPv6' : 'IPv4');

interface Range {
  readonly family: Family;
  readonly first: bigint;
  /** Included. */
  readonly last: bigint;
}

export interface Pool {
  readonly name: string;
  readonly ranges: readonly Range[];
  readonly zone?: string;
}

export interface Pools {
  readonly pools: readonly Pool[];
  /** One line for each range that cannot be used. */
  readonly problems: readonly string[];
}

const ZONE = 'zone=';

/** `default` first, the others by name. What is wrong is left out and named. */
export function readPools(map: ConfigMap | undefined): Pools {
  const problems: string[] = [];
  const pools = Object.entries(map?.data ?? {}).map(([name, text]): Pool => {
    const parts = text.split(/[\s,]+/).filter((part) => part !== '');
    const [zone, ...moreZones] = parts.filter((part) => part.startsWith(ZONE)).map((part) => part.slice(ZONE.length));
    if (moreZones.length > 0) problems.push(`pool ${name}: only the first zone is used`);
    const ranges = parts
      .filter((part) => !part.startsWith(ZONE))
      .flatMap((part) => {
        const range = part.includes('/') ? networkOf(part) : rangeOf(part);
        if (!range) problems.push(`pool ${name}: "${part}" is neither FIRST-LAST nor a network`);
        return range ? [range] : [];
      });
    return { name, ranges, ...(zone === undefined ? {} : { zone }) };
  });
  const rank = ({ name }: Pool) => (name === 'default' ? '' : name);
  return { pools: pools.toSorted((a, b) => (rank(a) < rank(b) ? -1 : 1)), problems };
}

function rangeOf(text: string): Range | undefined {
  const [from = '', to = from, more] = text.split('-');
  const [first, last] = [numberOf(from), numberOf(to)];
  const wrong = more !== undefined || familyOf(from) !== familyOf(to);
  if (wrong || first === undefined || last === undefined || last < first) return undefined;
  return { family: familyOf(from), first, last };
}

function networkOf(text: string): Range | undefined {
  const six = parseCidr6(text);
  if (six) {
    const last = six.base + (1n << BigInt(128 - six.prefix)) - 1n;
    // The first address of a network is that of any of its routers (RFC 4291).
    return { family: 'IPv6', first: six.prefix >= 127 ? six.base : six.base + 1n, last };
  }
  const four = parseCidr(text);
  if (!four) return undefined;
  const [first, last] = [BigInt(four.base), BigInt(four.base) + (1n << BigInt(32 - four.prefix)) - 1n];
  // The first and the last address of a network are not assigned.
  return { family: 'IPv4', ...(four.prefix >= 31 ? { first, last } : { first: first + 1n, last: last - 1n }) };
}

function numberOf(ip: string): bigint | undefined {
  const four = parseIp(ip);
  return four === undefined ? parseIp6(ip) : BigInt(four);
}

const textOf = (family: Family, value: bigint) => (family === 'IPv6' ? formatIp6(value) : formatIp(Number(value)));

/** Returns the canonical form of an address; other text is returned unchanged. */
export function canonical(ip: string): string {
  const value = numberOf(ip);
  return value === undefined ? ip : textOf(familyOf(ip), value);
}

export function poolOf(pools: readonly Pool[], ip: string): Pool | undefined {
  const value = numberOf(ip);
  if (value === undefined) return undefined;
  const has = ({ family, first, last }: Range) => family === familyOf(ip) && value >= first && value <= last;
  return pools.find(({ ranges }) => ranges.some(has));
}

export const hasFamily = (pools: readonly Pool[], wanted: Family): boolean =>
  pools.some(({ ranges }) => ranges.some(({ family }) => family === wanted));

/** Returns the first address of the pool for which `free` is true. */
export function firstFree({ ranges }: Pool, wanted: Family, free: (ip: string) => boolean): string | undefined {
  for (const { family, first, last } of ranges) {
    if (family !== wanted) continue;
    for (let value = first; value <= last; value++) {
      const ip = textOf(family, value);
      if (free(ip)) return ip;
    }
  }
  return undefined;
}
