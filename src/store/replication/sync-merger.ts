/**
 * What becomes of the records that a peer brings to a synchronisation: the sequencer's judgement, before anything is
 * written.
 */
import { SALVAGE_KEY } from '../backup/salvaged-store.js';
import { conflictsAtHome, conflictsOfLoser, otherSide, type OneSide, type Sides } from '../crdt/conflicts.js';
import { withGeneration } from '../crdt/generation.js';
import { withdrawGuess } from '../crdt/guesses.js';
import { mergeIncarnations, type Meeting } from '../crdt/incarnations.js';
import type { MergeResult } from '../crdt/merge.js';
import type { KindPolicy } from '../kind-policy.js';
import { sameEpoch } from '../log-entry.js';
import { keyString, parseKey } from '../object-store.js';
import { afterDelete, type ObjectRecord } from '../record.js';
import type { SeenWrites } from '../seen-writes.js';
import { earlierStamp, laterStamp, NO_STAMP, type Stamp } from '../stamp.js';
import type { MergeReport } from './conflict-log.js';
import type { ReplicaContext } from './context.js';
import { DataSides, followsData } from './data-sides.js';
import { decidedAt, Homes, type OtherSide, type OwnSide } from './homes.js';
import { compareLines, REGISTRY_KEY, registryOf } from './peer-registry.js';
import type { LeaderTerm } from './leader-term.js';
import { orListedIn, seenUpTo, upToOf, wasForgotten, WATERMARK_KEY, type SeenUpTo } from './watermark.js';

/** What is known of the peer and its part of the cluster. */
export interface SyncPeer extends OtherSide {
  readonly peer: string;
  /** Until when the peer was in sync with some peer on this side. */
  common: Stamp;
  /** Until when the peer was in sync with this sequencer, by the sequencer's own records. */
  readonly met: Stamp;
  /** The writes that the peer's state includes. */
  seen: SeenWrites;
  readonly buried: (readonly [key: string, version: Stamp])[];
  /** Objects that were deleted here while the peer was away longer than deletions are remembered. */
  dropped: number;
  /** Known once the peer has made an offer. */
  theirHomes: ReadonlySet<string>;
  /** The peer's registry, when it is another. */
  registry: ObjectRecord | undefined;
}

/** What this side and the peer have seen of each other's objects. */
type Seen = Readonly<Record<'here' | 'there', SeenUpTo>>;

export class SyncMerger {
  private readonly seen = new WeakMap<SyncPeer, Seen>();
  private readonly homes = new WeakMap<SyncPeer, Homes>();
  private readonly dataSides = new WeakMap<SyncPeer, DataSides>();
  private readonly namespaceLeaders = new WeakMap<SyncPeer, ReadonlyMap<string, OneSide>>();

  constructor(
    private readonly context: ReplicaContext,
    private readonly term: LeaderTerm,
    private readonly own: OwnSide,
  ) {}

  /** What changes here by the peer's records. */
  merge(
    offered: readonly ObjectRecord[],
    newcomer: SyncPeer,
  ): { readonly changed: readonly ObjectRecord[]; readonly reports: readonly MergeReport[] } {
    const { state, policies, stamps } = this.context;
    const homes = this.homesOf(newcomer);
    if (!this.namespaceLeaders.has(newcomer)) this.namespaceLeaders.set(newcomer, this.survivingNamespaces(newcomer));
    const changed: ObjectRecord[] = [];
    const reports: MergeReport[] = [];
    const parts = { ours: [...newcomer.ourHomes], theirs: [...newcomer.theirHomes] };
    // What a salvaged store lacks may be lost, not deleted.
    const collected = state.table.get(SALVAGE_KEY) ? NO_STAMP : state.collectedUpTo;
    for (const theirs of offered) {
      stamps.observe(theirs.version);
      const { group, resource } = parseKey(theirs.key);
      const ours = state.table.record(theirs.key);
      const policy = policies.policyOf(group, resource);
      if (!ours && !theirs.value && !policy.tombstones) continue;
      if (
        !ours &&
        homes.isTheirs(undefined, theirs, policy) &&
        !this.isMajorityOnly({ ours: theirs, theirs }, newcomer)
      ) {
        changed.push(theirs);
        continue;
      }
      // A status does not count: a peer that boots alone writes statuses before it hears of any deletion. The creation
      // does, because a merge can give one object the newest write of another of its name.
      const isForgotten = (written: Stamp) =>
        wasForgotten(written, this.seenWith(newcomer).here(written), collected, policy.tombstones);
      if (!ours && isForgotten(decidedAt(theirs)) && isForgotten(theirs.birth)) {
        if (theirs.value) newcomer.dropped += 1;
        continue;
      }
      if (!ours) {
        changed.push(theirs);
        continue;
      }
      const { record: judged, conflicts } = this.judge({ ours, theirs, since: newcomer.common }, policy, newcomer);
      // Binding changes a Pod's spec without a new generation.
      const record = policy.homeOf ? judged : withGeneration(judged, [ours, theirs], () => stamps.next());
      if (record !== ours || wasShownLater(ours, theirs)) changed.push(record);
      if (conflicts.length > 0)
        reports.push({ key: theirs.key, parts, conflicts, isDerived: policy.isDerived ?? false });
    }
    return { changed, reports };
  }

