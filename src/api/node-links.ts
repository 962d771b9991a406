/** How a Node says which link (LAN) its machine is on. Agents write this only in a cluster that spans several links. Pure. */
import { parseNetwork, type IpNetwork } from '../base/ip-address.js';
import type { Node } from './types/core-v1.js';

export const ZONE_LABEL = 'topology.kubernetes.io/zone';
/** The same value on all nodes of one link. */
export const LINK_ANNOTATION = 'skein.dev/link';
/** The networks of that link, separated by commas. */
export const LINK_NETWORKS_ANNOTATION = 'skein.dev/link-networks';
export const MAX_LINK_NETWORKS = 16;

export const zoneOf = ({ metadata }: Node): string | undefined => metadata.labels?.[ZONE_LABEL];
export const linkOf = ({ metadata }: Node): string | undefined => metadata.annotations?.[LINK_ANNOTATION] || undefined;

export const linkNetworksOf = ({ metadata }: Node): IpNetwork[] =>
  (metadata.annotations?.[LINK_NETWORKS_ANNOTATION] ?? '')
    .split(',', MAX_LINK_NETWORKS)
    .flatMap((text) => parseNetwork(text) ?? []);
