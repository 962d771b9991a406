/**
 * One peer's replica of the cluster's state: what it holds, whom it follows, and the `ObjectStore` that the API server
 * sees.
 *
 * Its parts: `election-state.ts` (which mode it is in), `election.ts` (how a group gets its sequencer), `follower.ts`
 * (applying what the sequencer orders), `leader.ts` (being the sequencer), `requests.ts` (what this peer asks of it),
 * `message-router.ts` (which of them gets a message), `disk-health.ts` (whether its disk lets it take part). This one
 * puts them together, and carries them through start, failure and stop.
 */
import type { Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import { uuid, type Random } from '../../base/random.js';
import type { VersionRange } from '../../base/version-range.js';
import type { KubeObject, Stored } from '../../api/object.js';
import type { GroupResource } from '../../api/resource.js';
import type { Disk } from '../disk.js';
import { FORMATS } from '../../api/formats.js';
import type { KindPolicies } from '../kind-policy.js';
import type { ObjectPast } from '../object-history.js';
import type { Epoch, Position } from '../log-entry.js';
import type { HeldRecord } from '../packed-record.js';
import type { ObjectKey, ObjectStore, Revision, StoreWatcher, WriteExecutor, WriteReply } from '../object-store.js';
import { keyString, StoreUnavailable } from '../object-store.js';
import { StampClock } from '../stamp.js';
import type { StoreUsage } from '../store-usage.js';
import { ElectionState, type ReplicaMode } from './election-state.js';
import { conflictsIn, type MergeConflict, type MergeReport } from './conflict-log.js';
import type { PeerNetwork, ReplicaContext, ReplicaOptions } from './context.js';
import { DiskHealth, type DiskTrouble } from './disk-health.js';
import { Election } from './election.js';
import { Follower } from './follower.js';
import { Leader } from './leader.js';
import { encodeMessage, formatFor } from './messages.js';
import { REGISTRY_OBJECT, type PeerRegistry, type MajorityStanding } from './peer-registry.js';
import { MessageRouter } from './message-router.js';
import { ReplicaState, type StateLimits } from './replica-state.js';
import { Requests } from './requests.js';
import { openStore, type StoreDamage } from './repair.js';
import { ReplicaStorage } from './storage.js';
import type { View } from './view.js';
import { WitnessOffers } from './witness-offers.js';

export type { DiskTrouble, ReplicaMode };

export interface ReplicaDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly disk: Disk;
  readonly network: PeerNetwork;
  readonly policies: KindPolicies;
  readonly executor: WriteExecutor;
  /**
   * Whether the request must not wait long for this peer's disk. It is then answered when the sequencer has
   * acknowledged it, although this peer may not show it yet.
   */
  isUrgent?(request: unknown): boolean;
  /** What another build than this one knows, which is tried out; `FORMATS` by default. */
  readonly formats?: VersionRange;
}

export interface ReplicaSettings extends ReplicaOptions, StateLimits {
  /** Force every acknowledged frame through to the medium. */
  readonly fsync: boolean;
  /** An empty replica may found the state; false for one that joins a cluster. */
  readonly mayFound: boolean;
}

export interface ReplicaListener {
  /** The view changed; undefined while there is no sequencer. */
  onView?(view: View | undefined): void;
  onMerge?(report: MergeReport): void;
  /** Undefined when the trouble is over. */
  onDiskTrouble?(trouble: DiskTrouble | undefined): void;
  /** The disk failed: the replica has stopped taking part. */
  onFailure?(error: unknown): void;
}

/** Everything as of one revision; records are immutable. */
export interface StoreSnapshot {
  readonly revision: Revision;
  readonly epoch: Epoch;
  readonly records: readonly HeldRecord[];
}

export class Replica implements Service, ObjectStore {
  readonly name = 'replica';
  private readonly state: ReplicaState;
  private readonly storage: ReplicaStorage;
  private readonly electionState: ElectionState;
  private readonly election: Election;
  private readonly following: Follower;
  private readonly leading: Leader;
  private readonly requests: Requests;
  private readonly router: MessageRouter;
  private readonly witnessOffers = new WitnessOffers((peer) => this.deps.network.isWitness?.(peer) ?? false);
  private readonly listeners: ReplicaListener[] = [];
  private stopping: (() => void)[] = [];
  private stopped = true;
  /** How often it ticks, and what ends that. */
  private paceMs = 0;
  private endPace = () => {};
  /** When peers last came or went; monotonic milliseconds. */
  private shakenMs = -Infinity;
  private readonly diskHealth: DiskHealth;
  private damage: StoreDamage | undefined;

