/** The addresses with which a node's own programs come to pods of other nodes. Pure. */
import type { IpAddress } from '../../base/ip-address.js';
import { formatIp, parseCidr } from '../../base/ipv4.js';
import type { Node } from '../../api/types/core-v1.js';
import { usableAddresses } from './pod-directory.js';

/** The node's own addresses, and the first two of each pod range, which are its ends of VXLAN and of WireGuard. */
export function nodeAddressesOf({ spec, status }: Node): IpAddress[] {
  const ranges = spec?.podCIDRs ?? (spec?.podCIDR ? [spec.podCIDR] : []);
  return usableAddresses([
    ...(status?.addresses ?? []).map(({ address }) => address),
    ...ranges.map((range) => range.split('/')[0] ?? ''),
    ...ranges.flatMap((range) => parseCidr(range) ?? []).map(({ base }) => formatIp(base + 1)),
  ]);
}
