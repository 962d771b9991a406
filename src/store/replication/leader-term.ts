/**
 * The sequencer at work: one term is one epoch. Its members promised to follow it; its voters are those whose log
 * matches its own, and a write is acknowledged when the configured share of them has it on disk, and in a strict view a
 * quorum of the registered peers too. Dead members leave at once. Peers whose logs have diverged are resynchronized
 * first, and vote afterwards.
 *
 * Requests are executed in {@link Executions}, and get their revisions and frames from {@link LogWriter}; this says who
 * follows, and what is acknowledged.
 *
 * Guarantees: entries are executed one after the other and appear in revision order; a request id is executed once; an
 * answer is given after the revision it rests on is acknowledged. Single-threaded: no method yields in the middle.
 */
import { sameEpoch, type Epoch, type LoggedReply, type Position } from '../log-entry.js';
import type { Revision } from '../object-store.js';
import type { ObjectRecord } from '../record.js';
import { withSeen, type SeenWrites } from '../seen-writes.js';
import { CONFLICT_KIND, ConflictLog, isTold, type ConflictRoom, type MergeReport } from './conflict-log.js';
import type { ReplicaContext } from './context.js';
import { Executions, type Answer } from './executions.js';
import { Feeds, type FeedEvents } from './feeds.js';
import type { Hold } from './hold.js';
import type { Lineage } from './lineage.js';
import { LogWriter } from './log-writer.js';
import {
  isSettled,
  nextRegistry,
  REGISTRY_KEY,
  REGISTRY_OBJECT,
  type PeerRegistry,
  type MajorityStanding,
} from './peer-registry.js';
import { commitIndex, holdsMajority, isQuorum, majorityOf, quorumOf, reachedBy } from './quorum.js';
import { ReadLease } from './read-lease.js';
import { isRevoked } from './revoked-peer.js';
import { TermEnded, Waiters } from './waiters.js';
import { TombstoneCollector } from './tombstone-collector.js';
import { assignRoles, type PeerState, type RoleHolder, type View } from './view.js';

/**
 * The minimum number of revisions skipped when a registered peer cannot be asked what it has, because its log may have
 * used them. It exceeds what can be in flight at once, so that a `resourceVersion` of a majority-only object never
 * means two states of it.
 */
const UNSEEN_TAIL = 2 ** 20;
/**
 * Up to this many more revisions are skipped, at random: two partitions that both begin a term then assign different
 * revisions, so that after the merge a watch that resumes from the losing history is detected. 53 bits last for 2^23
 * such terms.
 */
const UNSEEN_SPREAD = 2 ** 30;

export interface LeaderTermEvents extends Omit<FeedEvents, 'onOutrun'> {
  onView(view: View): void;
  /** A member does not follow this epoch. */
  onUnfollowed(peer: string, promised: Epoch, state: PeerState): void;
}

/** What this peer knows across terms. */
interface PeerMemory {
  readonly lastRoles: Readonly<Record<string, RoleHolder>>;
  readonly peerStates: ReadonlyMap<string, PeerState>;
  readonly hold: Hold;
  readonly lineage: Lineage;
}

export class LeaderTerm {
  readonly lease: ReadLease;
  private readonly completeFrom: Epoch;
  /** The newest revision that a merge waits for. */
  private mergedUpTo: Revision = 0;
  private current: View;
  private readonly feeds: Feeds;
  private readonly waiters = new Waiters();
  private readonly writer: LogWriter;
  private readonly executions: Executions;
  /** The registry that needed no next step when it was last checked, under the view at that time. */
  private tended: PeerRegistry | undefined;
  private readonly conflicts: ConflictLog;
  private readonly collector: TombstoneCollector;
  private stood: MajorityStanding | undefined;
  private over = false;
  /** During a handover: writes are sent back, and their peers try again. */
  paused = false;

