/**
 * The path summary that a peer publishes to all others as the attribute `paths`. It is small and changes rarely. Pure.
 */
import { parseAddress, specialRangeOf } from '../../base/ip-address.js';
import { isRecord } from '../../base/is-record.js';
import type { Member } from '../../p2p/membership-view.js';

export interface PathSummary {
  /** The node's address in the pod network, if some node reaches it through a tunnel. */
  readonly address?: string;
  /** Live nodes whose pods it has not reached for some time. */
  readonly unreachable?: readonly string[];
  /** The peer's Node has the condition NetworkUnavailable. */
  readonly unavailable?: boolean;
}

/** Characters of all names in `unreachable`: the attributes of a peer are limited to 4 KiB. */
export const MAX_UNREACHABLE_CHARACTERS = 512;

/** Undefined for a peer without a pod network, and for a release that reports no paths. */
export function summaryOf({ attributes: { paths } }: Pick<Member, 'attributes'>): PathSummary | undefined {
  if (!isRecord(paths)) return undefined;
  const address = typeof paths['address'] === 'string' ? parseAddress(paths['address']) : undefined;
  const names: unknown[] = Array.isArray(paths['unreachable']) ? paths['unreachable'] : [];
  return {
    ...(address && !specialRangeOf(address) ? { address } : {}),
    unreachable: names.filter((name) => typeof name === 'string'),
    unavailable: paths['unavailable'] === true,
  };
}

/**
 * A peer's address as an endpoint of the Service `kubernetes`, which pods of every site must reach; undefined if they
 * do not.
 */
export function serviceEndpointOf(member: Pick<Member, 'attributes'>, announced: string): string | undefined {
  const { address, unavailable } = summaryOf(member) ?? {};
  if (address === undefined) return announced;
  return unavailable ? undefined : address;
}
