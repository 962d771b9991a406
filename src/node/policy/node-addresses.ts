/** The addresses with which a node's own programs come to pods of other nodes. Pure. */
import type { IpAddress } from '../../base/ip-address.js';
import type { Node } from '../../api/types/core-v1.js';
import { usableAddresses } from './pod-directory.js';

/** Its own, and where nodes do not share a link the first of its pod ranges, which is that of the tunnel's end. */
export function nodeAddressesOf({ spec, status }: Node): IpAddress[] {
  const ranges = spec?.podCIDRs ?? (spec?.podCIDR ? [spec.podCIDR] : []);
  return usableAddresses([
    ...(status?.addresses ?? []).map(({ address }) => address),
    ...ranges.map((range) => range.split('/')[0] ?? ''),
  ]);
}
