/**
 * Manages this node's right to write to replicated volumes: acquires, renews and releases their Leases according to
 * {@link planAcquisition}, and stops writers in time.
 */
import type { Cancel } from '../../../base/clock.js';
import { deferred } from '../../../base/deferred.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText } from '../../../base/log.js';
import { safeSuffix, type Random } from '../../../base/random.js';
import { KeyedMutex } from '../../../base/keyed-mutex.js';
import {
  COPIED_AT,
  FOLLOWERS,
  GIVE_UP,
  LEFT_BEHIND,
  UNCHANGED,
  type LeaseNotes,
} from '../../../api/storage/lease-notes.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import { VolumeBusyError } from '../mounts/payloads.js';
import { VolumeError } from '../volume-error.js';
import { leaderOf, planTogether } from './groups.js';
import { HeldLease, type HeldLeaseDeps } from './held-lease.js';
import {
  finalSnapshotOf,
  isIncomplete,
  isQuiet,
  lastHolderOf,
  LEASE_NAMESPACE,
  leaseNameOf,
  leastAfterTaking,
  leastOf,
  leftBehind,
  needsChallenge,
  planAcquisition,
  releasedLease,
  VOLUME_TAKEOVER_MS,
  termOf,
  volumeOfLease,
  wasGivenUp,
  type Claimed,
  type Local,
} from './lease-plan.js';
import { LeaseSurveyor, type LeaseSurveyorDeps } from './lease-surveyor.js';
import { LeaseWriter, type LeaseWriterDeps } from './lease-writer.js';
import { continued } from './lineage.js';
import { orAfter } from './patience.js';
import { newestOf, type SnapshotNumber } from './snapshot-number.js';

export interface WriteLeasesDeps extends LeaseWriterDeps, Omit<HeldLeaseDeps, 'liveness'>, LeaseSurveyorDeps {
  /** Whether this node has a copy of the volume, and the Lease's holder is not ready. */
  readonly isHolderLost?: (volume: string, lease: Lease) => boolean;
  readonly random: Random;
  /** The volumes that have frozen writers here. */
  readonly pausedVolumes: () => Promise<readonly string[]>;
  /** Whether a shutdown may keep this node from sending what it writes to the volume. */
  readonly mayBeCutShort?: (volume: string) => boolean;
  /** Clears away the volume itself, so that it can be made from this snapshot. */
  readonly discard: (volume: string, from: SnapshotNumber) => Promise<void>;
  /** Makes the volume from a snapshot. */
  readonly restore: (volume: string, from: SnapshotNumber) => Promise<void>;
  /** This node took the volume without the final copy of the node that had it. */
  readonly onFailedOver?: (volume: string, from: string, leftBehind: string) => void;
}

/** `first` is a volume of the same group that is to be taken before. */
type Step = Claimed & { readonly first?: string };

/** A pod waits here for a volume that is about to be free, rather than to come back later each time. */
const WAIT_MS = 8_000;
const CHECK_MS = 500;
const SWEEP_MS = 2_000;
/** The poll interval: there is no notification when a copy has arrived. */
const LOOK_MS = 1_000;
const STOP_MS = 5_000;
const TERM_ID_LENGTH = 8;
const PLAN_AGAIN: Step = { type: 'wait', why: 'the majority was lost for a while', forMs: CHECK_MS };

export class WriteLeases implements Service {
  readonly name = 'volumes/leases';
  private readonly held = new Map<string, HeldLease>();
  private readonly cancels: Cancel[] = [];
  private readonly turns = new KeyedMutex();
  private readonly writer: LeaseWriter;
  private readonly surveyor: LeaseSurveyor;
  private readonly challenging = new Set<string>();
  private granted = 0;
  /** Volumes that a pod or a load has had since this agent started. */
  private readonly used = new Set<string>();
  private changed = deferred();
  private sweeping: Promise<void> | undefined;

