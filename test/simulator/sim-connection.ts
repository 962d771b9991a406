/** A connection of a simulated network, and what is under way on it. */
import type { PeerId, PeerInfo } from '../../src/p2p/transport.js';

/** What a connection needs of the transport at either end. */
export interface Hop {
  readonly from: PeerId;
  readonly to: PeerId;
  readonly connection: SimConnection;
}

export interface Endpoint {
  readonly self: PeerInfo;
  receive(from: PeerId, channel: string, message: Uint8Array): void;
  refused(peer: PeerInfo): void;
  disconnected(id: PeerId, connection: SimConnection): void;
}

/** Everything at one end of a connection. */
export interface End {
  readonly owner: Endpoint;
  open: boolean;
  /** What is under way to this end. */
  readonly lanes: Map<string, Lane>;
  inFlightBytes: number;
}

/** One channel in one direction: a queue, and arrivals that each let its first message through. */
export interface Lane {
  readonly queue: Uint8Array[];
  lastArrivalMs: number;
  /** Arrivals that happened while the way was cut or the receiver frozen. */
  stalled: number;
}

/** A connection between two started transports. Each end learns of its end by itself, like with TCP. */
export class SimConnection {
  readonly ends: readonly [End, End];

  /** @param hops the direct connections that a relayed one runs over. */
  constructor(
    a: Endpoint,
    b: Endpoint,
    readonly hops?: readonly Hop[],
  ) {
    this.ends = [newEnd(a), newEnd(b)];
  }

  end(id: PeerId): End {
    return this.ends[0].owner.self.id === id ? this.ends[0] : this.ends[1];
  }

  far(id: PeerId): End {
    return this.ends[0].owner.self.id === id ? this.ends[1] : this.ends[0];
  }
}

function newEnd(owner: Endpoint): End {
  return { owner, open: true, lanes: new Map(), inFlightBytes: 0 };
}
