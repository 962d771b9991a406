/**
 * What a node knows about its path to each other node's pods. It is held in memory: nothing here is written to the
 * store.
 */
import { formatIp, parseCidr } from '../../../base/ipv4.js';
import type { Cancel } from '../../../base/clock.js';
import type { Node } from '../../../api/types/core-v1.js';
import { gatewayOf } from '../cidr.js';

/**
 * - `direct`: a plain route on a shared link
 * - `vxlan`: encapsulated, not encrypted
 * - `wireguard`: WireGuard over UDP between the two nodes
 * - `relay`: forwarded by a third node
 * - `stream`: WireGuard inside a connection of the agents, for where UDP does not pass
 */
export type PathKind = 'direct' | 'vxlan' | 'wireguard' | 'relay' | 'stream';

export interface PathStatus {
  /** The other node. */
  readonly node: string;
  /** `none`: there is no route to its pods. */
  readonly path: PathKind | 'none';
  /** The node that forwards, for `relay`. */
  readonly via?: string;
  readonly encrypted: boolean;
  /**
   * Whether probes on this path are answered. Absent when that cannot be known: the other agent is not running or sends
   * no probes, or the first probes are still under way.
   */
  readonly reachable?: boolean;
  /** Why it is not reachable or not encrypted, or why a slower path is in use, with what to open or install. */
  readonly reason?: string;
  readonly roundTripMs?: number;
  /** The largest packet that the path carries, in bytes. */
  readonly mtu?: number;
  /**
   * The two machines are on one link: verified by a probe, or judged by their addresses if the other agent has no
   * probes.
   */
  readonly sameLink: boolean;
}

export interface PathView {
  /** One entry for each other node that has an address and a pod CIDR, sorted by name. */
  paths(): readonly PathStatus[];
  /** Some path must be encrypted, and this machine lacks the programs. */
  readonly lacksEncryption?: boolean;
  /** Called when anything but a round trip time has changed. */
  onPathChange(listener: () => void): Cancel;
}

/**
 * The node's own address in its pod CIDR. Its servers are reached there over the pod network, whatever NAT is between.
 */
export function podNetworkAddress(node: Node): string | undefined {
  const cidr = parseCidr(node.spec?.podCIDR ?? '');
  return cidr && formatIp(gatewayOf(cidr));
}
