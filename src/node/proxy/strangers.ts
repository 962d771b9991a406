/**
 * A client with a public address never reaches a pod under a private one, which many applications trust. Pure.
 *
 * A node that forwards a connection must replace its source, so that the answers come back the same way, and between
 * nodes only addresses of the pod network pass. So it gives a stranger the last address of its pod range, which no pod
 * has. The pod's node replaces that with {@link STRANGER}.
 */
import {
  firstAddress,
  ipFamilyOf,
  prefixLength,
  PRIVATE_NETWORKS,
  requireAddress,
  requireNetwork,
  type IpAddress,
  type IpNetwork,
} from '../../base/ip-address.js';
import { formatIp, parseIp } from '../../base/ipv4.js';
import { formatIp6, parseIp6 } from '../../base/ipv6.js';
import { ipt, iptablesComment, type Iptables } from '../../platform/host/network-languages.js';

/**
 * The former anycast address of 6to4 relays (RFC 7526), and its form under NAT64 (RFC 6052). No client has it. Unlike
 * the ranges for documentation and benchmarks, common libraries do not count it as private.
 */
export const STRANGER = { IPv4: requireAddress('192.88.99.1'), IPv6: requireAddress('64:ff9b::c058:6301') };

const LOCAL_NETWORKS = [...PRIVATE_NETWORKS, ...['127.0.0.0/8', '169.254.0.0/16', 'fe80::/10'].map(requireNetwork)];

/** The last address of a node's range, and a pattern with its mask that matches that of every node. */
function markersOf(cluster: IpNetwork, own: IpNetwork): Record<'own' | 'any' | 'mask', IpAddress> {
  const isIpv6 = ipFamilyOf(own) === 'IPv6';
  const bits = isIpv6 ? 128 : 32;
  const numberOf = (network: IpNetwork) => BigInt((isIpv6 ? parseIp6 : parseIp)(firstAddress(network)) ?? 0);
  const addressOf = (value: bigint) => requireAddress(isIpv6 ? formatIp6(value) : formatIp(Number(value)));
  const hostBits = (prefix: number) => (1n << BigInt(bits - prefix)) - 1n;
  const last = hostBits(prefixLength(own));
  return {
    own: addressOf(numberOf(own) | last),
    any: addressOf(numberOf(cluster) | last),
    mask: addressOf((hostBits(0) ^ hostBits(prefixLength(cluster))) | last),
  };
}

export interface StrangerRules {
  /** For every connection that leaves. */
  readonly arriving: Iptables;
  /** For those that are to be masqueraded. It leads to the chain KUBE-STRANGERS. */
  readonly forwarded: Iptables;
  readonly chain: Iptables[];
}

export function strangerRules(cluster: IpNetwork, own: IpNetwork): StrangerRules {
  const family = ipFamilyOf(own);
  const markers = markersOf(cluster, own);
  const note = iptablesComment('clients with public addresses');
  const toOwnPod = ipt`-d ${own} -j SNAT --to-source ${STRANGER[family]} --random-fully`;
  const known = [cluster, ...LOCAL_NETWORKS.filter((network) => ipFamilyOf(network) === family)];
  return {
    arriving: ipt`${note} -s ${markers.any}/${markers.mask} ${toOwnPod}`,
    forwarded: ipt`${note} -d ${cluster} -m addrtype ! --src-type LOCAL -j KUBE-STRANGERS`,
    chain: [
      ...known.map((network) => ipt`-s ${network} -j RETURN`),
      toOwnPod,
      ipt`-j SNAT --to-source ${markers.own} --random-fully`,
    ],
  };
}