  private judge(sides: Sides, policy: KindPolicy, newcomer: SyncPeer): MergeResult {
    const { ours, theirs } = sides;
    const lines = this.linesOf(newcomer);
    if (this.isMajorityOnly(sides, newcomer)) {
      const newer = lines === 0 ? compareDecisions(theirs, ours) : -lines;
      // A later write of the other side is then one that ignored the policy: of an earlier build, or from before it was
      // set.
      const kept = newer < 0 || (lines === 0 && this.isMajorityTerm) ? 'ours' : 'theirs';
      if (newer !== 0) return this.byMajority(sides, kept, policy, newcomer);
    }
    const homes = this.homesOf(newcomer);
    if (homes.isOurs(ours, theirs, policy)) {
      return { record: ours, conflicts: conflictsAtHome(sides, 'ours', policy.withoutGuesses) };
    }
    if (homes.isTheirs(ours, theirs, policy)) {
      return { record: theirs, conflicts: conflictsAtHome(sides, 'theirs', policy.withoutGuesses) };
    }
    const { state, stamps } = this.context;
    const seen = this.seenWith(newcomer);
    const meeting: Meeting = {
      leading:
        this.namespaceLeaders.get(newcomer)?.get(parseKey(ours.key).namespace) ?? (lines < 0 ? 'theirs' : 'ours'),
      withData:
        ours.birth !== theirs.birth && followsData(ours.key) ? this.dataSidesOf(newcomer).sideOf(ours.key) : undefined,
      seenUpTo: { ours: seen.there(ours.birth), theirs: seen.here(theirs.birth) },
      collected: laterStamp(state.collectedUpTo, upToOf(newcomer.offered.get(WATERMARK_KEY)?.value)),
    };
    const merged = mergeIncarnations(sides, policy, stamps.next(), meeting);
    return livesThere(theirs, policy, newcomer) ? withdrawGuess(merged, policy, () => stamps.next()) : merged;
  }

  /**
   * Returns the side of each namespace that survives one of its name which the other side was deleting. What is left of
   * that one, such as its claims, must not replace objects that are in use. Runs before any namespace is merged.
   */
  private survivingNamespaces(newcomer: SyncPeer): Map<string, OneSide> {
    const { state, policies } = this.context;
    const isActive = ({ value }: ObjectRecord) => value !== undefined && value.metadata.deletionTimestamp === undefined;
    const sides = new Map<string, OneSide>();
    for (const [key, theirs] of newcomer.offered) {
      const ours = key.startsWith('/namespaces/') ? state.table.record(key) : undefined;
      if (!ours?.value || !theirs.value || ours.birth === theirs.birth || isActive(ours) === isActive(theirs)) continue;
      const { record } = this.judge(
        { ours, theirs, since: newcomer.common },
        policies.policyOf('', 'namespaces'),
        newcomer,
      );
      if (isActive(record)) sides.set(parseKey(key).name, isActive(ours) ? 'ours' : 'theirs');
    }
    return sides;
  }

  private seenWith(newcomer: SyncPeer): Seen {
    const known = this.seen.get(newcomer);
    if (known) return known;
    const { self, state, storage } = this.context;
    const { peer, common, contacts, registry } = newcomer;
    const own = storage.current.contacts ?? {};
    const registered = [this.term.registry, registryOf(registry)]
      .flatMap((one) => one?.peers ?? [])
      .map(({ id }) => id);
    const byPeer = seenByPeer(newcomer);
    const seen = {
      here: orListedIn(state.seen, seenUpTo(common, own, registered, [peer, ...this.term.view.voters])),
      there: orListedIn(newcomer.seen, contacts ? seenUpTo(byPeer, contacts, registered, [peer, self]) : () => byPeer),
    };
    this.seen.set(newcomer, seen);
    return seen;
  }

  private dataSidesOf(newcomer: SyncPeer): DataSides {
    const { state, policies } = this.context;
    const { offered, common: since } = newcomer;
    const merged = (ours: ObjectRecord, theirs: ObjectRecord) =>
      this.judge({ ours, theirs, since }, policies.policyOf('', 'persistentvolumeclaims'), newcomer).record;
    const sides = this.dataSides.get(newcomer) ?? new DataSides({ table: state.table, offered, since, merged });
    this.dataSides.set(newcomer, sides);
    return sides;
  }

  private homesOf(newcomer: SyncPeer): Homes {
    const homes = this.homes.get(newcomer) ?? new Homes(this.context, this.own, newcomer, this.linesOf(newcomer) < 0);
    this.homes.set(newcomer, homes);
    return homes;
  }

  /** This term is the newest that held a majority, so it has every write that a majority acknowledged. */
  private get isMajorityTerm(): boolean {
    const { registry, epoch } = this.term;
    return registry !== undefined && sameEpoch(registry.epoch, epoch);
  }

