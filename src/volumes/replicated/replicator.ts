/**
 * Keeps the copies of the volumes that this node writes to: forms their groups, starts a round of copies for each every
 * `syncSeconds` and when its pods have gone, and tells the Leases and the claims how far the copies have come.
 */
import type { Cancel } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText } from '../../base/log.js';
import type { Labels, Metrics } from '../../base/metrics.js';
import type { Stored } from '../../api/object.js';
import { isReady } from '../../api/readiness.js';
import { isSharedOverNfs, nodesOfVolume, SKEIN_DRIVER } from '../../api/storage/claims.js';
import { reportsOf } from '../../api/storage/holder-reports.js';
import {
  COPIED_AT,
  copiedAtOf,
  copiedAtText,
  isUnchanged,
  TORN_FROM,
  UNCHANGED,
} from '../../api/storage/lease-notes.js';
import { maxLagSecondsOf } from '../../api/storage/max-loss.js';
import { isBeingReclaimed } from '../../api/storage/reclaim.js';
import type { PersistentVolume } from '../../api/types/core-v1.js';
import { VolumeError } from '../volume-error.js';
import type { Copies } from '../journal/plan.js';
import { behindOf, CopyHomes, lacksCopy, settingsOf, type CopyHomesDeps } from './copy-homes.js';
import { isNotReadyFor } from './copy-plan.js';
import { CopyRounds, type CopyRoundsDeps, type Progress } from './copy-rounds.js';
import { CopySender, type CopySenderDeps } from './copy-sender.js';
import { CopyTracker } from './copy-tracker.js';
import { mayBeCutShort, type DepartureDeps } from './departures.js';
import { FinalCopies, type FinalCopiesDeps } from './final-copies.js';
import { mostBehindMs, type Lag } from './lag.js';
import { beyond, isOpen, lastHolderOf } from './lease-plan.js';
import type { SnapshotNumber } from './snapshot-number.js';
import { StaleSnapshots, type StaleSnapshotsDeps, type Suspect } from './stale-snapshots.js';
import type { WriteLeases } from './write-leases.js';
import { joined } from '../../api/storage/claim-groups.js';

type PartsDeps = CopySenderDeps & CopyHomesDeps & CopyRoundsDeps & FinalCopiesDeps & DepartureDeps;
type Uses = readonly (readonly string[])[];

export interface ReplicatorDeps extends PartsDeps, StaleSnapshotsDeps {
  readonly metrics: Metrics;
  readonly leases: PartsDeps['leases'] &
    Pick<WriteLeases, 'grants' | 'merge' | 'setMinSnapshot' | 'commitLeast' | 'note' | 'leaseOf' | 'lacks'>;
  /** For each pod and each NFS export of this machine, the volumes that it uses. */
  readonly used: () => Promise<Uses>;
  /** Whether a pod of this machine has the volume and is not ending, according to the API. */
  readonly staysInUse?: (volume: PersistentVolume) => boolean;
  /** Whether the pool completes no writes now, so that the copies fall no further behind. */
  readonly isStalled?: () => boolean;
  /** The node whose log of the volume is whole and advances, and whether that log is due for a round. */
  readonly followerOf?: (volume: string) => { readonly node: string; readonly isLong: boolean } | undefined;
  /** Told again and again how far behind the copies may be. */
  readonly onLag: (volume: Stored<PersistentVolume>, lag: Lag) => Promise<void>;
}

/** `no-machine`: none can take a copy now. `refused`: those that could have accepted none for a long time. */
export type CopyState = 'copied' | 'pending' | 'no-machine' | 'refused';

interface Held extends Progress {
  telling: boolean;
  /** When a copy was last asked for. */
  wantedMs: number;
  /** Labels of its lag among the metrics. */
  shownAs?: Labels;
  readonly sinceMs: number;
}