  constructor(
    private readonly context: ReplicaContext,
    readonly epoch: Epoch,
    heads: ReadonlyMap<string, Position>,
    private readonly memory: PeerMemory,
    private readonly events: LeaderTermEvents,
    /** All roles get a new epoch, sticky holders too: another group may have assigned the same numbers. */
    renewRoles = false,
  ) {
    const { self } = context;
    const seen = Math.max(0, ...[...heads.values()].map((head) => head.revision));
    this.writer = new LogWriter(context, epoch, seen, {
      onFrame: () => this.feeds.feedAll(),
      onPersisted: () => this.advance(),
    });
    this.completeFrom = memory.lineage.completeFromFor(epoch, heads);
    this.lease = new ReadLease(context.clock, {
      ask: (round) => {
        for (const peer of this.current.members) {
          if (peer !== context.self) context.send(peer, { t: 'confirm', epoch, round });
        }
      },
      confirmed: (roundOf) => this.confirmedRound(roundOf),
    });
    this.executions = new Executions(context, this.writer, {
      acknowledged: (revision) => this.answerable(revision),
      confirmed: () => this.lease.confirm(),
      byMajority: (revision) => this.byMajority(revision),
    });
    this.conflicts = new ConflictLog(context.options.conflicts);
    this.collector = new TombstoneCollector(context.state, this.writer, (peer) => this.persistedBy(peer));
    this.feeds = new Feeds(context, epoch, () => this.current, {
      onDiverged: (peer) => events.onDiverged(peer),
      onSyncVoid: (peer) => events.onSyncVoid(peer),
      onOutrun: () => this.change(this.current.members),
    });
    for (const [peer, head] of heads) this.feeds.track(peer, head);
    this.current = { epoch, version: 0, members: [], voters: [], roles: memory.lastRoles };
    if (this.registry?.peers.some(({ id }) => id !== self && !heads.has(id))) {
      this.writer.stayAbove(this.writer.next + UNSEEN_TAIL + context.random.int(UNSEEN_SPREAD) - 1);
    }
    this.current = this.makeView([self, ...heads.keys()], renewRoles);
  }

  get view(): View {
    return this.current;
  }

  /** Reads are answered only once the term's first frame is acknowledged; until then, older writes could be missing. */
  private termStartRevision: Revision = 0;

  start(): void {
    this.termStartRevision = this.writer.next;
    this.writer.writeTermStart();
    // The registry is in the first frame, so every peer that has any of this history knows it.
    this.writeRegistry();
    this.announce();
    this.writer.flush();
  }

  /** What of the log members lack. */
  get neededFrom(): Revision {
    return this.feeds.neededFrom;
  }

  /** The newest registry in this log. */
  get registry(): PeerRegistry | undefined {
    return this.writer.get(REGISTRY_KEY) as PeerRegistry | undefined;
  }

  get standing(): MajorityStanding {
    const { voters } = this.current;
    if (this.stood?.voters === voters) return this.stood;
    const majorityRevision = () => this.majorityRevision;
    return (this.stood = {
      self: this.context.self,
      epoch: this.epoch,
      voters,
      // Each write asks for a standing, and hardly one for this.
      get majorityRevision() {
        return majorityRevision();
      },
    });
  }

  /**
   * The newest state shows that this peer was removed: what this term began is completed, and nothing else is answered,
   * not even from the log. Alone, this peer completes writes that the others may never have received.
   */
  private get isLast(): boolean {
    return isRevoked(this.writer, this.context.self);
  }

  /** Requests wait until enough members have become voters. */
  private get lacksVoters(): boolean {
    return this.current.strict === true && !isQuorum(this.registry, this.current.voters);
  }

  /** Executes a request, once, and resolves when its answer may be given. Rejects with {@link TermEnded}. */
  submit(id: string, request: unknown): Promise<Answer> {
    if (this.paused || this.lacksVoters || this.isLast) return Promise.reject(new TermEnded());
    return this.executions.submit(id, request);
  }

  /** Tells one member what is acknowledged, before it gets an answer that rests on it. */
  inform(peer: string): void {
    this.feeds.tell(this.context.state.applied.revision, peer);
  }