  /** The majority's record. A pod keeps the status that its node reported, whichever side that node was on. */
  private byMajority(sides: Sides, kept: OneSide, policy: KindPolicy, newcomer: SyncPeer): MergeResult {
    const [winner, loser] = [sides[kept], sides[otherSide(kept)]];
    const conflicts = this.mayBeAcknowledged(loser, winner, newcomer) ? conflictsOfLoser(sides, kept) : [];
    if (!policy.homeOf || !winner.value || !loser.value || winner.birth !== loser.birth) {
      return { record: winner, conflicts };
    }
    const { ours, theirs } = sides;
    const isOurs = this.homesOf(newcomer).isOurs(ours, theirs, policy) || ours.parts.status >= theirs.parts.status;
    const reporter = isOurs ? ours : theirs;
    if (reporter.parts.status === winner.parts.status) return { record: winner, conflicts };
    const value = { ...winner.value, status: reporter.value?.status };
    const parts = { ...winner.parts, status: reporter.parts.status };
    return { record: { ...winner, version: this.context.stamps.next(), value, parts }, conflicts };
  }

  /**
   * Whether a side without the majority may have acknowledged this write, because the object, or what gives it its
   * policy, came to need a majority only during the partition.
   */
  private mayBeAcknowledged(loser: ObjectRecord, winner: ObjectRecord, newcomer: SyncPeer): boolean {
    const since = seenByPeer(newcomer);
    if (loser.key === REGISTRY_KEY || decidedAt(loser) <= since) return false;
    const unchanged = (key: string) => {
      const record = this.context.state.table.record(key);
      const changedAt = laterStamp(
        record?.parts.metadata ?? NO_STAMP,
        newcomer.offered.get(key)?.parts.metadata ?? NO_STAMP,
      );
      return changedAt <= since ? record : undefined;
    };
    return !this.needsMajority(loser.value ? loser : winner, unchanged);
  }

  /**
   * Tombstones of what was deleted in the peer's part longer ago than that part remembers, and was not written here
   * since.
   */
  buriedNow(newcomer: SyncPeer): ObjectRecord[] {
    const { state, stamps, policies } = this.context;
    return newcomer.buried.flatMap(([key, version]) => {
      // The list can also have objects that the peer never had.
      if (version > this.seenWith(newcomer).there(version)) return [];
      const ours = state.table.record(key);
      if (!ours?.value || ours.version !== version || this.term.isPending(key)) return [];
      const { group, resource } = parseKey(key);
      const isAtHome = this.homesOf(newcomer).isOurs(ours, undefined, policies.policyOf(group, resource));
      if (isAtHome && !this.isMajorityOnly({ ours, theirs: ours }, newcomer)) return [];
      return [afterDelete(ours, ours.revision, stamps.next())];
    });
  }

  /**
   * Returns a positive number when this history has what a majority wrote, a negative one when the peer's has, and zero
   * when both come from one term.
   */
  linesOf({ registry }: SyncPeer): number {
    return registry ? compareLines(this.term.registry, registryOf(registry)) : 0;
  }

  /**
   * A majority-only object has no two versions to merge: one history has the newest, and anything else in the other was
   * never acknowledged. A status is different: any partition writes it, so it does not show which version is the
   * newest.
   */
  private isMajorityOnly({ ours, theirs }: Pick<Sides, OneSide>, { offered }: SyncPeer): boolean {
    if (ours.key === REGISTRY_KEY) return true;
    const here = (key: string) => this.context.state.table.record(key);
    // The Namespace or owner that sets the policy may be among the records that are not merged yet.
    const there = (key: string) => offered.get(key) ?? here(key);
    return this.needsMajority(ours, here) || this.needsMajority(theirs, there);
  }

  private needsMajority({ key, value }: ObjectRecord, recordOf: (key: string) => ObjectRecord | undefined): boolean {
    const { policies } = this.context;
    return (
      value !== undefined &&
      policies.partitionOf?.(parseKey(key), value, (other) => recordOf(keyString(other))?.value) === 'majority'
    );
  }
}

/** Whether the object lives on a node of the peer's part, and not of this one. */
function livesThere({ value }: ObjectRecord, policy: KindPolicy, { ourHomes, theirHomes }: SyncPeer): boolean {
  const home = value && policy.homeOf?.(value);
  return home !== undefined && theirHomes.has(home) && !ourHomes.has(home);
}

/**
 * Whether the other partition showed this object under a higher revision than the winning one, which then gets a new
 * revision. Otherwise clients that compare an object's versions, as kubelets and controllers do, would treat it as
 * stale.
 */
const wasShownLater = (ours: ObjectRecord, theirs: ObjectRecord) =>
  ours.key !== REGISTRY_KEY && ours.value !== undefined && theirs.revision > ours.revision;

/** The stamp up to which the peer has certainly seen this side's objects: both sides' notes must say so. */
const seenByPeer = ({ common, met }: SyncPeer): Stamp => earlierStamp(common, met);

/** Positive when the first was decided after the second. */
function compareDecisions(a: ObjectRecord, b: ObjectRecord): number {
  const [one, two] = [decidedAt(a), decidedAt(b)];
  return one === two ? 0 : one > two ? 1 : -1;
}