/** A first copy that takes longer is missed. */
const FIRST_COPY_MS = 10_000;
const TICK_MS = 500;
/** With a journal, rounds only shorten its log and repair what that has got wrong. */
const LOGGED_ROUND_MS = 300_000;
/** A log ends if its node is not ready for this long, even if nothing is written. */
const UNFIT_MS = 10_000;
/** Rounds at this interval replace their snapshots as soon as a measurement could. */
const SHORT_INTERVAL_MS = 10_000;
/** A volume that could not be compared for this long beyond its interval no longer counts as idle. */
const IDLE_MARGIN_MS = 5_000;

export class Replicator implements Service {
  readonly name = 'volumes/replicator';
  private readonly held = new Map<string, Held>();
  /** The volumes in a round, which can outlast the validity of their Leases. */
  private readonly busy = new Set<string>();
  private readonly abort = new AbortController();
  private cancel: Cancel | undefined;
  private ticking = false;
  private readonly sender: CopySender;
  private readonly homes: CopyHomes;
  private readonly finals: FinalCopies;
  private readonly rounds: CopyRounds;
  private readonly stale: StaleSnapshots;
  private readonly lag;

  constructor(
    private readonly deps: ReplicatorDeps,
    private readonly node: string,
  ) {
    this.sender = new CopySender(deps, this.abort.signal);
    this.homes = new CopyHomes(deps, node);
    this.finals = new FinalCopies(deps, this.homes, this.sender);
    this.rounds = new CopyRounds({ ...deps, homes: this.homes, sender: this.sender, finals: this.finals }, node);
    this.stale = new StaleSnapshots(deps);
    const labels = ['namespace', 'persistentvolumeclaim'];
    this.lag = deps.metrics.gauge(
      'skein_volume_copy_lag_seconds',
      'Age of what the newest copy of a volume has',
      labels,
    );
  }

  start(): Promise<void> {
    this.cancel = this.deps.clock.interval(TICK_MS, () => void this.tick());
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.cancel?.();
    this.abort.abort(new Error('the agent stops'));
    return Promise.resolve();
  }

  /**
   * Copies a volume that is written here without waiting for its interval. The result tells whether another machine has
   * what the volume had at this call.
   */
  copyNow(name: string): () => CopyState {
    const state = this.held.get(name);
    const sinceMs = this.deps.clock.monotonicMs();
    if (state) Object.assign(state, { nextMs: Math.min(state.nextMs, sinceMs), wantedMs: sinceMs });
    return () => this.copyState(name, sinceMs);
  }

  /** Like {@link copyNow}, but with a new snapshot even if nothing was written since the last. */
  snapshotNow(name: string): void {
    const state = this.held.get(name);
    if (state) state.quiet = undefined;
    this.copyNow(name);
  }

  /**
   * Must be awaited before a rewind or a load is reported done: from then on, no copy from before it takes over by
   * itself. Throws if the Lease cannot be written.
   */
  async outdateCopies(name: string): Promise<void> {
    const { clock, leases } = this.deps;
    this.refresh();
    const state = this.held.get(name);
    if (!state) throw new VolumeError(`node ${this.node} has lost the Lease of volume ${name}`);
    state.tracker.outdate(clock.monotonicMs());
    state.quiet = undefined;
    leases.setMinSnapshot(name, beyond(state.term));
    await leases.commitLeast(name);
  }

  /**
   * Whether the volume is in a group of which another node has every member. If this node lacks one, the group stays
   * together and makes no rounds, because that copy is the last instant that they all have.
   */
  hasWholeCopy(name: string): boolean {
    const { leases, nodes, volumes } = this.deps;
    const members = leases.groupOf(name).volumes.flatMap((one) => volumes.get('', one) ?? []);
    const kept = members.filter((one) => !isBeingReclaimed(one));
    const isAt = (node: string) => (one: PersistentVolume) =>
      nodesOfVolume(one).includes(node) && reportsOf(one).get(node)?.fault !== 'Missing';
    const others = kept.flatMap(nodesOfVolume).filter((node) => node !== this.node && nodes.get('', node));
    return kept.length > 1 && others.some((node) => kept.every(isAt(node)));
  }

