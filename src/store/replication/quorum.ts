/**
 * Defines how many peers are enough. Every count in the store is {@link reachedBy} with one of these rules. Pure.
 *
 * | rule | enough peers are | used for |
 * |---|---|---|
 * | {@link majorityOf} | more than half of the registered peers | objects that must never exist twice |
 * | {@link quorumOf} | a majority, or exactly half with the tie-breaker | serving without a wait (`hold.ts`) |
 * | {@link acknowledgersOf} | the share of a view's voters that `ack` names | the durability of every write |
 *
 * Any two majorities share a peer, and so do any two quorums.
 */
import { majoritySize } from '../../base/majority.js';
import type { Revision } from '../object-store.js';

export type AckPolicy = 'one' | 'majority' | 'all';

interface Peer {
  readonly id: string;
  readonly name: string;
  readonly witness?: true;
}

/** Undefined until this peer has received the registry. */
type Registry = { readonly peers: readonly Peer[] } | undefined;

/** Any `needed` of `peers` are enough, and so is one fewer if `tieBreaker` is among them. */
export interface QuorumRule {
  readonly peers: readonly string[];
  readonly needed: number;
  readonly tieBreaker?: string;
}

/** Returns the highest value, such as a revision, that enough peers have reached. */
export function reachedBy({ peers, needed, tieBreaker }: QuorumRule, valueOf: (peer: string) => number): number {
  if (needed === 0) return Infinity;
  const values = peers.map(valueOf).sort((a, b) => b - a);
  const withTieBreaker = tieBreaker === undefined ? 0 : Math.min(values[needed - 2] ?? 0, valueOf(tieBreaker));
  return Math.max(values[needed - 1] ?? 0, withTieBreaker);
}

const isEnough = (rule: QuorumRule, group: readonly string[]) =>
  reachedBy(rule, (peer) => Number(group.includes(peer))) > 0;

/** Returns how many of `count` peers the policy asks for. */
export function quorum(count: number, policy: AckPolicy): number {
  switch (policy) {
    case 'one':
      return 1;
    case 'majority':
      return majoritySize(count);
    case 'all':
      return count;
  }
}

/** Without a registry, no group is a majority. */
export function majorityOf(registry: Registry): QuorumRule {
  const peers = registry?.peers.map(({ id }) => id) ?? [];
  return { peers, needed: quorum(peers.length, 'majority') };
}

const rankOf = ({ witness, name, id }: Peer) => `${witness ? 1 : 0} ${name} ${id}`;

/** The tie-breaker is the full peer whose name sorts first. Without a registry, there is no peer to wait for. */
export function quorumOf(registry: Registry): QuorumRule {
  const peers = registry?.peers ?? [];
  if (peers.length === 0) return { peers: [], needed: 0 };
  if (peers.length % 2 === 1) return majorityOf(registry);
  return { ...majorityOf(registry), tieBreaker: peers.reduce((a, b) => (rankOf(a) < rankOf(b) ? a : b)).id };
}

/**
 * A witness counts only in place of a second full peer that is away. So a write that is acknowledged while both are
 * present is on the disk of a peer that can continue alone.
 */
export function acknowledgersOf(
  voters: readonly string[],
  isWitness: (peer: string) => boolean,
  ack: AckPolicy,
): QuorumRule {
  const full = voters.filter((peer) => !isWitness(peer));
  const peers = full.length > 1 ? full : voters;
  return { peers, needed: quorum(peers.length, ack) };
}

export const holdsMajority = (registry: Registry, group: readonly string[]): boolean =>
  isEnough(majorityOf(registry), group);

export const isQuorum = (registry: Registry, group: readonly string[]): boolean => isEnough(quorumOf(registry), group);

/** Whether writes are acknowledged although the voters in `stuck` cannot write to their disks. */
export function canAcknowledgeWithout(
  stuck: readonly string[],
  voters: readonly string[],
  isWitness: (peer: string) => boolean,
  ack: AckPolicy,
): boolean {
  const working = voters.filter((peer) => !stuck.includes(peer));
  return isEnough(acknowledgersOf(voters, isWitness, ack), working);
}

/** What a sequencer knows when it decides how much of its log is committed. */
export interface CommitState {
  readonly registry: Registry;
  readonly view: { readonly voters: readonly string[]; readonly strict?: true };
  readonly ack: AckPolicy;
  readonly committed: Revision;
  /** The revision of the term's first entry. */
  readonly termStart: Revision;
  /** The log holds results of a merge that are not committed yet. */
  readonly isMerging: boolean;
  readonly isWitness: (peer: string) => boolean;
  readonly persistedBy: (peer: string) => Revision;
}

/** Returns the revision up to which the log may be committed. A strict view needs a quorum besides `ack`. */
export function commitIndex(state: CommitState): Revision {
  const { registry, view, persistedBy } = state;
  const durable = reachedBy(acknowledgersOf(view.voters, state.isWitness, state.ack), persistedBy);
  // Most acknowledgements commit nothing, and need no count of the registered peers.
  if (!view.strict || durable <= state.committed) return durable;
  // The members that would complete the quorum can vote only after their merge is committed.
  if (state.isMerging && !isQuorum(registry, view.voters)) return durable;
  const agreed = reachedBy(quorumOf(registry), persistedBy);
  // Entries of earlier terms are safe only behind one of this term (Ongaro, 3.6.2).
  return agreed >= state.termStart ? Math.min(durable, agreed) : 0;
}
