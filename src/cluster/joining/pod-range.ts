/**
 * The range of pod addresses: which one a new cluster gets, and what to say when machines have addresses in it. Pure.
 */
import { internalIps } from '../../api/cloud-nodes.js';
import type { Node } from '../../api/types/core-v1.js';
import { contains, overlaps, parseCidr, parseIp } from '../../base/ipv4.js';

/** Room for 1,024 nodes. */
export const DEFAULT_CLUSTER_CIDR = '10.244.0.0/14';
/** Leaves the rest of the default range to Services and machines. */
const NARROW_CLUSTER_CIDR = '10.244.0.0/16';
const MAX_NAMED_NODES = 3;

export interface FoundingRanges {
  readonly clusterCidr: string;
  readonly serviceCidr: string;
  readonly warning?: string;
}

function addressIn(range: string, addresses: readonly string[]): string | undefined {
  const cidr = parseCidr(range);
  return addresses.find((text) => {
    const ip = parseIp(text);
    return cidr !== undefined && ip !== undefined && contains(cidr, ip);
  });
}

/**
 * A range that was given is kept. The default is narrowed where it would take in Services or one of this machine's
 * `addresses`.
 */
export function foundingRanges(
  { clusterCidr: given, serviceCidr }: { readonly clusterCidr?: string | undefined; readonly serviceCidr: string },
  addresses: readonly string[],
): FoundingRanges {
  const clusterCidr = given ?? DEFAULT_CLUSTER_CIDR;
  const [pods, services] = [parseCidr(clusterCidr), parseCidr(serviceCidr)];
  const hasServices = pods !== undefined && services !== undefined && overlaps(pods, services);
  if (given !== undefined) {
    const warning = `the pod range ${given} overlaps the Service range ${serviceCidr}: create the cluster anew with another --cluster-cidr or --service-cidr`;
    return { clusterCidr, serviceCidr, ...(hasServices ? { warning } : {}) };
  }
  const taken = hasServices ? `the Service range ${serviceCidr}` : addressIn(clusterCidr, addresses);
  if (taken === undefined) return { clusterCidr, serviceCidr };
  const warning = `the default pod range ${clusterCidr} overlaps ${taken}, so this cluster gets ${NARROW_CLUSTER_CIDR}, with room for 256 nodes: --cluster-cidr sets another for a new cluster`;
  return { clusterCidr: NARROW_CLUSTER_CIDR, serviceCidr, warning };
}

const collision = (clusterCidr: string, whose: string) =>
  `the cluster's pod range ${clusterCidr} contains ${whose}, so traffic between pods and that network can fail: ` +
  'renumber the network, or create the cluster anew with a --cluster-cidr that no machine uses';

/** Returns the warning, if any, for a machine that has these addresses. */
export function machineRangeWarning(clusterCidr: string, addresses: readonly string[]): string | undefined {
  const address = addressIn(clusterCidr, addresses);
  return address === undefined ? undefined : collision(clusterCidr, `this machine's address ${address}`);
}

/** Returns at most one line, for `skein status`. */
export function nodeRangeWarnings(clusterCidr: string, nodes: readonly Node[]): string[] {
  const found = nodes.flatMap((node) => {
    const address = addressIn(clusterCidr, internalIps(node));
    return address === undefined ? [] : [`${node.metadata.name} (${address})`];
  });
  const more = found.length > MAX_NAMED_NODES ? ` and ${found.length - MAX_NAMED_NODES} more` : '';
  const whose = `the address of ${found.slice(0, MAX_NAMED_NODES).join(', ')}${more}`;
  return found.length === 0 ? [] : [collision(clusterCidr, whose)];
}