  /** The newest snapshot of a volume that another machine has. */
  newestCopy(name: string): SnapshotNumber | undefined {
    return this.held.get(name)?.tracker.newest();
  }

  newestAt(name: string, node: string): SnapshotNumber | undefined {
    return this.held.get(name)?.tracker.newestAt(node);
  }

  /** Which nodes could take the logs of a group. */
  copiesOf(group: readonly string[]): Copies {
    const { clock, nodes } = this.deps;
    const members = this.membersOf(group);
    if (members.length < group.length) return { following: [], isUnfit: () => false };
    const { targets, kept } = this.homes.plan(members);
    const suits = (node: string) => members.every(({ object }) => this.homes.suits(object, node));
    const follows = (node: string) =>
      isReady(nodes.get('', node)) && kept.includes(node) && members.every(({ tracker }) => tracker.follows(node));
    const following = targets.filter(follows).sort((a, b) => Number(suits(b)) - Number(suits(a)));
    const isUnfit = (node: string) =>
      !kept.includes(node) ||
      isNotReadyFor(nodes.get('', node), UNFIT_MS, clock.nowMs()) ||
      members.some((one) => lacksCopy(one, node)) ||
      (!suits(node) && following.some(suits));
    return { following, isUnfit };
  }

  /** Tells the Leases and the claims how far the copies have come. */
  reportAll(): void {
    for (const state of this.held.values()) this.report(state);
  }

  /** Whether a round that began within this time has succeeded, for which the pool had to complete its writes. */
  hasCopiedWithin(ms: number): boolean {
    const sinceMs = this.deps.clock.monotonicMs() - ms;
    return [...this.held.values()].some(({ copied }) => copied !== undefined && copied.takenMs >= sinceMs);
  }

  /** Whether a transfer is under way that should have ended by now. */
  isCatchingUp(name: string): boolean {
    const state = this.held.get(name);
    if (!state || this.sender.inUse(name).length === 0) return false;
    return this.deps.clock.monotonicMs() - (state.copied?.takenMs ?? -Infinity) > 2 * settingsOf(state.object).syncMs;
  }

  /** The volumes that this node has released, and whose final copy no other machine has received. */
  undelivered(): string[] {
    return this.finals.undelivered();
  }

  private copyState(name: string, sinceMs: number): CopyState {
    const state = this.held.get(name);
    if (!state) return 'pending';
    // A pod fails over only to a machine that the PersistentVolume lists.
    if (state.copied && state.copied.takenMs >= sinceMs && nodesOfVolume(state.object).length > 1) return 'copied';
    const { targets } = this.homes.plan(this.membersOf(state.group));
    const { lasting } = state.tracker.refusals(this.deps.clock.monotonicMs());
    if (!targets.every((target) => lasting.includes(target))) return 'pending';
    return lasting.length > 0 ? 'refused' : 'no-machine';
  }

  private async tick(): Promise<void> {
    if (this.ticking) return;
    this.ticking = true;
    this.sender.giveUpWhoIsAway();
    try {
      this.finals.deliverAll();
      this.refresh();
      for (const state of this.held.values()) this.relyOnLog(state);
      void this.stale.look(() => this.suspects());
      // Before nodes are known, every machine with a copy would seem to have left the cluster.
      if (this.held.size === 0 || !this.deps.nodes.get('', this.node)) return;
      // Finding the users reads a file for each volume.
      if ([...this.held.values()].every((one) => this.isBetweenRounds(one))) return this.reportAll();
      const { grants } = this.deps.leases;
      const uses = await this.deps.used();
      // A group may have changed meanwhile.
      this.refresh();
      this.reportAll();
      this.startRounds(uses, grants);
    } catch (error) {
      this.deps.log.warn('failed to reconcile volume replication', { error: errorText(error) });
    } finally {
      this.ticking = false;
    }
  }

