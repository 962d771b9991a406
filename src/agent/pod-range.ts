/** The range of pod addresses in a new cluster. Pure. */
import { contains, overlaps, parseCidr, parseIp } from '../base/ipv4.js';

/** Room for 1,024 nodes. */
export const DEFAULT_CLUSTER_CIDR = '10.244.0.0/14';
/** The default of earlier releases, beside which the rest was free for Services and machines. */
const NARROW_CLUSTER_CIDR = '10.244.0.0/16';

/** The default is narrowed where it would take in Services or one of this machine's `addresses`. */
export function foundingRanges(
  { clusterCidr, serviceCidr }: { readonly clusterCidr: string; readonly serviceCidr: string },
  addresses: readonly string[],
): { readonly clusterCidr: string; readonly serviceCidr: string } {
  const [pods, services] = [parseCidr(clusterCidr), parseCidr(serviceCidr)];
  if (clusterCidr !== DEFAULT_CLUSTER_CIDR || !pods || !services) return { clusterCidr, serviceCidr };
  const isTaken =
    overlaps(pods, services) || addresses.flatMap((text) => parseIp(text) ?? []).some((ip) => contains(pods, ip));
  return { clusterCidr: isTaken ? NARROW_CLUSTER_CIDR : clusterCidr, serviceCidr };
}