  constructor(
    private readonly deps: ReplicaDeps,
    private readonly settings: ReplicaSettings,
  ) {
    const { clock, network } = deps;
    const stamps = new StampClock(network.self, () => clock.nowMs(), uuid(deps.random));
    const formats = deps.formats ?? FORMATS;
    this.storage = new ReplicaStorage(deps.disk, settings.fsync, formats);
    this.state = new ReplicaState({ ...deps, storage: this.storage, stamps }, settings);
    this.diskHealth = new DiskHealth(deps, settings.ack, {
      voters: () => this.view?.voters ?? [],
      registry: () => this.registry,
      onTrouble: (trouble) => this.notifyDiskTrouble(trouble),
    });
    const context: ReplicaContext = {
      ...deps,
      self: network.self,
      options: settings,
      state: this.state,
      storage: this.storage,
      stamps,
      send: (to, message) =>
        !this.stopped && network.send(to, encodeMessage(message, formatFor(network.formatsOf(to), formats))),
      alive: () => network.alive(),
      nameOf: (peer) => network.nameOf(peer),
      formatsOf: (peer) => network.formatsOf(peer),
      kubernetesOf: (peer) => network.kubernetesOf?.(peer),
      isWitness: (peer) => network.isWitness?.(peer) ?? false,
      isStopped: (peer) => network.isStopped?.(peer) ?? false,
      isDiskFull: () => this.diskHealth.takesNothing,
      isDiskSlow: () => this.diskHealth.isSlow,
      declinesRoles: (peer) => {
        const state = this.electionState.peerStates.get(peer);
        const hasBadDisk = peer === network.self ? this.diskHealth.isSlow : (state?.isDiskFull ?? state?.isDiskSlow);
        return network.declinesRoles?.(peer) === true || hasBadDisk === true;
      },
      rttMs: (peer) => network.rttMs?.(peer),
      busyMs: (peer) => network.busyMs?.(peer) ?? 0,
      onMerge: (report) => this.listeners.forEach((listener) => listener.onMerge?.(report)),
    };
    const electionState = new ElectionState(context, settings.mayFound, {
      onLeave: () => this.leaveMode(),
      onView: () => this.notifyView(),
      onSequencer: () => this.requests.retry(),
      onFailure: (error) => this.fail(error),
    });
    this.electionState = electionState;
    this.following = new Follower(context, electionState);
    this.leading = new Leader(context, electionState, (component) => this.election.stand(component));
    this.election = new Election(context, electionState, (epoch, heads, takesIn) => {
      this.leading.begin(epoch, heads, takesIn);
      this.requests.retry();
    });
    this.requests = new Requests(context, electionState);
    this.router = new MessageRouter(context, {
      electionState,
      election: this.election,
      following: this.following,
      leading: this.leading,
      requests: this.requests,
      evaluate: () => this.evaluate(),
      screen: (from, message) => this.witnessOffers.screen(from, message, this.view, this.registry),
    });
  }

  // ---- Service

  async start(): Promise<void> {
    const { electionState, storage } = this;
    const { clock, disk, policies, log, network } = this.deps;
    disk.onWaiting?.((why) => {
      this.diskHealth.setFull(why);
      this.evaluate();
    });
    const load = () => this.state.load();
    const { fresh, damage } = await openStore({ clock, disk, policies, log, storage, self: network.self }, load);
    this.damage = damage;
    electionState.start();
    // The local data is not authoritative until the other peers have sent everything.
    if (storage.current.rebuilding) electionState.mayFound = false;
    else if (!fresh && storage.current.peers.length > 0) electionState.mayFound = true;
    this.stopped = false;
    this.election.start();
    this.state.onFailure((error) => this.fail(error));
    this.stopping = [
      network.onMessage((from, bytes) => {
        if (!this.stopped) this.router.receive(from, bytes);
      }),
      network.onChange(() => this.onAliveChange()),
      () => this.endPace(),
    ];
    this.keepPace(this.settings.tickMs);
    electionState.broadcastState();
    this.evaluate();
  }

  /** From now on this peer passes the sequencer's role to another one that can take it. */
  leave(): void {
    this.leading.leave();
  }

  /** Called when this peer is about to stop: see {@link Requests.windDown}. */
  windDown(): void {
    this.requests.windDown();
  }