  /** A second copy has only what rounds bring it. */
  private onlyFollowerOf(state: Held) {
    const follower = this.deps.followerOf?.(state.volume);
    return follower && this.homes.othersOf(state).join() === follower.node ? follower : undefined;
  }

  /** Counts a copy that a log keeps up to date as new, and puts its next round off. */
  private relyOnLog(state: Held): void {
    const follower = this.onlyFollowerOf(state);
    if (!follower) return;
    const { copied, object, quiet, stale, tracker, wantedMs } = state;
    const nowMs = this.deps.clock.monotonicMs();
    tracker.confirm(follower.node, nowMs);
    // The rounds of an idle volume write nothing.
    if (!copied || quiet || stale || behindOf(object).length > 0 || !tracker.follows(follower.node)) return;
    if (follower.isLong) state.nextMs = Math.min(state.nextMs, Math.max(nowMs, copied.takenMs + SHORT_INTERVAL_MS));
    else if (copied.takenMs >= wantedMs && nowMs - copied.takenMs < LOGGED_ROUND_MS)
      if (this.homes.plan(this.membersOf(state.group)).targets.join() === follower.node)
        state.nextMs = Math.max(state.nextMs, nowMs + 2 * TICK_MS);
  }

  /** The volumes whose snapshots no round is about to replace. */
  private suspects(): Suspect[] {
    const { clock, leases, snapshots, volumes } = this.deps;
    const suspect = (volume: string, object: Stored<PersistentVolume>, onStale: Suspect['onStale']) => ({
      volume,
      hasCopies: this.homes.othersOf({ object }).length > 0,
      inUse: this.sender.inUse(volume),
      onStale,
    });
    const held = [...this.held.values()]
      .filter((one) => !this.isCopiedOften(one))
      .map((one) =>
        suspect(one.volume, one.object, (stale) => void Object.assign(one, { stale, nextMs: clock.monotonicMs() })),
      );
    const returned = [...leases.returned()].flatMap(([volume, final]) => {
      const object = volumes.get('', volume);
      const shed = async () => (await snapshots()).shed(volume, [final, ...this.sender.inUse(volume)]);
      return object && !this.held.has(volume) ? suspect(volume, object, shed) : [];
    });
    return [...held, ...returned];
  }

  private isCopiedOften(state: Held): boolean {
    const others = this.homes.othersOf(state);
    const sinceMs = this.deps.clock.nowMs() - 2 * SHORT_INTERVAL_MS;
    const isRecent = (node: string) => (state.instants.get(node) ?? -Infinity) > sinceMs;
    return others.length > 0 && settingsOf(state.object).syncMs <= SHORT_INTERVAL_MS && others.every(isRecent);
  }

  private isBetweenRounds({ nextMs, object }: Held): boolean {
    return this.deps.clock.monotonicMs() < nextMs && this.deps.staysInUse?.(object) === true;
  }

  private refresh(): void {
    const { clock, leases, volumes } = this.deps;
    const holding = leases.holding();
    const now = clock.monotonicMs();
    for (const [name, { shownAs, group }] of this.held) {
      if (holding.has(name) && volumes.get('', name) && leases.groupOf(name).volumes.join() === group.join()) continue;
      this.held.delete(name);
      if (shownAs) this.lag.remove(shownAs);
    }
    for (const [volume, term] of holding) {
      const object = volumes.get('', volume);
      const known = this.held.get(volume);
      // Data of a driver's is the driver's affair.
      if (object?.spec?.csi?.driver !== SKEIN_DRIVER) continue;
      if (known) Object.assign(known, { object, term });
      else {
        const group = leases.groupOf(volume).volumes;
        const times = { sinceMs: now, nextMs: now, pausedUntilMs: now, wantedMs: now };
        const copies = {
          tracker: new CopyTracker(now - this.inheritedAgeMs(volume)),
          instants: new Map(),
          copied: undefined,
          quiet: undefined,
        };
        this.held.set(volume, { volume, object, term, group, telling: false, ...times, ...copies });
      }
    }
  }