  constructor(
    private readonly deps: WriteLeasesDeps,
    private readonly node: string,
  ) {
    this.writer = new LeaseWriter(deps, node);
    this.surveyor = new LeaseSurveyor(deps, this.writer, node);
  }

  start(): Promise<void> {
    const { clock, leases } = this.deps;
    leases.addHandler({
      onUpsert: (lease, previous) => {
        const volume = volumeOfLease(lease.metadata.name);
        if (volume === undefined) return;
        if (previous && previous.spec?.renewTime !== lease.spec?.renewTime && !isQuiet(lease))
          this.deps.liveness?.heard(lease.spec?.holderIdentity ?? '');
        this.surveyor.see(volume, lease);
        // After a restart, the Leases that were held stay held.
        if (!this.held.has(volume)) {
          const isNamed = lease.spec?.holderIdentity === this.node;
          const work = () => (isNamed ? this.adopt(volume, lease) : this.fenceLeftovers(volume));
          this.inBackground(volume, 'failed to adopt a volume lease', work);
        }
        this.wake();
      },
      onDelete: ({ metadata }) => {
        const volume = volumeOfLease(metadata.name);
        if (volume === undefined) return;
        this.surveyor.forget(volume);
        this.used.delete(volume);
        this.held.get(volume)?.deleted();
        this.inBackground(volume, 'failed to remove the receipt of a volume lease', async () => {
          if (!this.held.has(volume)) await this.writer.receipts.forget(volume);
        });
        this.wake();
      },
    });
    this.cancels.push(
      clock.interval(CHECK_MS, () => {
        this.surveyor.connectedMs();
        this.deps.liveness?.look();
        this.held.forEach((held) => held.check());
        this.challengeLostHolders();
      }),
      clock.interval(SWEEP_MS, () => {
        this.sweeping ??= this.endAbandoned()
          .catch((error: unknown) => this.deps.log.warn('failed to end frozen writers', { error: errorText(error) }))
          .finally(() => (this.sweeping = undefined));
      }),
    );
    return Promise.resolve();
  }

  /** The wait for a quiet Lease begins when its holder is lost, not only when a pod asks for the volume. */
  private challengeLostHolders(): void {
    const { hasMajority, isHolderLost, leases } = this.deps;
    for (const lease of leases.list()) {
      const volume = volumeOfLease(lease.metadata.name);
      if (volume !== undefined && isHolderLost?.(volume, lease) && hasMajority()) this.challenge(volume, lease);
    }
  }

  private challenge(volume: string, lease: Lease | undefined): void {
    if (!lease || !needsChallenge(lease) || this.held.has(volume) || this.challenging.has(volume)) return;
    this.challenging.add(volume);
    void this.writer.challenge(volume, lease).finally(() => this.challenging.delete(volume));
  }

  /** Kills frozen writers that no renewal will thaw: their Lease was deleted, or taken while no agent ran here. */
  private async endAbandoned(): Promise<void> {
    const { leases, pausedVolumes } = this.deps;
    if (!leases.hasSynced) return;
    for (const volume of await pausedVolumes()) {
      if (this.held.has(volume)) continue;
      await this.turns.take(volume, async () => {
        if (this.held.has(volume)) return;
        // The cache may be older than this node's receipts.
        const newest = await this.writer.read(volume);
        if (!newest || !(await this.adopt(volume, newest))) await this.endPaused(volume);
      });
    }
  }

  private async endPaused(volume: string): Promise<void> {
    if (!(await this.deps.pausedVolumes()).includes(volume)) return;
    await this.deps.stopWriters(volume);
    this.deps.onFenced(volume, 'it lost its Lease while they were frozen');
  }

  /** For a shutdown. Frozen writers cannot stop by themselves, and on cgroup v1 a runtime cannot kill them either. */
  async killFrozen(): Promise<void> {
    for (const volume of await this.deps.pausedVolumes()) {
      await this.deps.stopWriters(volume);
      this.deps.onFenced(volume, 'it shut down while they were frozen');
    }
  }

