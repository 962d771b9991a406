/** Everything that this node holds about one other node. */
import type { IpAddress } from '../../../base/ip-address.js';
import type { Carrier, Peer } from '../model.js';
import type { Endpoint } from '../wireguard/endpoints.js';
import type { Announcement, Counterpart } from './mesh.js';
import type { MtuSearch } from './mtu-search.js';
import type { Pair } from './pair.js';
import type { Forwarded } from './probe.js';
import type { LanKind } from './policy.js';

export interface Remote {
  peer: Peer;
  /** The mesh id of the node's agent. */
  id: string | undefined;
  /** A worker must not relay for others: a relay sees their packets. */
  isWorker: boolean;
  says: Counterpart;
  /** Whether the node's agent is connected and probes, so that silence is the network's fault. */
  isRunning: boolean;
  observedHosts: readonly IpAddress[];
  link: LanKind;
  /** Authenticates probes. */
  key: Buffer | undefined;
  readonly pair: Pair;
  readonly mtus: Map<Carrier, MtuSearch>;
  /** A relay's last report about the node. */
  relayed: (Forwarded & { readonly by: string }) | undefined;
  /** Where its WireGuard was when it last worked. */
  endpoint: Endpoint | undefined;
  /** Whether that endpoint is the node itself on this machine's link, and not a router in front of it. */
  isEndpointOnLink: boolean;
  /** Ticks since the path in use was last answered, while its agent runs. */
  silentTicks: number;
}

export const announcementOf = ({ says }: Pick<Remote, 'says'>): Announcement | undefined =>
  typeof says === 'object' ? says : undefined;

export function newRemote(peer: Peer, pair: Pair): Remote {
  return {
    peer,
    pair,
    id: undefined,
    isWorker: false,
    says: undefined,
    isRunning: false,
    observedHosts: [],
    link: 'none',
    key: undefined,
    mtus: new Map(),
    relayed: undefined,
    endpoint: undefined,
    isEndpointOnLink: false,
    silentTicks: 0,
  };
}

/**
 * The carrier of a path that a relay may use. Relays do not chain, a stream is too slow to share, and clear text stays
 * on private links.
 */
export function relayLegOf(remote: Remote | undefined): 'direct' | 'wireguard' | undefined {
  const path = remote?.pair.current;
  return path === 'wireguard' || (path === 'direct' && remote?.link === 'private') ? path : undefined;
}