  async stop(): Promise<void> {
    if (this.stopped) return;
    this.detach();
    await this.state.close();
    await this.deps.disk.close();
  }

  subscribe(listener: ReplicaListener): () => void {
    this.listeners.push(listener);
    listener.onView?.(this.view);
    return () => {
      this.listeners.splice(this.listeners.indexOf(listener), 1);
    };
  }

  /** The view this peer takes part in; undefined while it has no sequencer. */
  get view(): View | undefined {
    return this.electionState.view;
  }

  /** The sequencer's peer id; empty without one. */
  get leader(): string {
    return this.electionState.leader;
  }

  /** There is no view, because this peer waits for a quorum before it goes on alone. `onView` reports each change. */
  get isHolding(): boolean {
    return this.electionState.isHolding;
  }

  get currentMode(): ReplicaMode {
    return this.electionState.mode;
  }

  /**
   * From now on this peer serves requests only with a majority, because it may not hear of its removal. Resolves when
   * that also holds after a restart.
   */
  expectRemoval(): Promise<void> {
    return this.electionState.hold.expectRemoval();
  }

  /** The cluster's registered peers, as this peer knows them; undefined before it knows any. */
  get registry(): PeerRegistry | undefined {
    return this.get(REGISTRY_OBJECT) as PeerRegistry | undefined;
  }

  /** The format in which the log and records are written; see `formats.ts`. */
  get level(): number {
    return this.state.level;
  }

  /** Undefined unless this peer is the sequencer. */
  get standing(): MajorityStanding | undefined {
    return this.electionState.term?.standing;
  }

  /** What was wrong with the store when this run began. */
  get storeDamage(): StoreDamage | undefined {
    return this.damage;
  }

  /** Why nothing can be written here at present: the disk is full. */
  get diskTrouble(): string | undefined {
    return this.diskHealth.noRoom?.message;
  }

  get usage(): StoreUsage {
    return this.state.table.usage;
  }

  get tombstoneBytes(): number {
    return this.state.tombstoneBytes;
  }

  /** Takes a snapshot for a backup. It costs one reference per record. */
  snapshot(): StoreSnapshot {
    const { applied, table } = this.state;
    return { revision: applied.revision, epoch: applied.epoch, records: [...table.allRecords()] };
  }

  /** Where this peer's log ends, and what it has promised: for status and tests. */
  get position(): { readonly head: Position; readonly applied: Position; readonly promised: Epoch } {
    return { head: this.state.head, applied: this.state.applied, promised: this.electionState.promised };
  }

  // ---- ObjectStore

  get revision(): Revision {
    return this.state.applied.revision;
  }

  get(key: ObjectKey): KubeObject | undefined {
    return this.state.table.get(keyString(key));
  }

  /** What this peer remembers of the object's changes. */
  past(key: ObjectKey): ObjectPast {
    const { history, table } = this.state;
    const name = keyString(key);
    const record = table.record(name);
    return {
      changes: history.changesOf(name),
      reach: history.reachOf(record, name),
      at: (moment) => history.stateAt(record, name, moment),
    };
  }

  deletedIn(namespace: string, from: Revision, to: Revision): ObjectKey[] {
    return this.state.history.deletedIn(namespace, from, to, this.state.table.allRecords());
  }

  /** What merges overrode, the oldest first, as far as it is kept. */
  get conflicts(): readonly MergeConflict[] {
    return conflictsIn(this);
  }

  list<T extends KubeObject>({ group, resource }: GroupResource<T>, namespace?: string): readonly Stored<T>[] {
    return this.state.table.list(group, resource, namespace) as Stored<T>[];
  }

  watch(
    group: string,
    resource: string,
    namespace: string | undefined,
    from: Revision,
    watcher: StoreWatcher,
  ): () => void {
    return this.state.table.watch(group, resource, namespace, from, watcher);
  }

  async barrier(signal?: AbortSignal): Promise<Revision> {
    // Alone, this peer still knows what is newest.
    if (this.diskHealth.takesNothing && this.electionState.mode !== 'leading') throw this.diskHealth.refusal();
    const startMs = this.deps.clock.monotonicMs();
    const revision = await this.requests.readRevision();
    if (this.revision < revision) await this.catchUp(revision, startMs, signal);
    return revision;
  }