  /** The newest acknowledged revision, once this term may speak for its group. */
  async readRevision(): Promise<Revision> {
    if (this.isLast) throw new TermEnded();
    await this.acknowledged(this.termStartRevision);
    await this.lease.confirm();
    return this.context.state.applied.revision;
  }

  private confirmedRound(roundOf: (peer: string) => number): number {
    const { strict, voters } = this.current;
    if (!strict) return Infinity;
    return reachedBy(quorumOf(this.registry), (peer) => {
      if (!voters.includes(peer)) return 0;
      return peer === this.context.self ? Infinity : roundOf(peer);
    });
  }

  /** What may be called certain in this term is what came after a majority had noted its epoch. */
  private byMajority(revision: Revision): Promise<boolean> {
    if (this.over) return Promise.reject(new TermEnded());
    const { registry } = this;
    if (!registry || !sameEpoch(registry.epoch, this.epoch)) return Promise.resolve(false);
    if (!holdsMajority(registry, this.current.voters)) return Promise.resolve(false);
    const needed = Math.max(revision, Number(registry.metadata.resourceVersion));
    if (needed <= this.majorityRevision) return Promise.resolve(true);
    return this.waiters.byMajority(needed);
  }

  /** The revision up to which the log is on the disks of a majority of the registered peers. */
  private get majorityRevision(): Revision {
    return reachedBy(majorityOf(this.registry), (peer) => this.persistedBy(peer));
  }

  private persistedBy(peer: string): Revision {
    return peer === this.context.self ? this.writer.persisted : (this.feeds.matchOf(peer)?.revision ?? 0);
  }

  private settleMajorityWaiters(): void {
    if (!this.waiters.awaitsMajority) return;
    this.waiters.settleMajority(this.majorityRevision, !holdsMajority(this.registry, this.current.voters));
  }

  /** Level-triggered: writes the next step of the registry, if there is one. */
  private tendRegistry(): void {
    if (!this.over && this.termStartRevision > 0 && this.writeRegistry()) this.writer.flush();
  }

  private writeRegistry(): boolean {
    const { registry, standing, context } = this;
    if (registry && registry === this.tended) return false;
    const next = nextRegistry(registry, standing, {
      nameOf: (peer) => context.nameOf(peer),
      formatsOf: (peer) => context.formatsOf(peer),
      kubernetesOf: (peer) => context.kubernetesOf?.(peer),
      isWitness: (peer) => context.isWitness(peer),
      isRevoked: (peer) => isRevoked(this.writer, peer),
    });
    if (!next) {
      const waits = registry && holdsMajority(registry, standing.voters) && !isSettled(registry, standing);
      if (!waits) this.tended = registry;
      return false;
    }
    this.writer.put(REGISTRY_OBJECT, next);
    return true;
  }

  /** Whether a write of that object is on its way. */
  isPending(key: string): boolean {
    return this.writer.isPending(key);
  }

  /**
   * Puts the results of a merge into the log, with what it overrode. Resolves when they, and all before them, are
   * acknowledged.
   */
  async merge(
    records: readonly ObjectRecord[],
    replies: readonly LoggedReply[],
    reports: readonly MergeReport[] = [],
  ): Promise<void> {
    const { writer } = this;
    const { state } = this.context;
    for (const record of records) {
      writer.writeRecord(record);
      if (record.value && record.key.startsWith(CONFLICT_KIND)) this.conflicts.add(record.value);
    }
    // The conflicts that the newcomer recorded count too.
    if (reports.length > 0 || records.some(({ key }) => key.startsWith(CONFLICT_KIND))) this.note(reports);
    // There is nothing to write, but the newcomer has seen higher revisions than were assigned here.
    if (writer.newest < writer.next - 1) writer.writeTermStart();
    const { newest } = writer;
    // These replies come from another history, whose revisions mean nothing here. They are certain once the writes that
    // they describe are.
    const unknown = replies.filter(({ id }) => !state.replies.to(id));
    state.replies.remember(unknown.map((reply) => ({ ...reply, revision: newest })));
    writer.flush();
    this.mergedUpTo = newest;
    if (this.lacksVoters) this.advance();
    await this.acknowledged(newest);
  }

