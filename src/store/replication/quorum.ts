/**
 * Which groups may go on without waiting: a majority of the registered peers, or exactly half of them with the
 * tie-breaker, the full peer whose name sorts first. Any two quorums share a peer. Objects that need a majority do not
 * use the tie-breaker. Pure.
 */
import type { PeerRegistry, RegisteredPeer } from './peer-registry.js';

const rankOf = ({ witness, name, id }: RegisteredPeer) => `${witness ? 1 : 0} ${name} ${id}`;

/** Without a registry there is no peer to wait for. */
export function isQuorum(registry: PeerRegistry | undefined, group: readonly string[]): boolean {
  return reachedByQuorum(registry, (peer) => Number(group.includes(peer))) > 0;
}

/** The highest value, such as a revision, that every peer of some quorum has reached. */
export function reachedByQuorum(registry: PeerRegistry | undefined, valueOf: (peer: string) => number): number {
  const peers = registry?.peers ?? [];
  const values = peers.map(({ id }) => valueOf(id)).toSorted((a, b) => b - a);
  const byMajority = values[Math.floor(peers.length / 2)] ?? Infinity;
  const byHalf = values[Math.ceil(peers.length / 2) - 1] ?? Infinity;
  if (byHalf === byMajority) return byMajority;
  const tieBreaker = peers.reduce((a, b) => (rankOf(a) < rankOf(b) ? a : b));
  return Math.max(byMajority, Math.min(byHalf, valueOf(tieBreaker.id)));
}