  /** The age of the oldest copy that an earlier agent has made. A restart must not make it young again. */
  private inheritedAgeMs(volume: string): number {
    const lease = this.deps.leases.leaseOf(volume);
    if (isUnchanged(lease)) return 0;
    const nowMs = this.deps.clock.nowMs();
    // A time in the future shows that the clock was set back, and so says nothing about the age.
    return Math.max(0, ...[...copiedAtOf(lease).values()].map((atMs) => (atMs > nowMs ? Infinity : nowMs - atMs)));
  }

  /** A group outlives its pod until a round has copied that pod's last writes. */
  wantedGroups(uses: Uses): (volume: string) => readonly string[] {
    const stored = [...this.held.keys()].map((name) => this.deps.leases.groupOf(name).volumes);
    return joined(this.groupable([...stored, ...uses]));
  }

  private startRounds(uses: Uses, grants: number): void {
    const { clock, log } = this.deps;
    const now = clock.monotonicMs();
    for (const wanted of new Set([...this.held.keys()].map(this.wantedGroups(uses)))) {
      const members = this.membersOf(wanted);
      const affected = members.flatMap(({ group }) => group);
      if (affected.some((one) => this.busy.has(one)) || members.some((one) => now < one.pausedUntilMs)) continue;
      const work = this.nextStep(wanted, uses, grants);
      if (!work) continue;
      for (const one of affected) this.busy.add(one);
      void work
        .catch((error: unknown) =>
          log.warn('failed to replicate a volume', { volume: wanted.join(), error: errorText(error) }),
        )
        .finally(() => affected.forEach((one) => this.busy.delete(one)));
    }
  }

  /** Starts what is due for volumes that belong together. They get no copy until they have one record. */
  private nextStep(wanted: readonly string[], uses: Uses, grants: number): Promise<void> | undefined {
    const { clock, leases } = this.deps;
    const members = this.membersOf(wanted);
    const names = members.map(({ volume }) => volume);
    for (const other of wanted.filter((one) => !this.held.has(one))) {
      const group = leases.groupOf(other);
      // This node has still to take it back, as after a reboot.
      if (lastHolderOf(group.lease) === this.node && isOpen(group.lease)) return undefined;
    }
    if (members.some(({ group }) => group.join() !== names.join())) {
      if (!names.every((one) => leases.isRenewed(one))) return undefined;
      // A volume that is deleted, or lost beyond a common failover, leaves its group at once.
      const larger = members.find(({ group }) => group.some((one) => !names.includes(one)))?.group;
      if (!larger) return leases.merge(names);
      return leases.split([...Map.groupBy(larger, (one) => String(names.includes(one))).values()], grants);
    }
    const [first = ''] = names;
    if (!names.some((one) => leases.lacks(one))) leases.note(first, { [TORN_FROM]: '' });
    const leaving = members.filter(({ volume }) => !uses.some((use) => use.includes(volume)));
    const reclaimed = leaving.find(({ object }) => isBeingReclaimed(object));
    if (reclaimed) return leases.release(reclaimed.volume, undefined, grants);
    if (leaving.length === 0 && members.every(({ nextMs }) => clock.monotonicMs() < nextMs)) return undefined;
    return this.rounds.run({
      members,
      leaving,
      grants,
      split: this.partsOf(names, uses),
      hasGrown: () => this.hasGrown(names),
      beforeRelease: () => members.forEach((one) => void this.tell(one)),
      beforeRecord: () => members.forEach((one) => this.report(one)),
    });
  }

  private membersOf(group: readonly string[]): Held[] {
    return group.flatMap((name) => this.held.get(name) ?? []);
  }

