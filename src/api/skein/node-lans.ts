/**
 * How a Node records which link (LAN) its machine is on. Except for {@link NETWORK_ANNOTATION}, agents write this only
 * in a cluster that spans several links. Pure.
 */
import { inNetwork, parseAddress, parseNetwork, PRIVATE_NETWORKS, type IpNetwork } from '../../base/ip-address.js';
import { internalIps } from '../cloud-nodes.js';
import type { Node } from '../types/core-v1.js';

export const ZONE_LABEL = 'topology.kubernetes.io/zone';
/** The same value on all nodes of one link. */
export const LAN_ANNOTATION = 'skein.dev/link';
/** The networks of that link, separated by commas. */
export const LAN_NETWORKS_ANNOTATION = 'skein.dev/link-networks';
export const MAX_LAN_NETWORKS = 16;
/** `ID NETWORK`. Two nodes have the same value only after one has found the other to be its neighbour. */
export const NETWORK_ANNOTATION = 'skein.dev/network';

export const networkOf = ({ metadata }: Node): string | undefined =>
  metadata.annotations?.[NETWORK_ANNOTATION] || undefined;

/** A provider may also map a public address to a private one, which this does not detect. */
export function hasPublicAddress(node: Node): boolean {
  const address = parseAddress(internalIps(node)[0]);
  const isPrivate = !address || PRIVATE_NETWORKS.some((network) => inNetwork(address, network));
  return !isPrivate || (node.status?.addresses ?? []).some(({ type }) => type === 'ExternalIP');
}

export const zoneOf = ({ metadata }: Node): string | undefined => metadata.labels?.[ZONE_LABEL];
export const lanOf = ({ metadata }: Node): string | undefined => metadata.annotations?.[LAN_ANNOTATION] || undefined;

export const lanNetworksOf = ({ metadata }: Node): IpNetwork[] =>
  (metadata.annotations?.[LAN_NETWORKS_ANNOTATION] ?? '')
    .split(',', MAX_LAN_NETWORKS)
    .flatMap((text) => parseNetwork(text) ?? []);
