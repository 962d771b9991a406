/**
 * What becomes of the records that a peer brings to a synchronisation: the sequencer's judgement, before anything is
 * written.
 */
import { conflictsAtHome, conflictsOfLoser, otherSide, type OneSide, type Sides } from '../crdt/conflicts.js';
import { withGeneration } from '../crdt/generation.js';
import { withdrawGuess } from '../crdt/guesses.js';
import { mergeIncarnations, type Meeting } from '../crdt/incarnations.js';
import type { MergeResult } from '../crdt/merge.js';
import type { KindPolicy } from '../kind-policy.js';
import { sameEpoch } from '../log-entry.js';
import { keyString, parseKey } from '../object-store.js';
import { afterDelete, type ObjectRecord } from '../record.js';
import { predates, type SeenWrites } from '../seen-writes.js';
import { earlierStamp, laterStamp, NO_STAMP, peerTag, peerTagOf, type Stamp } from '../stamp.js';
import type { MergeReport } from './conflict-log.js';
import { commonUntil } from './contact-notes.js';
import type { ReplicaContext } from './context.js';
import { DataSides, followsData } from './data-sides.js';
import { decidedAt, Homes, type OtherSide, type OwnSide } from './homes.js';
import { compareLines, REGISTRY_KEY, registryOf } from './peer-registry.js';
import type { LeaderTerm } from './leader-term.js';
import { sideHistory, whyMissing, type SideHistory } from './missing-objects.js';
import { holdsMajority } from './quorum.js';
import { isRevoked } from './revoked-peer.js';
import { planOmissions, type OfferedObject } from './set-aside.js';
import { collectedOf, upToOf, WATERMARK_KEY, type Collected } from './watermark.js';

/** What is known of the peer and its part of the cluster. */
export interface SyncPeer extends OtherSide {
  readonly peer: string;
  /** Until when the peer was in sync with some peer on this side. */
  common: Stamp;
  /** Until when the peer was in sync with this sequencer, by the sequencer's own records. */
  readonly met: Stamp;
  /** The writes that the peer's state includes. */
  seen: SeenWrites;
  /** The peer's watermark; undefined from a witness. */
  collected: Collected | undefined;
  /** How many objects one side had deleted, although it had collected their tombstones. */
  dropped: number;
  /** Known once the peer has made an offer. */
  theirHomes: ReadonlySet<string>;
  /** The peer's registry, when it is another. */
  registry: ObjectRecord | undefined;
}

/** What the sequencer writes for a part of a merge. */
export interface MergeStep {
  readonly changed: readonly ObjectRecord[];
  readonly reports: readonly MergeReport[];
}

const NO_STEP: MergeStep = { changed: [], reports: [] };

type Histories = Readonly<Record<OneSide, SideHistory>>;

export class SyncMerger {
  private readonly histories = new WeakMap<SyncPeer, Histories>();
  private readonly homes = new WeakMap<SyncPeer, Homes>();
  private readonly dataSides = new WeakMap<SyncPeer, DataSides>();
  private readonly namespaceLeaders = new WeakMap<SyncPeer, ReadonlyMap<string, OneSide>>();

  constructor(
    private readonly context: ReplicaContext,
    private readonly term: LeaderTerm,
    private readonly own: OwnSide,
  ) {}

