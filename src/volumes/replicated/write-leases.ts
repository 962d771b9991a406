/**
 * Manages this node's right to write to replicated volumes: has their Leases taken (`lease-taker.ts`), renewed
 * and released, and grants them to pods. Whatever is asked for one volume applies to its whole group.
 */
import { waitAtMost } from '../../base/at-most.js';
import type { Cancel } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText } from '../../base/log.js';
import type { LeaseNotes } from '../../api/storage/lease-notes.js';
import { recordNameOf } from '../../api/storage/volume-groups.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import { VolumeBusyError } from '../mounts/payloads.js';
import { VolumeError } from '../volume-error.js';
import type { Group } from './group.js';
import { groupAt, leaseIn, type GroupStep } from './groups.js';
import { Holdings } from './holdings.js';
import {
  abandonedAt,
  handedOverAt,
  isOpen,
  isQuiet,
  lastHolderOf,
  releasedLease,
  VOLUME_TAKEOVER_MS,
  termOf,
  volumeOfLease,
} from './lease-plan.js';
import { LeaseSurveyor } from './lease-surveyor.js';
import { LeaseTaker, type LeaseTakerDeps } from './lease-taker.js';
import { LeaseWriter, type LeaseWriterDeps } from './lease-writer.js';
import type { SnapshotNumber } from './snapshot-number.js';

export interface WriteLeasesDeps extends LeaseWriterDeps, LeaseTakerDeps {
  /** Whether the Lease's holder seems lost, and it is this node's task to challenge it. */
  readonly isHolderLost?: (volume: string, lease: Lease) => boolean;
  /** The volumes that belong in one group with this one, sorted. */
  readonly wantedGroup?: (volume: string) => Promise<readonly string[]>;
}

/** A pod waits here for a volume that is about to be free, rather than to come back later each time. */
const WAIT_MS = 8_000;
const CHECK_MS = 500;
const JOIN_MS = 50;
const SWEEP_MS = 2_000;
/** The poll interval: there is no notification when a copy has arrived. */
const LOOK_MS = 1_000;
const STOP_MS = 5_000;

export class WriteLeases implements Service {
  readonly name = 'volumes/leases';
  private readonly holdings: Holdings;
  private readonly held: Holdings['held'];
  private readonly cancels: Cancel[] = [];
  private readonly writer: LeaseWriter;
  private readonly surveyor: LeaseSurveyor;
  private readonly taker: LeaseTaker;
  private granted = 0;
  /** By volume, what {@link grants} was when a pod or a load last got it from this agent. */
  private readonly used = new Map<string, number>();
  private changed = Promise.withResolvers<void>();
  private sweeping: Promise<void> | undefined;