  async stop(): Promise<void> {
    for (const cancel of this.cancels.splice(0)) cancel();
    await Promise.all([...this.held.values()].map((held) => held.fenceIfReplaceable()));
    // The next agent recognizes its Leases by the receipts. A disk that hangs must not keep this one from stopping.
    await orAfter(this.deps.clock, this.writer.receipts.saved(), undefined, STOP_MS);
  }

  /** Volumes that this node may write to now, with how often each had another holder before. */
  holding(): ReadonlyMap<string, number> {
    const valid = [...this.held].filter(([, held]) => held.isUsable);
    return new Map(valid.map(([volume, { term }]) => [volume, term]));
  }

  /**
   * Returns the volumes that this node released and no node has acquired since, each with the snapshot that has all its
   * data.
   */
  returned(): ReadonlyMap<string, SnapshotNumber> {
    const returned = new Map<string, SnapshotNumber>();
    for (const lease of this.deps.leases.list()) {
      const volume = volumeOfLease(lease.metadata.name);
      const final = finalSnapshotOf(lease);
      const isMine = lastHolderOf(lease) === this.node && !lease.spec?.holderIdentity && !isIncomplete(lease);
      if (volume !== undefined && final && isMine) returned.set(volume, final);
    }
    return returned;
  }

  /**
   * Resolves when this node may write to the volume and has its data. Throws {@link VolumeError} when that takes
   * longer.
   */
  async acquire(volume: string): Promise<void> {
    const { clock } = this.deps;
    const untilMs = clock.monotonicMs() + WAIT_MS;
    for (;;) {
      const step = await this.turns.take(volume, async () =>
        (await this.grant(volume)) ? undefined : this.approach(volume, await this.writer.read(volume), false),
      );
      if (!step) return;
      if (step.type !== 'wait') continue;
      if (step.first !== undefined) await this.pursue(step.first);
      const left = untilMs - clock.monotonicMs();
      if (left <= 0) throw new VolumeBusyError(`Multi-Attach error for volume "${volume}" ${step.why}`);
      await this.event(Math.min(left, (step.forMs ?? LOOK_MS) + 10));
    }
  }

  /**
   * Takes back a volume that this node never handed over, whether a pod wants it or not: its newest writes still have
   * to be copied. Undefined when there is nothing to take back.
   */
  resume(volume: string, hasAskedCopies: boolean): Promise<Claimed | undefined> {
    return this.turns.take(volume, async () => {
      if (this.held.has(volume)) return undefined;
      const lease = await this.writer.read(volume);
      if (!lease || lastHolderOf(lease) !== this.node) return undefined;
      return lease.spec?.holderIdentity || isIncomplete(lease)
        ? this.approach(volume, lease, hasAskedCopies)
        : undefined;
    });
  }

  private async grant(volume: string): Promise<boolean> {
    const held = this.held.get(volume);
    if (!held || !(await held.isReadyForPod())) return false;
    held.grant = ++this.granted;
    this.used.add(volume);
    return true;
  }

  /** Takes and makes a volume that no pod has asked for, if it is free. With `lease`, only from that version. */
  pursue(volume: string, lease?: Lease): Promise<void> {
    return this.turns.take(volume, async () => {
      if (!this.held.has(volume))
        return void (await this.approach(volume, lease ?? (await this.writer.read(volume)), false));
      const { hasVolume, snapshots } = await this.deps.local(volume);
      const newest = newestOf(snapshots);
      if (!hasVolume && newest && this.holding().has(volume)) await this.deps.restore(volume, newest);
    });
  }

