/**
 * How a Node records which link (LAN) its machine is on. Agents write this only in a cluster that spans several links.
 * Pure.
 */
import { parseNetwork, type IpNetwork } from '../../base/ip-address.js';
import type { Node } from '../types/core-v1.js';

export const ZONE_LABEL = 'topology.kubernetes.io/zone';
/** The same value on all nodes of one link. */
export const LAN_ANNOTATION = 'skein.dev/link';
/** The networks of that link, separated by commas. */
export const LAN_NETWORKS_ANNOTATION = 'skein.dev/link-networks';
export const MAX_LAN_NETWORKS = 16;

export const zoneOf = ({ metadata }: Node): string | undefined => metadata.labels?.[ZONE_LABEL];
export const lanOf = ({ metadata }: Node): string | undefined => metadata.annotations?.[LAN_ANNOTATION] || undefined;

export const lanNetworksOf = ({ metadata }: Node): IpNetwork[] =>
  (metadata.annotations?.[LAN_NETWORKS_ANNOTATION] ?? '')
    .split(',', MAX_LAN_NETWORKS)
    .flatMap((text) => parseNetwork(text) ?? []);
