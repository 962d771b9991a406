/** The ClusterIPs that every cluster has. */
import { formatIp, parseCidr } from '../base/ipv4.js';

/** The n-th address of a range, as text. */
export function addressIn(cidr: string, n: number): string {
  const range = parseCidr(cidr);
  if (!range) throw new Error(`"${cidr}" is not an IPv4 range`);
  return formatIp(range.base + n);
}

/** The ClusterIP of `default/kubernetes`: the first of the range. */
export const kubernetesIp = (serviceCidr: string): string => addressIn(serviceCidr, 1);
/** The ClusterIP of `kube-system/kube-dns`: the tenth of the range. */
export const dnsIp = (serviceCidr: string): string => addressIn(serviceCidr, 10);