  constructor(
    private readonly deps: WriteLeasesDeps,
    private readonly node: string,
  ) {
    this.writer = new LeaseWriter(deps, node);
    this.surveyor = new LeaseSurveyor(deps, this.writer, node);
    this.holdings = new Holdings(deps, this.writer, node);
    this.held = this.holdings.held;
    this.taker = new LeaseTaker(
      { ...deps, holdings: this.holdings, surveyor: this.surveyor, writer: this.writer },
      node,
    );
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
        this.holdings.follow(volume);
        this.wake();
      },
      onDelete: ({ metadata }) => {
        const volume = volumeOfLease(metadata.name);
        if (volume === undefined) return;
        this.surveyor.forget(volume);
        this.used.delete(volume);
        this.held.get(volume)?.deleted(volume);
        const forget = async () => this.held.has(volume) || this.writer.receipts.forget(volume);
        this.inBackground(
          volume,
          'failed to remove the receipt of a volume lease',
          this.holdings.locked([volume], forget),
        );
        this.wake();
      },
    });
    this.cancels.push(
      clock.interval(CHECK_MS, () => {
        this.surveyor.connectedMs();
        this.deps.liveness?.look();
        new Set(this.held.values()).forEach((held) => held.check());
        this.checkUnheld();
      }),
      clock.interval(SWEEP_MS, () => {
        if (this.sweeping) return;
        this.sweeping = this.holdings
          .endAbandoned()
          .catch((error: unknown) => this.deps.log.warn('failed to end frozen writers', { error: errorText(error) }))
          .finally(() => (this.sweeping = undefined));
      }),
    );
    return Promise.resolve();
  }

  private checkUnheld(): void {
    const { hasMajority, isHolderLost, leases, liveness } = this.deps;
    for (const lease of leases.list()) {
      const volume = volumeOfLease(lease.metadata.name);
      if (volume === undefined || this.held.get(volume)?.isUsable) continue;
      if (recordNameOf(volume, this.holdings.cached) !== volume) continue;
      liveness?.lookFor(lease.spec?.holderIdentity ?? '');
      if (lastHolderOf(lease) === this.node) this.holdings.follow(volume);
      // The wait for a quiet Lease begins when its holder is lost, not only when a pod asks for the volume.
      else if (isHolderLost?.(volume, lease) && hasMajority()) this.taker.challenge(volume, lease);
    }
  }

  /** For a shutdown. Frozen writers cannot stop by themselves, and on cgroup v1 a runtime cannot kill them either. */
  async killFrozen(): Promise<void> {
    for (const volume of await this.deps.pausedVolumes())
      await this.holdings.endPaused(volume, 'it shut down while they were frozen');
  }

  async stop(): Promise<void> {
    for (const cancel of this.cancels.splice(0)) cancel();
    await Promise.all([...new Set(this.held.values())].map((held) => held.fenceIfReplaceable()));
    // The next agent recognizes its Leases by the receipts. A disk that hangs must not keep this one from stopping.
    await waitAtMost(this.deps.clock, STOP_MS, this.writer.receipts.saved());
  }

  /** Volumes that this node may write to now, with how often each had another holder before. */
  holding(): ReadonlyMap<string, number> {
    const valid = [...this.held].filter(([, held]) => held.isUsable);
    const changing = [...this.holdings.regrouping].filter(([, held]) => held.leftMs > 0);
    return new Map([...changing, ...valid].map(([volume, { term }]) => [volume, term]));
  }

  /**
   * Returns the volumes that this node released and no node has acquired since, each with the snapshot that has all its
   * data.
   */
  returned(): ReadonlyMap<string, SnapshotNumber> {
    const returned = new Map<string, SnapshotNumber>();
    for (const volume of this.deps.leases.list().flatMap(({ metadata }) => volumeOfLease(metadata.name) ?? [])) {
      const lease = this.recordOf(volume);
      const final = lastHolderOf(lease) === this.node && handedOverAt(lease);
      if (final) returned.set(volume, final);
    }
    return returned;
  }

  /**
   * Resolves when this node may write to the volume and has its data. Throws {@link VolumeError} when that takes
   * longer.
   */
  async acquire(volume: string): Promise<void> {
    await this.obtain(volume);
    // A pod must not write to several volumes before they have one record, or one could fail over without the others.
    const { clock, wantedGroup } = this.deps;
    for (const untilMs = clock.monotonicMs() + WAIT_MS; clock.monotonicMs() < untilMs; await clock.sleep(JOIN_MS)) {
      const wanted = (await wantedGroup?.(volume)) ?? [];
      const isHeld = (one: string) =>
        this.holding().has(one) || (this.used.has(one) && this.recordOf(one)?.spec?.holderIdentity === this.node);
      const held = this.held.get(volume);
      const names = wanted.filter(isHeld);
      if (wanted.length < 2) return;
      // Nobody can take a volume that is usable without renewals.
      if (held?.isUsable && (!held.isRenewed || names.every((one) => held.group.volumes.includes(one)))) return;
      if (names.every((one) => this.isRenewed(one))) await this.merge(names);
    }
    throw new VolumeBusyError(`volume ${volume} has yet to be grouped with the other volumes of its pod`);
  }

  private async obtain(volume: string): Promise<void> {
    const { clock } = this.deps;
    const untilMs = clock.monotonicMs() + WAIT_MS;
    const approach = async (group: Group) => {
      const next = await this.taker.approach(volume, group);
      // A volume that no pod has got could be released as soon as the lock is free.
      return next.type !== 'wait' && (await this.grant(volume)) ? undefined : next;
    };
    for (;;) {
      const step = await this.holdings.withGroup(volume, approach, () => this.grant(volume));
      if (!step) return;
      if (step.type !== 'wait') continue;
      const left = untilMs - clock.monotonicMs();
      if (left <= 0) throw new VolumeBusyError(`Multi-Attach error for volume "${volume}" ${step.why}`);
      await this.event(Math.min(left, (step.forMs ?? LOOK_MS) + 10));
    }
  }

  /**
   * Takes back a volume that this node never handed over, whether a pod wants it or not: its newest writes still have
   * to be copied. Undefined when there is nothing to take back.
   */
  async resume(volume: string): Promise<GroupStep | undefined> {
    if (this.held.has(volume)) return undefined;
    return this.holdings.withGroup(volume, async (group) => {
      const isDue = !this.held.has(volume) && lastHolderOf(group.lease) === this.node && isOpen(group.lease);
      return isDue ? this.taker.approach(volume, group) : undefined;
    });
  }

  private async grant(volume: string): Promise<boolean> {
    if (!(await this.held.get(volume)?.isReadyForPod(volume))) return false;
    this.used.set(volume, ++this.granted);
    return true;
  }

  /** Takes and makes a volume that no pod has asked for, if it is free. With `lease`, only from that version. */
  tryAcquire(volume: string, lease?: Lease): Promise<void> {
    return this.holdings.withGroup(volume, async (group) => {
      if (!lease || lease.metadata.resourceVersion === group.lease?.metadata.resourceVersion)
        await this.taker.approach(volume, group);
    });
  }

  /** See {@link Holdings.merge}. */
  async merge(volumes: readonly string[]): Promise<void> {
    const unmade = await this.holdings.merge(volumes);
    if (unmade !== undefined) await this.tryAcquire(unmade);
  }

  /** Splits a group, unless a pod has got one of its volumes since {@link grants} had that value. */
  split(parts: readonly (readonly string[])[], grants: number): Promise<void> {
    return this.holdings.split(parts, () => parts.flat().every((one) => (this.used.get(one) ?? 0) <= grants));
  }

  /** What this agent has written, or else what the cache has. */
  groupOf(volume: string): Group {
    return this.held.get(volume)?.group ?? groupAt(volume, this.holdings.cached);
  }

  /** Whether this node holds the volume without having its data. */
  lacks(volume: string): boolean {
    return this.held.get(volume)?.missing.has(volume) === true;
  }

  /** Rises whenever a pod gets a volume. */
  get grants(): number {
    return this.granted;
  }

  /** From the next renewal on, no machine with an older copy takes over the volume automatically. */
  setMinSnapshot(volume: string, least: SnapshotNumber): void {
    this.held.get(volume)?.minSnapshots.set(volume, least);
  }

  /** Resolves when no older snapshot can take over any more in this term. */
  async commitMinSnapshot(volume: string, least: SnapshotNumber): Promise<void> {
    const held = this.held.get(volume);
    if (!held) throw new VolumeError(`the write lease of volume ${volume} was lost`);
    await held.commitMinSnapshot(least);
  }

  /** Resolves when the Lease says what {@link setMinSnapshot} was last told. */
  async commitLeast(volume: string): Promise<void> {
    const held = this.held.get(volume);
    if (!held) throw new VolumeError(`the write lease of volume ${volume} was lost`);
    await held.commitLeast();
  }

  /** From the next renewal on, the record of exactly this group has the mark. */
  setMark(group: readonly string[], mark: string | undefined): void {
    const held = this.held.get(group[0] ?? '');
    if (held?.group.volumes.join() === group.join()) held.mark = mark;
  }

  /** See {@link HeldLease.clearMark}. */
  async clearMark(group: readonly string[]): Promise<void> {
    const held = this.held.get(group[0] ?? '');
    if (held?.group.volumes.join() !== group.join())
      throw new VolumeBusyError(`the write lease of volume ${group.join()} is changing`);
    await held.clearMark();
  }

  /** Freezes the volume's writers for as long as this agent lives. */
  async freeze(volume: string): Promise<void> {
    await this.holdings.freeze(volume);
  }

  /** Changes annotations of the Lease with its next renewal. The first volume speaks for its group. */
  note(volume: string, notes: LeaseNotes): void {
    const held = this.held.get(volume);
    if (held?.group.name === volume) held.notes = { ...held.notes, ...notes };
  }

  /** The cached record of the volume's group, as it applies to the volume. Only for reading. */
  leaseOf(volume: string): Lease | undefined {
    return leaseIn(groupAt(volume, this.holdings.cached), volume);
  }

  /** The cached record as it is stored. */
  recordOf(volume: string): Lease | undefined {
    return this.holdings.cached(recordNameOf(volume, this.holdings.cached));
  }

  readGroup(volume: string): Promise<Group> {
    return this.writer.readGroup(volume);
  }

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
  raiseTerm(volume: string, term: number): void {
    const held = this.held.get(volume);
    if (held) held.raiseTerm(term);
    // Only volumes that were used since this agent started are reacquired. Others are stale.
    else if (this.used.has(volume))
      this.inBackground(
        volume,
        'failed to reacquire a volume lease for a later term',
        this.taker.takeBack(volume, term),
      );
  }

  /**
   * Whether the Lease names this node, which then has the newest data of the volume unless its disk was rolled back.
   */
  isMine(volume: string): boolean {
    return lastHolderOf(this.recordOf(volume)) === this.node || this.held.get(volume)?.isValid === true;
  }

  /** Does the work unless one {@link isMine}, and says whether it did. None is taken meanwhile. */
  unlessMine(volumes: readonly string[], work: () => Promise<void>): Promise<boolean> {
    return this.holdings.locked(
      volumes,
      async () => !volumes.some((one) => this.isMine(one)) && work().then(() => true),
    );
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
   * @param volumes all that were found unused. A group with further members is kept.
   */
  release(
    volume: string,
    final: SnapshotNumber | undefined,
    grants = this.granted,
    volumes: readonly string[] = [volume],
  ): Promise<void> {
    return this.holdings.locked(volumes, async () => {
      const held = this.held.get(volume);
      const isUnused = (one: string) => volumes.includes(one) && (this.used.get(one) ?? 0) <= grants;
      if (held?.group.volumes.every(isUnused)) await held.release(final);
      // After a reboot `resume` is about to reacquire the Lease, and the caller must release it then.
      if (!held && !final && this.recordOf(volume)?.spec?.holderIdentity === this.node)
        throw new VolumeBusyError(`an earlier boot of node ${this.node} still holds the Lease of volume ${volume}`);
    });
  }

  /** Stops the writers and lets a current copy take over, although it lacks the last writes. Says whether it did. */
  async abandon(volume: string, stopWriters = this.deps.stopWriters): Promise<boolean> {
    // It takes no lock, because whoever has the lock may be waiting for the disk.
    const held = this.held.get(volume);
    const { name, lease, volumes } = this.groupOf(volume);
    const final = lease?.spec?.holderIdentity === this.node && abandonedAt(lease);
    if (!lease || !final || (held?.least?.term ?? 0) > termOf(lease)) return false;
    if (held) return held.abandon(stopWriters).then(() => !this.held.has(volume));
    // The Lease of an earlier boot may as well be that of a clone.
    this.taker.challenge(name, lease);
    if (this.surveyor.idleMs(name, lease) < VOLUME_TAKEOVER_MS) return false;
    for (const one of volumes) await stopWriters(one);
    return (await this.writer.release(name, releasedLease(lease, final, 'true'))) !== undefined;
  }

  /** Stops the writers of a group that this agent holds, and lets any copy take over. */
  async giveUp(volume: string): Promise<void> {
    await this.held.get(volume)?.abandon(this.deps.stopWriters, true);
  }

  private inBackground(volume: string, failure: string, work: Promise<unknown>): void {
    work.catch((error: unknown) => {
      this.deps.log.warn(failure, { volume, error: errorText(error) });
    });
  }

  private wake(): void {
    this.changed.resolve();
    this.changed = Promise.withResolvers<void>();
  }

  private event(ms: number): Promise<void> {
    const { promise } = this.changed;
    const cancel = this.deps.clock.timer(ms, () => this.wake());
    return promise.finally(cancel);
  }
}