  /** Ends a merge: all that the peer had seen is now included here. Resolves like {@link merge}. */
  endMerge(replies: readonly LoggedReply[], theirs: SeenWrites): Promise<void> {
    const { seen } = this.context.state;
    if (withSeen(seen, theirs) !== seen) this.writer.writeSeen(theirs);
    return this.merge([], replies);
  }

  /** See {@link ConflictLog.roomToSetAside}. */
  roomToSetAside(): ConflictRoom {
    return this.conflicts.roomToSetAside(this.writer.transaction());
  }

  private note(reports: readonly MergeReport[]): void {
    const { metrics } = this.context;
    const transaction = this.writer.transaction();
    const news = this.conflicts.note(transaction, reports);
    this.writer.write(transaction);
    const observations = metrics.counter(
      'skein_merge_overridden_observations_total',
      'Statuses and derived objects of which a merge kept the later version, for each resynchronized peer',
    );
    for (const report of reports) {
      observations.inc({}, report.conflicts.filter((conflict) => !isTold(report, conflict)).length);
    }
    for (const report of news) this.context.onMerge(report);
  }

  /** A peer promised to follow this epoch. */
  admit(peer: string, head: Position): void {
    // Revisions never go backwards on any peer, so not below what the newcomer has seen either.
    this.writer.stayAbove(head.revision);
    this.events.onSyncVoid(peer);
    this.feeds.track(peer, head);
    this.change([...this.current.members, peer]);
    // A returning peer was a voter until now, so writes that were waiting for it may be acknowledged.
    this.advance();
  }

  /** Records that the peer's log now matches this one, up to `position`. */
  joined(peer: string, position: Position): void {
    if (!this.feeds.has(peer)) return;
    this.feeds.track(peer, position, true);
    this.change(this.current.members);
    this.advance();
  }

  /** Dead members leave, and a hold ends; what was waiting for them may be acknowledged now. */
  setAlive(alive: readonly string[]): void {
    const members = this.current.members.filter((peer) => alive.includes(peer));
    const { voters, strict = false } = this.current;
    const isAsStrict = strict === this.memory.hold.isStrict(voters, this.registry);
    if (members.length === this.current.members.length && isAsStrict) return;
    for (const peer of this.current.members) if (!members.includes(peer)) this.feeds.drop(peer);
    this.change(members);
    this.advance();
  }

  /** Takes the roles from holders that have begun to decline them, if another peer can have them. */
  moveDeclinedRoles(): void {
    const { roles, voters, members } = this.current;
    const { context } = this;
    const isDeclined = context.options.roles.some((role) => context.declinesRoles?.(roles[role]?.holder ?? ''));
    if (isDeclined && voters.some((peer) => this.takesRoles(peer))) this.change(members);
  }

  private takesRoles(peer: string): boolean {
    return !this.context.isWitness(peer) && !this.context.declinesRoles?.(peer);
  }

  onAck(peer: string, position: Position): void {
    const { feeds } = this;
    if (!feeds.has(peer) || !this.context.state.log.has(position)) return;
    if (!feeds.matchOf(peer)) {
      this.joined(peer, position);
      return;
    }
    feeds.onAck(peer, position);
    this.advance();
    feeds.feed(peer);
  }

  onNack(peer: string, promised: Epoch, state: PeerState): void {
    if (!sameEpoch(promised, this.epoch) || state.leader !== this.epoch.leader) {
      this.events.onUnfollowed(peer, promised, state);
      return;
    }
    if (!this.feeds.has(peer)) return;
    const wasOnLine = this.feeds.matchOf(peer) !== undefined;
    this.feeds.track(peer, state.head);
    if (wasOnLine !== (this.feeds.matchOf(peer) !== undefined)) this.change(this.current.members);
    else this.feeds.feed(peer);
  }