  /** Gives up a volume whose group has failed over without it. What no snapshot has goes to the trash. */
  yieldToLeader(volume: string): Promise<void> {
    return this.turns.take(volume, async () => {
      const { hasVolume, snapshots } = await this.deps.local(volume);
      const [newest, held] = [newestOf(snapshots), this.held.get(volume)];
      if (!newest || !(hasVolume || held)) return;
      const lease = await this.writer.read(volume);
      const group = [{ volume, lease }, ...(await this.surveyor.surveyGroup(lease))];
      if (
        lastHolderOf(lease) !== this.node ||
        !leaderOf(volume, (name) => group.find((one) => one.volume === name)?.lease)
      )
        return;
      await this.deps.stopWriters(volume);
      await held?.release(newest, false);
      await this.deps.discard(volume, newest);
    });
  }

  /** Takes one step towards acquiring the right to write, and returns that step. */
  private async approach(volume: string, lease: Lease | undefined, hasAskedCopies: boolean): Promise<Step> {
    const outages = this.surveyor.outages();
    const own = await this.surveyor.survey(volume, lease, hasAskedCopies);
    const others = await this.surveyor.surveyGroup(lease);
    const { step, first, followers, stale = [] } = planTogether(own, others);
    for (const one of step.type === 'wait' ? [own, ...others] : [])
      if (one.local.isOtherInstance) this.challenge(one.volume, one.lease);
    if (first !== undefined) return { ...step, first };
    if (step.type === 'held' && lease) await (await this.adopt(volume, lease))?.confirm();
    if (step.type !== 'take') return step;
    for (const other of stale) if (!(await this.discardGivenUp(other))) return PLAN_AGAIN;
    // What was written here before others had the volume must be gone first: an agent that is killed between the two
    // would go on with it.
    if (step.from) await this.deps.discard(volume, step.from);
    // A pool can hang through an outage, after which the holder is due its grace period.
    if (lease?.spec?.holderIdentity && outages !== this.surveyor.outages()) return PLAN_AGAIN;
    if ((await this.take(volume, lease, own.local, 0, followers)) && step.from)
      await this.deps.restore(volume, step.from);
    return step;
  }

  /** What no snapshot has goes to the trash. Returns false if the volume was taken meanwhile. */
  private discardGivenUp(volume: string): Promise<boolean> {
    return this.turns.take(volume, async () => {
      const newest = newestOf((await this.deps.local(volume)).snapshots);
      if (!newest || this.held.has(volume) || !wasGivenUp(await this.writer.read(volume))) return false;
      await this.deps.discard(volume, newest);
      return true;
    });
  }

  /**
   * Begins a new term, later than `after` and than that of any snapshot here. Returns false if another writer was
   * first.
   */
  private async take(
    volume: string,
    lease: Lease | undefined,
    local: Local,
    after = 0,
    followers: readonly string[] = [],
  ): Promise<boolean> {
    const newest = newestOf(local.snapshots);
    const term = Math.max(termOf(lease), newest?.term ?? 0, after) + 1;
    const lineage = local.isShared ? [] : continued(local.lineage ?? [], newest, term, this.termId());
    const least = leastAfterTaking(lease, local, term);
    // If another node held the Lease meanwhile, the writers were stopped. Otherwise the old lease must not renew
    // concurrently with this write.
    await this.held.get(volume)?.end(lease);
    // A new term would thaw them, although another node may have written since they were frozen.
    await this.endPaused(volume);
    const askedMs = this.deps.clock.monotonicMs();
    // This write may be the last one that finds a majority.
    const demanded = !local.isShared && this.deps.mayBeCutShort?.(volume) ? { term: term + 1, count: 0 } : least;
    const isReturn = (lastHolderOf(lease) ?? this.node) === this.node;
    const left = lease && !isReturn && least?.term === term ? leftBehind(lease, this.node) : '';
    const moved = isReturn ? {} : { [COPIED_AT]: '', [UNCHANGED]: '', [LEFT_BEHIND]: left };
    const notes = { [FOLLOWERS]: followers.join(), [GIVE_UP]: '', ...moved };
    const written = await this.writer.hold(volume, lease, { term, lineage, least: demanded, isUnfenced: false, notes });
    if (written) await this.track(volume, written).taken(askedMs, local.isShared === true);
    if (written && left) this.deps.onFailedOver?.(volume, lastHolderOf(lease) ?? '', left);
    return written !== undefined;
  }

