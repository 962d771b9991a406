import { firstAddress, type IpAddress, type IpNetwork } from '../../base/ip-address.js';
import { formatIp, parseIp, type Cidr } from '../../base/ipv4.js';
import { formatIp6, parseCidr6 } from '../../base/ipv6.js';

/** The node's own address in its pod CIDR: the first. */
export const gatewayOf = (cidr: Cidr): number => cidr.base + 1;

/** The same of an IPv4 network, as text. */
export const gatewayAddress = (network: IpNetwork): IpAddress =>
  formatIp((parseIp(firstAddress(network)) ?? 0) + 1) as IpAddress;

/** The same of an IPv6 network, as text. */
export function gatewayOf6(network: string): string {
  const cidr = parseCidr6(network);
  if (!cidr) throw new Error(`'${network}' is not an IPv6 network`);
  return formatIp6(cidr.base + 1n);
}

/** The address after the gateway's, in a network of either family. */
export function firstPodAddress(network: IpNetwork): string {
  const six = parseCidr6(network);
  return six ? formatIp6(six.base + 2n) : formatIp((parseIp(firstAddress(network)) ?? 0) + 2);
}