  /** Whether every member's log matches this one and is complete. */
  get isSettled(): boolean {
    return this.feeds.isSettled;
  }

  /** No write waits for its answer, and that voter has the whole log on its disk. */
  isDrainedTo(peer: string): boolean {
    const { newest } = this.writer;
    const isAnswered = this.context.state.applied.revision >= newest && !this.waiters.awaitsMajority;
    return isAnswered && this.persistedBy(peer) >= newest;
  }

  /**
   * Repairs what was lost with a connection, and lets old deletions be forgotten. `all`: speaks to members that lack
   * nothing, too.
   */
  tick(all: boolean): void {
    this.collector.tick(this.current, this.registry);
    this.executions.expire();
    // A peer may have come back with another build before it was missed.
    this.tended = undefined;
    this.tendRegistry();
    this.feeds.probe(all);
    this.lease.review();
  }

  /** Ends the term: waiting callers must retry with the next sequencer. The log is kept. */
  stop(): void {
    this.over = true;
    this.writer.stop();
    this.waiters.stop();
    this.lease.stop();
  }

  /** Acknowledges what enough voters have on disk. */
  private advance(): void {
    if (this.over) return;
    const { state, options } = this.context;
    const revision = commitIndex({
      registry: this.registry,
      view: this.current,
      ack: options.ack,
      committed: state.applied.revision,
      termStart: this.termStartRevision,
      isMerging: this.mergedUpTo > state.applied.revision,
      isWitness: (peer) => this.context.isWitness(peer),
      persistedBy: (peer) => this.persistedBy(peer),
    });
    this.settleMajorityWaiters();
    this.tendRegistry();
    if (revision <= state.applied.revision) return;
    this.writer.commit(revision);
    // A frame that is sent now or shortly carries the acknowledged revision; members that get none are notified
    // separately.
    this.writer.flushWhenBatchIsFull();
    if (!this.writer.isGathering) this.feeds.tell(revision);
    this.waiters.acknowledge(revision);
  }

  /** A write that a merge committed along with its own is answered only once the voters are a quorum again. */
  private async answerable(revision: Revision): Promise<void> {
    await this.acknowledged(revision);
    if (revision <= this.mergedUpTo && this.lacksVoters) await this.lease.confirm();
  }

  private acknowledged(revision: Revision): Promise<void> {
    if (!this.over && revision <= this.context.state.applied.revision) return Promise.resolve();
    return this.waiters.acknowledged(revision);
  }

  private makeView(members: readonly string[], renewRoles = false): View {
    const { self, options } = this.context;
    const sorted = [...new Set(members)].toSorted();
    const voters = sorted.filter((peer) => peer === self || this.feeds.matchOf(peer));
    const version = this.current.version + 1;
    // This is unique within this sequence of views: the epoch rises with every term, the version within it.
    const roleEpoch = this.epoch.n * 65_536 + version;
    const able = voters.filter((peer) => this.takesRoles(peer));
    const assigned = assignRoles(options.roles, self, able, this.current.roles, roleEpoch);
    const roles = renewRoles
      ? Object.fromEntries(Object.entries(assigned).map(([name, { holder }]) => [name, { holder, epoch: roleEpoch }]))
      : assigned;
    const view = { epoch: this.epoch, version, members: sorted, voters, roles, completeFrom: this.completeFrom };
    return this.memory.hold.isStrict(voters, this.registry) ? { ...view, strict: true } : view;
  }

  private change(members: readonly string[]): void {
    if (this.over) return;
    this.current = this.makeView(members);
    this.tended = undefined;
    this.announce();
    this.settleMajorityWaiters();
    this.tendRegistry();
    this.feeds.review();
    this.lease.review();
  }

  private announce(): void {
    this.events.onView(this.current);
    this.feeds.announce();
  }
}
