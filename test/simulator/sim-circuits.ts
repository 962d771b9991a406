/** Relayed connections of a simulated network: each runs over a chain of direct ones, and ends with any of them. */
import type { PeerId } from '../../src/p2p/transport.js';
import type { Hop, SimConnection } from './sim-connection.js';

/** The shortest chain of usable direct connections between two peers. */
export function findCircuit(
  from: PeerId,
  to: PeerId,
  peers: readonly PeerId[],
  usable: (a: PeerId, b: PeerId) => SimConnection | undefined,
): readonly Hop[] | undefined {
  const reached = new Map<PeerId, readonly Hop[]>([[from, []]]);
  for (const [at, hops] of reached) {
    for (const next of peers) {
      const connection = reached.has(next) ? undefined : usable(at, next);
      if (connection) reached.set(next, [...hops, { from: at, to: next, connection }]);
    }
  }
  return reached.get(to);
}

/** The hops of a circuit as seen from one of its ends. */
export const hopsFrom = (hops: readonly Hop[], end: PeerId): readonly Hop[] =>
  hops[0]?.from === end ? hops : hops.map((hop) => ({ ...hop, from: hop.to, to: hop.from })).toReversed();