  /** Goes on with a Lease that this boot of the machine holds. */
  private async adopt(volume: string, lease: Lease): Promise<HeldLease | undefined> {
    if (this.held.has(volume) || (await this.writer.authorOf(volume, lease)) !== 'self') return this.held.get(volume);
    return this.track(volume, lease, await this.writer.isStillUnfenced(volume, lease));
  }

  /**
   * Unfenced writers outlive their agent. If the Lease went to another node meanwhile, as after a restore, nothing else
   * stops them.
   */
  private async fenceLeftovers(volume: string): Promise<void> {
    if (this.held.has(volume) || (await this.writer.receipts.of(volume))?.isUnfenced !== true) return;
    await this.deps.stopWriters(volume);
    this.deps.onFenced(volume, 'its Lease no longer names this node');
    await this.writer.receipts.disown(volume);
  }

  private track(volume: string, lease: Lease, isUnfenced = false): HeldLease {
    const onEnd = () => void (this.held.get(volume) === held && this.held.delete(volume));
    const deps = {
      ...this.deps,
      writer: this.writer,
      termId: () => this.termId(),
      onEnd,
      isSelfRemoved: () => this.deps.isRemoved(this.node),
    };
    const held: HeldLease = new HeldLease(deps, volume, lease, isUnfenced);
    this.held.set(volume, held);
    return held;
  }

  private termId(): string {
    return safeSuffix(this.deps.random, TERM_ID_LENGTH);
  }

  /** Rises whenever a pod gets a volume. */
  get grants(): number {
    return this.granted;
  }

  /** From the next renewal on, no machine with an older copy takes over the volume automatically. */
  demand(volume: string, least: SnapshotNumber): void {
    const held = this.held.get(volume);
    if (held) held.least = least;
  }

  /** Resolves when no older snapshot can take over any more in this term. */
  async insist(volume: string, least: SnapshotNumber): Promise<void> {
    const held = this.held.get(volume);
    if (!held) throw new VolumeError(`the write lease of volume ${volume} was lost`);
    await held.insist(least);
  }

  /** Freezes the volume's writers for as long as this agent lives. */
  async freeze(volume: string): Promise<void> {
    await this.held.get(volume)?.freeze();
  }

  /** Changes annotations of the Lease with its next renewal. */
  note(volume: string, notes: LeaseNotes): void {
    const held = this.held.get(volume);
    if (held) held.notes = { ...held.notes, ...notes };
  }

  /** Reads the cache. */
  readonly leaseOf = (volume: string): Lease | undefined => this.deps.leases.get(LEASE_NAMESPACE, leaseNameOf(volume));

  /** The oldest snapshot from which another machine may go on. If its count is 0, no copy is known to be that new. */
  least(volume: string): SnapshotNumber | undefined {
    return this.held.get(volume)?.least;
  }

  /** False for an unfenced volume that is held without a majority, and after a release whose outcome is unknown. */
  isRenewed(volume: string): boolean {
    return this.held.get(volume)?.isRenewed === true;
  }

  /** Writes a new snapshot into the Lease. It may leave this machine only if this resolves with true. */
  record(volume: string, number: SnapshotNumber): Promise<boolean> {
    return this.held.get(volume)?.record(number) ?? Promise.resolve(false);
  }

  /**
   * From the next renewal on, the term is later than `term`: a Lease restored from a backup is older than the snapshots
   * that machines have.
   */
  surpass(volume: string, term: number): void {
    const held = this.held.get(volume);
    if (held) held.surpass(term);
    // What only lay here since before a restore is older than what the other machine has.
    else if (this.used.has(volume))
      this.inBackground(volume, 'failed to reacquire a volume lease for a later term', () =>
        this.takeBack(volume, term),
      );
  }

