/** The addresses with which a node's own programs come to pods of other nodes. Pure. */
import type { IpAddress } from '../../base/ip-address.js';
import type { Node } from '../../api/types/core-v1.js';
import { usableAddresses } from './pod-directory.js';

/**
 * The node's own addresses, and the first address of each pod range, which is the tunnel's end where nodes do not share
 * a link.
 */
export function nodeAddressesOf({ spec, status }: Node): IpAddress[] {
  const ranges = spec?.podCIDRs ?? (spec?.podCIDR ? [spec.podCIDR] : []);
  return usableAddresses([
    ...(status?.addresses ?? []).map(({ address }) => address),
    ...ranges.map((range) => range.split('/')[0] ?? ''),
  ]);
}
