/** The membership as other components see it: which peers are alive right now, as far as this peer knows. */
import type { PeerId, PeerInfo } from './transport.js';

export type Liveness = 'alive' | 'suspect' | 'dead';

export interface Member extends PeerInfo {
  readonly liveness: Liveness;
  /** Milliseconds (monotonic, this peer's clock) at which `liveness` last changed. */
  readonly sinceMs: number;
  /** How much longer than on a LAN an answer from it may take, in milliseconds. */
  readonly slackMs?: number;
  /**
   * The member's connection was closed while it was still being heard: its agent ended, or a relay did, rather than its
   * machine.
   */
  readonly closedWhileHeard?: boolean;
  /** The member's process has ended: its connection was closed, and its machine refused a new one. */
  readonly stopped?: boolean;
  /** Opaque facts this peer spreads about itself with its heartbeats (node load, addresses); at most 4 KiB. */
  readonly attributes: Readonly<Record<string, unknown>>;
}

export interface MembershipView {
  readonly self: PeerInfo;
  /** Every member known, this one included (always alive), ordered by id. Dead ones stay until forgotten. */
  members(): readonly Member[];
  /** Ids of the members that are not dead (suspects count as alive until confirmed), this one included, sorted. */
  alive(): readonly PeerId[];
  /** The peer over which to reach a suspect that it vouches for; undefined of others, and when there is none. */
  detour(id: PeerId): PeerId | undefined;
  /** The shortest recent round trip to a connected peer, in milliseconds; undefined until measured. */
  shortestRttMs?(id: PeerId): number | undefined;
  /** How much later than usual an answer may come because that peer or this one is short of CPU, in milliseconds. */
  busyMs?(id: PeerId): number;
  /** Called after every change of any member's liveness or attributes. */
  onChange(listener: () => void): () => void;
  /** Replaces what this peer spreads about itself. */
  setAttributes(attributes: Readonly<Record<string, unknown>>): void;
}