  /** The writers of a volume that is shared over NFS are on other machines, so it has no instant in common with any. */
  private groupable(sets: Uses): Uses {
    return sets
      .filter((names) => names.length > 1)
      .map((names) => names.filter((name) => !this.deps.leases.lacks(name) || this.hasWholeCopy(name)))
      .map((names) => names.flatMap((name) => this.deps.volumes.get('', name) ?? []))
      .map((volumes) => volumes.filter((one) => !isSharedOverNfs(one) && !isBeingReclaimed(one)))
      .filter((volumes) => volumes.length > 1 && this.homes.canShare(volumes))
      .map((volumes) => volumes.map(({ metadata }) => metadata.name));
  }

  /** The volumes that pods join. Those that no pod uses stay together. */
  private partsOf(names: readonly string[], uses: Uses): Uses {
    const groupOf = joined(this.groupable(uses));
    const used = new Set(uses.flat());
    return [...Map.groupBy(names, (one) => (used.has(one) ? groupOf(one).join() : '')).values()];
  }

  private async hasGrown(names: readonly string[]): Promise<boolean> {
    const groupOf = joined([names, ...this.groupable(await this.deps.used())]);
    return names.flatMap(groupOf).some((name) => !names.includes(name) && this.deps.leases.holding().has(name));
  }

  private report(state: Held): void {
    const { clock, isStalled, leases } = this.deps;
    const { volume, object, term, tracker, copied } = state;
    const now = clock.monotonicMs();
    const { syncMs, isManual } = settingsOf(object);
    if (leases.groupOf(volume).volumes.join() !== state.group.join()) return;
    const least = tracker.least(term, maxLagSecondsOf(object, this.deps.claims) * 1000, now);
    if (isManual || mayBeCutShort(this.deps, this.node, object)) leases.setMinSnapshot(volume, beyond(term));
    else if (least && !isStalled?.()) leases.setMinSnapshot(volume, least);
    void this.tell(state);
    if (!copied) return;
    const instants = new Map([...copiedAtOf(leases.leaseOf(volume)), ...state.instants]);
    const others = nodesOfVolume(object).filter((home) => home !== this.node);
    // The Lease of an idle volume says so once, and keeps the time of the last snapshot.
    const { quiet } = state;
    const isIdle = quiet !== undefined && now - copied.takenMs < 2 * syncMs + IDLE_MARGIN_MS;
    if (isIdle) for (const node of quiet.targets) instants.set(node, quiet.takenAtMs);
    leases.note(volume, {
      [COPIED_AT]: copiedAtText([...instants].filter(([node]) => others.includes(node))),
      [UNCHANGED]: isIdle && others.every((node) => quiet.targets.includes(node)) ? 'true' : '',
    });
    const { namespace = '', name = '' } = object.spec?.claimRef ?? {};
    state.shownAs ??= { namespace, persistentvolumeclaim: name };
    this.lag.set(this.deps.followerOf?.(volume) ? 0 : (now - copied.takenMs) / 1000, state.shownAs);
  }

  private async tell(state: Held): Promise<void> {
    const { volume, object, copied, sinceMs, tracker } = state;
    const now = this.deps.clock.monotonicMs();
    if (state.telling || (!copied && now - sinceMs < FIRST_COPY_MS)) return;
    state.telling = true;
    try {
      const failing = tracker.refusals(now).all;
      const sentTo = this.sender.targetsOf(volume).filter((node) => !failing.includes(node));
      const following = nodesOfVolume(object).filter((node) => tracker.follows(node));
      const receivers = this.deps.isStalled?.() ? [] : [...new Set([...following, ...sentTo])].sort();
      const { syncMs } = settingsOf(object);
      const behindMs = this.deps.followerOf?.(volume) ? syncMs : copied && mostBehindMs(copied, syncMs, now);
      await this.deps.onLag(object, { behindMs, heldMs: now - sinceMs, receivers });
      if (this.busy.has(volume) && this.deps.leases.isRenewed(volume)) await this.homes.noteOverdue(state, receivers);
    } catch (error) {
      this.deps.log.debug('failed to update the replication lag of a claim', { error: errorText(error) });
    } finally {
      state.telling = false;
    }
  }
}