  private async catchUp(revision: Revision, startMs: number, signal: AbortSignal | undefined): Promise<void> {
    const late = new AbortController();
    const cancel = this.requests.deadline(
      () => late.abort(new StoreUnavailable('this peer did not catch up in time', true)),
      startMs,
    );
    try {
      await this.state.waitFor(revision, signal ? AbortSignal.any([signal, late.signal]) : late.signal);
    } finally {
      cancel();
    }
  }

  waitFor(revision: Revision, signal: AbortSignal): Promise<void> {
    return this.state.waitFor(revision, signal);
  }

  write(id: string, request: unknown): Promise<WriteReply> {
    if (this.diskHealth.takesNothing) return Promise.reject(this.diskHealth.refusal());
    return this.requests.write(id, request);
  }

  // ---- what moves it

  /** Level-triggered: examines all known state and takes the next step, if there is one. */
  private evaluate(): void {
    if (this.stopped || this.leaveWithoutDisk()) return;
    this.step();
    this.electionState.reviewHold();
  }

  private step(): void {
    switch (this.electionState.mode) {
      case 'leading':
        this.leading.tend();
        return;
      case 'following':
        this.following.checkLeader();
        return;
      case 'candidate':
        this.election.check();
        return;
      case 'idle':
        this.election.consider();
        return;
    }
  }

  /**
   * A peer that cannot write would keep the others waiting, so it leaves them, and neither promises nor runs for
   * election until its disk works again. Alone, it continues as far as it can: reads are answered, writes refused.
   * Returns true while it takes no part.
   */
  private leaveWithoutDisk(): boolean {
    const { electionState, deps } = this;
    if (!this.diskHealth.takesNothing) return false;
    if (electionState.mode === 'leading' && deps.network.alive().length === 1) return false;
    if (electionState.mode !== 'idle')
      electionState.becomeIdle(this.diskHealth.noRoom ? 'the disk is full' : 'the disk hangs');
    return true;
  }

  private tick(): void {
    this.diskHealth.review(this.state.unsavedAfter);
    // The registry may have changed within a view.
    this.witnessOffers.onView(this.view, this.registry);
    const calm = this.isCalm();
    const told = this.electionState.tick();
    this.electionState.term?.tick(told || !calm);
    this.evaluate();
    this.requests.retry();
    this.state.freeMemory();
    if (!this.stopped) this.keepPace(this.isCalm() ? this.settings.restMs : this.settings.tickMs);
  }

  /** Whether nothing is in progress whose timeout a tick would have to detect. */
  private isCalm(): boolean {
    const { electionState, deps, settings, requests } = this;
    const { mode, term, followedView } = electionState;
    if (this.diskHealth.takesNothing || !requests.isIdle || deps.clock.monotonicMs() - this.shakenMs < settings.calmMs)
      return false;
    return mode === 'leading' ? term?.isSettled === true : electionState.onLine && followedView !== undefined;
  }

  private keepPace(everyMs: number): void {
    if (everyMs === this.paceMs) return;
    this.paceMs = everyMs;
    this.endPace();
    this.endPace = this.deps.clock.interval(everyMs, () => this.tick());
  }

  private onAliveChange(): void {
    this.shakenMs = this.deps.clock.monotonicMs();
    this.keepPace(this.settings.tickMs);
    this.electionState.onAliveChange();
    this.evaluate();
    this.requests.retry();
  }

  private leaveMode(): void {
    if (!this.stopped) this.keepPace(this.settings.tickMs);
    this.election.cancel();
    this.leading.abdicate();
    this.following.cancelSync();
  }

  private notifyView(): void {
    this.witnessOffers.onView(this.view, this.registry);
    for (const listener of this.listeners) listener.onView?.(this.view);
  }

  private notifyDiskTrouble(trouble: DiskTrouble | undefined): void {
    this.electionState.broadcastState();
    for (const listener of this.listeners) listener.onDiskTrouble?.(trouble);
  }

  private detach(): void {
    this.stopped = true;
    for (const stop of this.stopping) stop();
    this.stopping = [];
    this.leaveMode();
    this.requests.stop();
  }

  /** A disk that fails ends this replica's part: it could not keep another promise. */
  private fail(error: unknown): void {
    if (this.stopped) return;
    this.deps.log.error('the disk failed: leaving the cluster', { error: errorText(error) });
    this.diskHealth.report('failed');
    // Step down explicitly, so that followers need not wait for this peer's heartbeats to stop.
    this.electionState.becomeIdle('the disk failed');
    this.detach();
    for (const listener of this.listeners) listener.onFailure?.(error);
  }
}