  /** Returns the peer's objects that are saved as conflicts instead of being merged. Only a majority leaves any out. */
  omissions(newcomer: SyncPeer): MergeReport[] {
    const { term, context } = this;
    const history = this.historiesOf(newcomer).ours;
    if (!holdsMajority(term.registry, term.view.voters) || this.linesOf(newcomer) < 0) return [];
    const offered = [...newcomer.offered.values()].flatMap((record): OfferedObject[] => {
      const { key, birth, value } = record;
      if (!value) return [];
      const policy = this.policyOf(key);
      const reason = whyMissing(record, history, policy);
      const ours = reason === 'new' ? undefined : context.state.table.record(key);
      // This side cannot have deleted an object if it still has the record of its predecessor.
      const isMissing = !ours || (ours.birth > birth && ours.buried !== birth);
      if (isMissing && reason === 'deleted') return [];
      const isInDoubt = isMissing && reason === 'unknown';
      return [{ record, ours, policy, isInDoubt, wasShared: isInDoubt && this.wasShared(record, newcomer) }];
    });
    if (!offered.some(({ isInDoubt }) => isInDoubt)) return [];
    const parts = partsOf(newcomer);
    const brought = [...offered, ...this.claimsMergedEarlier(offered, newcomer)];
    return planOmissions(brought, term.roomToSetAside()).map(({ record: { key, birth }, conflict }) => {
      const isSetAside = !history.hasApplied(birth) && !this.isFromBeforeAbsence(birth, newcomer);
      return { key, parts, conflicts: [conflict], isDerived: false, isSetAside };
    });
  }

  /** An interrupted merge may have taken a new claim, which the peer then no longer offers, but not yet its Secret. */
  private claimsMergedEarlier(offered: readonly OfferedObject[], newcomer: SyncPeer): OfferedObject[] {
    const { table } = this.context.state;
    const namespaces = new Set(offered.map(({ record }) => parseKey(record.key).namespace).filter(Boolean));
    return [...namespaces]
      .flatMap((namespace) => table.list('', 'persistentvolumeclaims', namespace))
      .flatMap(({ metadata }) => table.record(`/persistentvolumeclaims/${metadata.namespace}/${metadata.name}`) ?? [])
      .filter((record) => !this.wasShared(record, newcomer))
      .map((record) => ({
        record,
        ours: record,
        policy: this.policyOf(record.key),
        isInDoubt: false,
        wasShared: false,
      }));
  }

  /** Whether this side has applied the object's creation, or both sides' notes say that it had the object as it is. */
  private wasShared(record: ObjectRecord, newcomer: SyncPeer): boolean {
    return (
      this.historiesOf(newcomer).ours.hasApplied(record.birth) ||
      (this.isFromBeforeAbsence(record.birth, newcomer) &&
        [record.birth, decidedAt(record)].every((write) => write <= seenByPeer(newcomer) && this.hasMetWriter(write)))
    );
  }

  /** False for a write that an absent peer made after its last contact with this one. */
  private hasMetWriter(write: Stamp): boolean {
    const { registry, view } = this.term;
    const { contacts = {} } = this.context.storage.current;
    return [...(registry?.peers.map(({ id }) => id) ?? []), ...Object.keys(contacts)].every(
      (id) => view.voters.includes(id) || write <= commonUntil(contacts, [id]) || peerTag(id) !== peerTagOf(write),
    );
  }

  /**
   * Whether the peer had this write before it left, by its times of contact. Such an object is listed as a conflict but
   * raises no problem, so that a peer which was only switched off returns quietly.
   */
  private isFromBeforeAbsence(write: Stamp, { common, contacts = {} }: SyncPeer): boolean {
    // A peer that has met others since may have received objects of any age from them.
    const hasMetOthers = commonUntil(contacts, Object.keys(contacts)) > common;
    return write <= common && !hasMetOthers && predates(write, this.context.state.seen);
  }