  /**
   * Only a holder can give a volume's data a higher number. Does nothing if another node has acquired the volume
   * meanwhile.
   */
  private async takeBack(volume: string, term: number): Promise<void> {
    const lease = this.deps.leases.get(LEASE_NAMESPACE, leaseNameOf(volume));
    if (!lease || !this.returned().has(volume)) return;
    const local = { ...(await this.deps.local(volume)), node: this.node };
    const step = planAcquisition(lease, local, 0);
    if (step.type === 'take' && !step.from) await this.take(volume, lease, local, term);
  }

  /**
   * Whether the Lease names this node, which then has the newest data of the volume unless its disk was rolled back.
   */
  isMine(volume: string): boolean {
    const lease = this.deps.leases.get(LEASE_NAMESPACE, leaseNameOf(volume));
    return lastHolderOf(lease) === this.node || this.held.get(volume)?.isValid === true;
  }

  /**
   * Does something that would harm the volume unless {@link isMine}, which does not become so meanwhile. Says whether
   * it did.
   */
  unlessMine(volume: string, work: () => Promise<void>): Promise<boolean> {
    return this.turns.take(volume, async () => !this.isMine(volume) && work().then(() => true));
  }

  /** The same unless this agent holds the Lease. */
  unlessHeld(volume: string, work: () => Promise<void>): Promise<boolean> {
    return this.turns.take(volume, async () => !this.held.has(volume) && work().then(() => true));
  }

  /**
   * Guards a volume whose writers can be identified only after a driver has brought it here. Throws {@link VolumeError}
   * if the right to write was lost.
   */
  async guard(volume: string): Promise<void> {
    const held = this.held.get(volume);
    if (!held?.isValid) throw new VolumeError(`the write lease of volume ${volume} was lost`);
    await this.deps.onRenewed(volume, held.leftMs);
  }

  /**
   * Nobody writes any more, and the snapshot with all data is where the copies are.
   * @param grants as they were before that was found: a volume that a pod has got since is kept.
   */
  release(volume: string, final: SnapshotNumber | undefined, grants = this.granted): Promise<void> {
    return this.turns.take(volume, async () => {
      const held = this.held.get(volume);
      if (held && held.grant <= grants) await held.release(final, true);
      // After a reboot `resume` is about to reacquire the Lease, and the caller must release it then.
      if (
        !held &&
        !final &&
        this.deps.leases.get(LEASE_NAMESPACE, leaseNameOf(volume))?.spec?.holderIdentity === this.node
      )
        throw new VolumeBusyError(`an earlier boot of node ${this.node} still holds the Lease of volume ${volume}`);
    });
  }

  /** Stops the writers and lets a current copy take over, although it lacks the last writes. Says whether it did. */
  async abandon(volume: string, stopWriters = this.deps.stopWriters): Promise<boolean> {
    // It takes no turn, because whoever has the turn may be waiting for the disk.
    const [held, lease] = [this.held.get(volume), this.leaseOf(volume)];
    const least = lease?.spec?.holderIdentity === this.node ? leastOf(lease) : undefined;
    if (!lease || !least?.count || held?.least?.count === 0) return false;
    // The Lease of an earlier boot may as well be that of a clone.
    this.challenge(volume, lease);
    if (!held && this.surveyor.idleMs(volume, lease) < VOLUME_TAKEOVER_MS) return false;
    if (!held) return stopWriters(volume).then(() => this.writer.release(volume, releasedLease(lease, least, false)));
    await held.abandon(() => stopWriters(volume));
    return !this.held.has(volume);
  }

  private inBackground(volume: string, failure: string, work: () => Promise<unknown>): void {
    this.turns.take(volume, work).catch((error: unknown) => {
      this.deps.log.warn(failure, { volume, error: errorText(error) });
    });
  }

  private wake(): void {
    this.changed.resolve();
    this.changed = deferred();
  }

  private event(ms: number): Promise<void> {
    const { promise } = this.changed;
    const cancel = this.deps.clock.timer(ms, () => this.wake());
    return promise.finally(cancel);
  }
}
