/**
 * Which side of a merge had each node. What the other side did to a node and its pods was a guess, and yields.
 *
 * | the node is | this side's record | the peer's record |
 * |---|---|---|
 * | on this side | stands | yields |
 * | on the peer's side | yields if it is an eviction that no majority has acted on | stands in that case |
 * | on a third side that is joining too | stands against an eviction | yields if it is an eviction |
 */
import type { KindPolicy } from '../kind-policy.js';
import { keyString, parseKey } from '../object-store.js';
import type { ObjectRecord } from '../record.js';
import { laterStamp, type Stamp } from '../stamp.js';
import type { ReplicaContext } from './context.js';

/** What the sequencer knows of its own side. */
export interface OwnSide {
  /** Returns the names of the nodes whose peers are in sync with the sequencer. */
  homes(): readonly string[];
  /** The same with the peers that are still being synchronised. */
  members(): readonly string[];
  /** This side has no majority, or has had one too briefly for controllers to act on a minority's evictions. */
  isInDoubt(): boolean;
  /** What was written up to this stamp was recorded by a majority, so it is no guess. */
  majorityUntil(): Stamp;
  /** Workers that a peer of this term heard from while this side had given them up. */
  readonly heardElsewhere: Set<string>;
}

/** A peer's report on the partition that it comes from. */
export interface OtherSide {
  /** The peer's records that differ, by key. */
  readonly offered: ReadonlyMap<string, ObjectRecord>;
  /** The names of the nodes in the peer's partition, and in this one when the session began. */
  readonly theirHomes: ReadonlySet<string>;
  readonly ourHomes: ReadonlySet<string>;
  /** Until when the sequencer and the peer were in sync, by the sequencer's records. */
  readonly met: Stamp;
  /** When the peer was last in sync with each other one, if it says so. */
  contacts: Readonly<Record<string, Stamp>> | undefined;
}

export class Homes {
  /** Nodes that only the peer's side had. */
  private readonly theirs = new Set<string>();

  /**
   * Must be made before any record is merged, because it compares both sides' Nodes.
   *
   * @param isOutdated the peer's side has had a majority since this one last had.
   */
  constructor(
    private readonly context: Pick<ReplicaContext, 'policies' | 'state' | 'self' | 'nameOf'>,
    private readonly own: OwnSide,
    private readonly other: OtherSide,
    private readonly isOutdated: boolean,
  ) {
    const { theirHomes, ourHomes, offered } = other;
    // A peer that was switched off or frozen was on no other side, and its records say nothing of what runs now.
    if (theirHomes.size === 0 || theirHomes.has(context.nameOf(context.self) ?? '')) return;
    for (const home of theirHomes) if (!ourHomes.has(home)) this.theirs.add(home);
    for (const { key, value } of offered.values()) {
      const { group, resource } = parseKey(key);
      const home = value && context.policies.policyOf(group, resource).homeOf?.(value);
      if (home === undefined || this.contactHere(home) !== 'lost' || this.contactThere(home) !== 'reached') continue;
      this.theirs.add(home);
      own.heardElsewhere.add(home);
    }
  }

  /** Whether this side's record wins over the peer's, which is undefined if the peer has forgotten its deletion. */
  isOurs(ours: ObjectRecord, theirs: ObjectRecord | undefined, policy: KindPolicy): boolean {
    const { theirHomes, ourHomes } = this.other;
    const home = ours.value && policy.homeOf?.(ours.value);
    if (home === undefined || theirHomes.has(home) || this.theirs.has(home)) return false;
    const isEvicted = isEvictionOf(ours, theirs, policy);
    if (!theirs && !isEvicted) return false;
    if (ourHomes.has(home)) return true;
    if (this.isOutdated) return false;
    const isGivenUpThere = this.contactThere(home) === 'lost';
    if (isGivenUpThere && this.contactHere(home) === 'reached') return true;
    return isEvicted && (this.own.members().includes(home) || (isGivenUpThere && this.own.heardElsewhere.has(home)));
  }

  /**
   * Whether the peer's record undoes an eviction by this side. `ours` is undefined if the deletion is forgotten here.
   */
  isTheirs(ours: ObjectRecord | undefined, theirs: ObjectRecord, policy: KindPolicy): boolean {
    const home = theirs.value && policy.homeOf?.(theirs.value);
    if (home === undefined || !this.theirs.has(home) || !isEvictionOf(theirs, ours, policy)) return false;
    // A forgotten deletion may be as old as the last contact, of which a restored store may have no note.
    const { met, contacts } = this.other;
    const deletedAt = ours ? decidedAt(ours) : laterStamp(met, contacts?.[this.context.self] ?? met);
    return deletedAt >= this.own.majorityUntil() && this.own.isInDoubt();
  }

  private contactHere(node: string) {
    const { policies, state } = this.context;
    return policies.contactWith?.(node, (key) => state.table.record(keyString(key))?.value);
  }

  private contactThere(node: string) {
    return this.context.policies.contactWith?.(node, (key) => this.other.offered.get(keyString(key))?.value);
  }
}

/** A tombstone does not say who deleted the object, so every deletion of what a controller may evict counts. */
function isEvictionOf(live: ObjectRecord, other: ObjectRecord | undefined, policy: KindPolicy): boolean {
  if (!live.value || isDeleted(live) || policy.isEvictable?.(live.value) !== true) return false;
  return !other || (other.birth === live.birth && isDeleted(other));
}

const isDeleted = ({ value }: ObjectRecord) => !value || value.metadata.deletionTimestamp !== undefined;

/** When the object was last written or deleted; its status does not count. */
export const decidedAt = ({ value, version, parts }: ObjectRecord): Stamp =>
  value ? laterStamp(parts.metadata, parts.spec) : version;
