/**
 * Which groups may go on without waiting: a majority of the registered peers, or exactly half of them with the
 * tie-breaker, the full peer whose name sorts first. Any two quorums share a peer. Objects that need a majority do not
 * use the tie-breaker. Pure.
 */
import type { PeerRegistry, RegisteredPeer } from './peer-registry.js';

const rankOf = ({ witness, name, id }: RegisteredPeer) => `${witness ? 1 : 0} ${name} ${id}`;
const tieBreakerOf = (peers: readonly RegisteredPeer[]) => peers.reduce((a, b) => (rankOf(a) < rankOf(b) ? a : b)).id;

/** Without a registry there is no peer to wait for. */
export function isQuorum(registry: PeerRegistry | undefined, group: readonly string[]): boolean {
  const peers = registry?.peers ?? [];
  let lead = 0;
  for (const { id } of peers) lead += group.includes(id) ? 1 : -1;
  return lead > 0 || peers.length === 0 || (lead === 0 && group.includes(tieBreakerOf(peers)));
}

/** The highest value, such as a revision, that every peer of some quorum has reached. */
export function reachedByQuorum(registry: PeerRegistry | undefined, valueOf: (peer: string) => number): number {
  const peers = registry?.peers ?? [];
  const values = peers.map(({ id }) => valueOf(id)).toSorted((a, b) => b - a);
  const byMajority = values[Math.floor(peers.length / 2)] ?? Infinity;
  const byHalf = values[Math.ceil(peers.length / 2) - 1] ?? Infinity;
  if (byHalf === byMajority) return byMajority;
  return Math.max(byMajority, Math.min(byHalf, valueOf(tieBreakerOf(peers))));
}