  /** What changes here by the peer's records. */
  merge(offered: readonly ObjectRecord[], newcomer: SyncPeer): MergeStep {
    const { state, stamps } = this.context;
    const homes = this.homesOf(newcomer);
    if (!this.namespaceLeaders.has(newcomer)) this.namespaceLeaders.set(newcomer, this.survivingNamespaces(newcomer));
    const changed: ObjectRecord[] = [];
    const reports: MergeReport[] = [];
    const parts = partsOf(newcomer);
    for (const theirs of offered) {
      stamps.observe(theirs.version);
      const ours = state.table.record(theirs.key);
      const policy = this.policyOf(theirs.key);
      if (!ours && !theirs.value && !policy.tombstones) continue;
      if (
        !ours &&
        homes.isTheirs(undefined, theirs, policy) &&
        !this.isMajorityOnly({ ours: theirs, theirs }, newcomer)
      ) {
        changed.push(theirs);
        continue;
      }
      if (!ours && whyMissing(theirs, this.historiesOf(newcomer).ours, policy) === 'deleted') {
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
    // The merged state lacks the tombstones that either side has collected.
    if (ours.key === WATERMARK_KEY)
      return { record: upToOf(theirs.value) > upToOf(ours.value) ? theirs : ours, conflicts: [] };
    const lines = this.linesOf(newcomer);
    if (this.isMajorityOnly(sides, newcomer)) {
      const newer = lines === 0 ? compareDecisions(theirs, ours) : -lines;
      // A later write of the other side is then one that was made before the policy was set.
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
    const { stamps } = this.context;
    const { ours: here, theirs: there } = this.historiesOf(newcomer);
    const meeting: Meeting = {
      leading:
        this.namespaceLeaders.get(newcomer)?.get(parseKey(ours.key).namespace) ?? (lines < 0 ? 'theirs' : 'ours'),
      withData:
        ours.birth !== theirs.birth && followsData(ours.key) ? this.dataSidesOf(newcomer).sideOf(ours.key) : undefined,
      isShared: { ours: there.hasApplied(ours.birth), theirs: here.hasApplied(theirs.birth) },
      collected: { ours: here.collectedUpTo, theirs: there.collectedUpTo },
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

  /** What each side had applied when the merge began. */
  private historiesOf(newcomer: SyncPeer): Histories {
    const known = this.histories.get(newcomer);
    if (known) return known;
    const { self, state, storage } = this.context;
    const { peer, contacts, offered, seen, common } = newcomer;
    const met = Object.keys({ ...storage.current.contacts, ...contacts });
    const writers = [self, peer, ...met, ...(this.term.registry?.displaced ?? [])].filter(
      (id) => !isRevoked(state.table, id),
    );
    const histories = {
      ours: sideHistory(state.collected, state.seen, writers, { peer, until: common }),
      theirs: sideHistory(newcomer.collected ?? collectedOf(offered.get(WATERMARK_KEY)?.value), seen, writers, {
        peer: self,
        until: newcomer.met,
      }),
    };
    this.histories.set(newcomer, histories);
    return histories;
  }

  private policyOf(key: string): KindPolicy {
    const { group, resource } = parseKey(key);
    return this.context.policies.policyOf(group, resource);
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

  /** Whether the peer's side has certainly deleted this side's object, of which it has no record. */
  isDeletedThere(key: string, newcomer: SyncPeer): boolean {
    const ours = this.context.state.table.record(key);
    return (
      ours?.value !== undefined && whyMissing(ours, this.historiesOf(newcomer).theirs, this.policyOf(key)) === 'deleted'
    );
  }

  /** Deletes an object of which the peer has no record, if the peer's side has certainly deleted it. */
  mergeAbsence(key: string, newcomer: SyncPeer): MergeStep {
    const { state, stamps } = this.context;
    const ours = state.table.record(key);
    const policy = this.policyOf(key);
    if (!ours || !this.isDeletedThere(key, newcomer)) return NO_STEP;
    const isAtHome = this.homesOf(newcomer).isOurs(ours, undefined, policy);
    if (isAtHome && !this.isMajorityOnly({ ours, theirs: ours }, newcomer)) return NO_STEP;
    newcomer.dropped += 1;
    return { changed: [afterDelete(ours, ours.revision, stamps.next())], reports: [] };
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

const partsOf = ({ ourHomes, theirHomes }: SyncPeer) => ({ ours: [...ourHomes], theirs: [...theirHomes] });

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
