/**
 * Manages the record of one group while this agent holds it: notes snapshots in it, and renews it by a proof
 * (`liveness.ts`) or, if something has changed, by a write. The members are fixed. `tenure-tracker.ts` decides what is
 * permitted, and `lease-fence.ts` acts on the writers.
 */
import { reportImpossible } from '../../base/impossible.js';
import { errorText } from '../../base/log.js';
import { isPreviousLayout } from '../../api/previous-release.js';
import { acceptedCopiesOf, STOPPED_AT, type LeaseNotes } from '../../api/storage/lease-notes.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { isRefusal } from '../../client/http-connection.js';
import { VolumeError } from '../volume-error.js';
import { allEnded, lineageFrom, lineagesFrom, unsettled, type GroupWriter } from './group-writer.js';
import type { Group } from './group.js';
import { isSameGroup, leaseIn, lineagesIn } from './groups.js';
import { LeaseFence, type LeaseFenceDeps } from './lease-fence.js';
import {
  abandonedAt,
  changeOf,
  isChallenged,
  isMissing,
  isRolledBack,
  isUnfenced as hasUnfencedMark,
  leastOf,
  lineageOf,
  needsChallenge,
  releasedLease,
  VOLUME_FENCE_MS,
  termOf,
  type Lineages,
  type Local,
} from './lease-plan.js';
import type { LeaseWriter } from './lease-writer.js';
import { continued, laterOf, withHead, type Lineage } from './lineage.js';
import type { Liveness } from './liveness.js';
import { indirectIn, unmirrored } from './mirrors.js';
import { compareNumbers, newestOf, type SnapshotNumber } from './snapshot-number.js';
import { TenureTracker } from './tenure-tracker.js';

export type OnDisk = Pick<
  Local,
  | 'hasVolume'
  | 'snapshots'
  | 'lineage'
  | 'logs'
  | 'isReadOnly'
  | 'isCsi'
  | 'isDevice'
  | 'isReclaimed'
  | 'otherCopies'
  | 'mayLoseWrites'
>;

export interface HeldLeaseDeps extends LeaseFenceDeps {
  /** What this machine has of a volume. */
  readonly local: (volume: string) => Promise<OnDisk>;
  readonly saveLineage: (volume: string, lineage: Lineage) => Promise<void>;
  /** Whether every majority of the registered peers includes this machine. */
  readonly isInEveryMajority: () => boolean;
  /** Whether the Lease may be kept by proofs. Never, unless given. */
  readonly mayBeQuiet?: (volume: string) => boolean;
  readonly liveness?: Pick<Liveness, 'prove'>;
  readonly onReleased: (volume: string) => Promise<void>;
}

interface Deps extends HeldLeaseDeps {
  readonly writer: LeaseWriter;
  readonly groups: GroupWriter;
  readonly termId: () => string;
  readonly onEnd: () => void;
  /** This agent has begun the term, and has not adopted it. */
  readonly isTaken: boolean;
  /** Whether this machine is no longer a registered peer. */
  readonly isSelfRemoved: () => boolean;
}

/** The progress of copies waits this long for the next snapshot's write, which usually comes after 5 s. */
const PROGRESS_MS = 7_000;

export class HeldLease {
  /** The first renewal thaws the writers that an earlier agent has frozen. */
  notes: LeaseNotes = { [STOPPED_AT]: '' };
  /** What the next write says about the copy that is in sync. */
  mark: string | undefined;
  /**
   * Invariant: unless this is true, the stored Lease has no mark, and no write with one can still arrive. An earlier
   * agent may have sent one, except for a Lease that is unfenced.
   */
  private mayBeMarked: boolean;
  /** The members of which this machine had no data when it looked. */
  readonly missing = new Set<string>();
  /** By member, the least snapshot to write with the next renewal. The highest counts. */
  readonly minSnapshots = new Map<string, SnapshotNumber>();
  /** {@link least} is never written lower than this. */
  private floor: SnapshotNumber | undefined;
  private readonly tenure: TenureTracker;
  private readonly fence: LeaseFence;
  /** Unless empty, it ends in the term of the next write. No snapshot can be recorded otherwise. */
  private lineage: Lineage;
  /** The lineages of the other members. They need no heads in the last term. */
  private members: Lineages;
  private wantedTerm = 0;
  /** The term whose lineage is on the disk. */
  private savedTerm: number | undefined;
  /** Whether the volume is a driver's. Known once the tenure is checked. */
  private isCsi = false;
  private checking: Promise<void> | undefined;
  private renewing: Promise<unknown> | undefined;
  private lastFailure = 'no answer';
  private readonly writes = new KeyedMutex();

  /** @param isUnfenced the Lease is marked unfenced, and no write that removes the mark has been sent. */
  constructor(
    private readonly deps: Deps,
    public group: Group,
    isUnfenced: boolean,
  ) {
    this.tenure = new TenureTracker(deps.clock, isUnfenced, (what) => void this.endAfterBug(what));
    this.fence = new LeaseFence(deps, this.tenure, { name: group.name, volumes: group.volumes });
    this.mayBeMarked = !deps.isTaken && !isUnfenced;
    this.lineage = lineageOf(group.lease);
    this.members = lineagesIn(group);
  }

  private get lease(): Lease {
    return this.group.lease ?? { metadata: {} };
  }

  get least(): SnapshotNumber | undefined {
    return newestOf([...this.minSnapshots.values()]) ?? leastOf(this.lease);
  }

  get term(): number {
    return termOf(this.lease);
  }

  /** How long writers may continue. */
  get leftMs(): number {
    return this.tenure.leftMs;
  }

  get isRenewed(): boolean {
    return this.tenure.isRenewed;
  }

  get isValid(): boolean {
    return this.tenure.isValid;
  }

  /** Valid, and the data here is what the Lease speaks of. */
  get isUsable(): boolean {
    return this.tenure.isValid && this.tenure.isChecked;
  }

  /** No member is written before all are made from their snapshots. */
  async isReadyForPod(volume: string): Promise<boolean> {
    if (this.isValid) await this.prepare();
    if (!this.tenure.admitsPods) return false;
    for (const [one, disk] of await this.disks())
      if (!disk.hasVolume && (one === volume || !(isMissing(disk) || disk.isReclaimed))) return false;
    this.missing.delete(volume);
    return this.tenure.admitsPods;
  }

  /** This agent has just begun the term. */
  taken(askedMs: number): Promise<void> {
    return this.inTurn(() => this.renewed(askedMs));
  }

  /** Renews now. Throws when the API does not answer. */
  async confirm(): Promise<void> {
    await this.prepare();
    await this.inTurn(() => this.renew());
  }

  /** Must be called twice a second. */
  check(): void {
    const { log } = this.deps;
    const { fence, group, tenure } = this;
    if (tenure.isFreezeDue) {
      tenure.apply('expired');
      void fence.freeze(`its Lease could not be renewed for ${VOLUME_FENCE_MS / 1000} s (${this.lastFailure})`);
    }
    if (!this.checking) {
      this.prepare().catch((error: unknown) =>
        log.debug('failed to check a volume', { volume: group.name, error: errorText(error) }),
      );
    }
    // This is not left to the next renewal, which may be waiting for a response that never comes.
    if (tenure.isUnfenced) void this.fenceIfReplaceable();
    if (tenure.isRenewalDue && !this.renewing)
      this.renewing = this.tryToRenew(true).finally(() => (this.renewing = undefined));
  }

  /** Gives an unfenced volume a deadline if this machine is no longer in every majority, as when it was removed. */
  async fenceIfReplaceable(): Promise<void> {
    if (this.tenure.hasEnded || this.deps.isInEveryMajority()) return;
    await this.armGuard().catch((error: unknown) => this.fence.reportDeadline(error));
  }

  raiseTerm(term: number): void {
    this.wantedTerm = Math.max(this.wantedTerm, term + 1);
  }

  async record({ term, count }: SnapshotNumber): Promise<boolean> {
    await this.prepare();
    if (this.lineage.at(-1)?.term !== term) return false;
    this.lineage = withHead(this.lineage, count);
    const isRecorded = () => lineageOf(this.lease).some((one) => one.term === term && one.count >= count);
    // The first write fails if another client has annotated the Lease.
    for (let tries = 0; tries < 2 && !isRecorded(); tries++) if (!(await this.tryToRenew())) return false;
    return isRecorded() && !this.tenure.hasEnded;
  }

  /** Resolves when no older snapshot can take over any more. */
  async commitMinSnapshot(number: SnapshotNumber): Promise<void> {
    this.floor = newestOf([number, this.floor ?? number]);
    // The first write fails if another client has annotated the Lease.
    for (let tries = 0; tries < 2; tries++) {
      await this.inTurn(() => this.renew());
      const least = leastOf(this.lease);
      if (least && compareNumbers(least, number) >= 0) return;
    }
    throw new Error('its Lease was changed meanwhile');
  }

  /** Resolves when the stored Lease has {@link least}. An unfenced one gets it before any copy can take over. */
  async commitLeast(): Promise<void> {
    if (this.tenure.isUnfenced) return;
    // The first write fails if another client has annotated the Lease.
    for (let tries = 0; tries < 3; tries++) {
      await this.inTurn(() => this.renew());
      const [stored, wanted] = [leastOf(this.lease), this.least];
      if (stored && wanted && compareNumbers(stored, wanted) >= 0) return;
    }
    throw new VolumeError(`the write lease of volume ${this.group.name} was changed meanwhile`);
  }

  /** Resolves when no copy counts as in sync, and none will until {@link mark} is set again. */
  async clearMark(): Promise<void> {
    this.mark = undefined;
    // The first write fails if another client has annotated the Lease.
    for (let tries = 0; tries < 3 && this.mayBeMarked; tries++) await this.inTurn(() => this.renew());
    if (this.mayBeMarked) throw new VolumeError(`the write lease of volume ${this.group.name} was changed meanwhile`);
  }

  /** @param isAbandoned the writers were killed, and no snapshot has their last writes. */
  release(final: SnapshotNumber | undefined, isAbandoned = false): Promise<void> {
    const { log, onReleased, writer } = this.deps;
    const { tenure } = this;
    return this.inTurn(async () => {
      // A copy has a later term, so the Lease must be renewed with a higher one before it is released.
      if (!tenure.allows('release') || (final && final.term < this.wantedTerm)) return;
      // If a renewal has completed since the writers were killed, a pod may have got the volume.
      if (isAbandoned && tenure.state !== 'abandoning' && tenure.state !== 'releasing') return;
      const incomplete = isAbandoned && final ? 'true' : undefined;
      const isFirstTry = tenure.state !== 'releasing';
      tenure.apply('release');
      try {
        await this.forEach((volume) => writer.receipts.asking(volume, undefined, false), 1);
        if (!(await writer.release(this.group.name, releasedLease(this.lease, final, incomplete)))) return;
      } catch (error) {
        if (isRefusal(error) && isFirstTry) tenure.apply('release-refused');
        throw error;
      }
      this.close();
      const unguarded = this.forEach(onReleased);
      if (!isAbandoned) return unguarded;
      // The guard makes a fenced volume read-only first, and a pool that hangs must not keep the pods here.
      unguarded.catch((error: unknown) =>
        log.warn('failed to release the guard of a volume', { volume: this.group.name, error: errorText(error) }),
      );
    });
  }

  /**
   * No pod gets a volume between the end of its writers and its release.
   * @param isGivenUp any copy may take it afterwards.
   */
  async abandon(stopWriters: (volume: string) => Promise<void>, isGivenUp = false): Promise<void> {
    const { tenure } = this;
    if (tenure.allows('abandon')) tenure.apply('abandon');
    // After a release without an answer, a failed pool may let no renewal complete. So the release is sent again.
    else if (tenure.state !== 'releasing') return;
    try {
      await this.forEach(stopWriters);
      const final = isGivenUp ? undefined : abandonedAt(this.lease);
      if (final || isGivenUp) await this.release(final, true);
    } finally {
      if (tenure.state === 'abandoning') tenure.apply('kept');
    }
  }

  /** Renews no more, and leaves the writers their deadline. They are killed if `current` is not this agent's. */
  end(current?: Group): Promise<void> {
    return this.inTurn(async () => {
      if (this.tenure.hasEnded) return;
      if (current && (await this.deps.writer.authorOf(current.name, current.lease)) !== 'self')
        return this.lose(current.lease);
      await this.armGuard();
      this.close();
    });
  }

  /** Like {@link end}, but unfenced writers get no deadline. The caller's writes must keep the mark. */
  endUnfenced(): Promise<void> {
    return this.inTurn(() => Promise.resolve(this.close()));
  }

  /** Whoever has the volume may create its Lease again at once. Members that keep a record are adopted again. */
  deleted(volume: string): void {
    this.close();
    const isRecord = volume === this.group.name && !isPreviousLayout(this.lease);
    if (this.tenure.isUnfenced) void this.fence.kill('its Lease was deleted', isRecord ? undefined : [volume]);
  }

  /** The Lease is then adopted again, as after a restart, and no pod gets the volume before a renewal. */
  private async endAfterBug(what: string): Promise<void> {
    reportImpossible(this.deps.log, what, { volume: this.group.name });
    await this.fence.stopAll('the agent found an error in its own state');
    this.close();
  }

  private close(): void {
    this.tenure.apply('end');
    this.deps.onEnd();
  }

  private inTurn(work: () => Promise<void>): Promise<void> {
    return this.writes.take('', work);
  }

  private forEach(work: (volume: string) => Promise<void>, from = 0): Promise<void> {
    return allEnded(this.group.volumes.slice(from).map((volume) => work(volume)));
  }

  private async disks(): Promise<Map<string, OnDisk>> {
    return new Map(
      await Promise.all(this.group.volumes.map(async (one) => [one, await this.deps.local(one)] as const)),
    );
  }

  /** Compares the disk with the Lease once, and settles the group. */
  prepare(): Promise<void> {
    if (this.tenure.isChecked && unsettled(this.group).length === 0) return Promise.resolve();
    return (this.checking ??= this.checkAndSettle().finally(() => (this.checking = undefined)));
  }

  private async checkAndSettle(): Promise<void> {
    const disks = await this.disks();
    const isOld = ([volume, disk]: [string, OnDisk]) =>
      !disk.isReclaimed && isRolledBack(leaseIn(this.group, volume) ?? this.lease, disk);
    // The lineage of a term that this agent has begun came from these disks.
    if (!this.tenure.isChecked && !this.deps.isTaken && [...disks].some(isOld))
      return this.inTurn(() => this.drop('its data is older than what this machine had before'));
    if (unsettled(this.group).length > 0) await this.inTurn(() => this.settle(disks));
    if (!this.tenure.isChecked) {
      const isCsi = disks.get(this.group.name)?.isCsi === true;
      const newest = newestOf([...disks.values()].flatMap(({ snapshots }) => snapshots));
      // If the Lease was restored from a backup, the replicator requests a later term, which comes with a lineage.
      if (this.lineage.length === 0 && !isCsi && (newest?.term ?? 0) <= this.term)
        this.beginLineages(disks, (disk, id) =>
          continued(disk?.lineage ?? [], newestOf(disk?.snapshots ?? []), this.term, id),
        );
      for (const [volume, disk] of disks) if (isMissing(disk)) this.missing.add(volume);
      this.isCsi = isCsi;
      this.tenure.apply('checked');
    }
    if (this.isRenewed) this.saveLineages();
  }

  private beginLineages(
    disks: ReadonlyMap<string, OnDisk>,
    from: (disk: OnDisk | undefined, id: string) => Lineage,
  ): void {
    const id = this.deps.termId();
    this.lineage = from(disks.get(this.group.name), id);
    this.members = lineagesFrom(this.group.volumes.slice(1), (one) => from(disks.get(one), id));
  }

  private async settle(disks: ReadonlyMap<string, OnDisk>): Promise<void> {
    const { groups, isTaken, onRenewed } = this.deps;
    // A node that read the record before a group joined could still take it without that group. A write ends that.
    while (!this.tenure.hasEnded && !isTaken && this.tenure.writeAgeMs === undefined) await this.renew();
    if (this.tenure.hasEnded) return;
    const settled = await groups.settle(this.group, disks);
    for (const volume of indirectIn(this.group)) if (this.isValid) await onRenewed(volume, this.leftMs);
    this.group = settled;
    if (isPreviousLayout(this.lease) && this.lineage.at(-1)?.term === this.term) this.members = lineagesIn(settled);
  }

  /** False when the API did not answer. */
  private async tryToRenew(mayProve = false): Promise<boolean> {
    try {
      await this.inTurn(async () => {
        if (!(mayProve && (await this.prove()))) await this.renew();
      });
      return true;
    } catch (error) {
      this.lastFailure = errorText((error instanceof Error && error.cause) || error);
      this.deps.log.debug('failed to renew a volume lease', { volume: this.group.name, error: errorText(error) });
      return false;
    }
  }

  /** What the next write would say. */
  private terms() {
    const { isInEveryMajority, mayBeQuiet } = this.deps;
    const { isCsi, tenure } = this;
    // A driver's volume is detached from a node whose Lease has run out, so its writers always stop.
    const isUnfenced = isInEveryMajority() && (tenure.isChecked ? !isCsi : tenure.isUnfenced);
    return {
      term: Math.max(this.term, this.wantedTerm),
      lineage: this.lineage,
      least: newestOf([this.least, this.floor].filter((one) => one !== undefined)),
      notes: this.notes,
      isUnfenced,
      // One of two peers must be able to go on alone without a majority.
      mark: isUnfenced ? undefined : this.mark,
      isQuiet: tenure.isChecked && !isCsi && !tenure.isAnswering && mayBeQuiet?.(this.group.name) === true,
      members: this.members,
    };
  }

  /** Renews without a write, if the Lease is quiet and there is nothing to change in it. Returns whether it did. */
  private async prove(): Promise<boolean> {
    const { lease, tenure } = this;
    const { writeAgeMs } = tenure;
    if (tenure.hasEnded || writeAgeMs === undefined || !needsChallenge(lease)) return false;
    // Only a write withdraws a failover that a user has asked for while this node was away.
    if (acceptedCopiesOf(lease).length > 0) return false;
    if (isPreviousLayout(lease) && !this.deps.writer.keepsPreviousLayout([lease])) return false;
    const terms = this.terms();
    const change = changeOf(lease, terms);
    const canWait = change === 'progress' && writeAgeMs < PROGRESS_MS;
    if (!terms.isQuiet || terms.isUnfenced !== tenure.isUnfenced || !(change === 'none' || canWait)) return false;
    const askedMs = await this.deps.liveness?.prove(this.group.name, lease, tenure.proofFromMs);
    if (askedMs === undefined || this.tenure.hasEnded || !tenure.proved(askedMs)) return false;
    await this.renewed(askedMs);
    return true;
  }

  private async renew(mayRepeat = true): Promise<void> {
    const { clock, writer, isInEveryMajority } = this.deps;
    const volume = this.group.name;
    if (this.tenure.hasEnded) return;
    const term = Math.max(this.term, this.wantedTerm);
    if (term > (this.lineage.at(-1)?.term ?? this.term))
      this.beginLineages(await this.disks(), (disk, id) => lineageFrom(disk, term, id));
    const { isUnfenced } = this.terms();
    if (!isUnfenced) await this.armGuard();
    const askedMs = clock.monotonicMs();
    this.tenure.writeSent();
    const mark = isUnfenced ? undefined : this.mark;
    this.mayBeMarked ||= mark !== undefined;
    const written = await writer.hold(volume, this.lease, { ...this.terms(), term, isUnfenced, mark });
    if (this.tenure.hasEnded) return;
    if (written) {
      this.group = { ...this.group, lease: written };
      this.mayBeMarked = mark !== undefined;
      this.tenure.written(isUnfenced && isInEveryMajority());
      return this.renewed(askedMs);
    }
    const group = await writer.readGroup(volume);
    const { name, lease } = group;
    if (!lease || (await writer.authorOf(name, lease)) !== 'self') return this.lose(lease);
    // A write that changed the group has taken effect late. The new group is adopted instead.
    if (!isSameGroup(this.group, group)) {
      if (!(await writer.isStillUnfenced(name, lease))) await this.armGuard();
      return this.close();
    }
    this.group = group;
    // The Lease may have been adopted from a cache that lacked this boot's last write, such as the first of a merge.
    this.lineage = laterOf(this.lineage, lineageOf(lease));
    this.members = new Map(
      [...lineagesIn(group)].map(([one, stored]) => [one, laterOf(this.members.get(one) ?? [], stored)]),
    );
    if (isChallenged(lease)) this.tenure.challenged();
    // The version changes in a partition, and frozen writers should not wait for the next check.
    if ((this.tenure.state === 'frozen' || isChallenged(lease)) && mayRepeat) await this.renew(false);
  }

  private armGuard(): Promise<void> {
    return this.fence.arm(hasUnfencedMark(this.lease));
  }

  private async renewed(askedMs: number): Promise<void> {
    const indirect = indirectIn(this.group);
    const covered = this.group.volumes.filter((one) => !indirect.includes(one));
    // The guard comes first, so that any writer from now on is certain to be fenced.
    await this.fence.extend(askedMs, covered);
    this.tenure.renewed(askedMs);
    this.lastFailure = 'no answer';
    this.saveLineages();
  }

  /** A pod must be able to start on a full pool, and a renewal must not wait for a slow one. */
  private saveLineages(): void {
    const { group, term } = this;
    if (!this.tenure.isChecked || this.tenure.hasEnded || this.savedTerm === term) return;
    if (lineageOf(this.lease).length === 0 || unmirrored(group).length > 0) return;
    this.savedTerm = term;
    this.forEach(async (volume) => {
      // A machine without the data must not get the lineage, or a backup that it loads would pass for the same data.
      if (this.missing.has(volume) && isMissing(await this.deps.local(volume))) return;
      await this.deps.saveLineage(volume, lineageOf(leaseIn(group, volume)));
    }).catch((error: unknown) => {
      this.savedTerm = undefined;
      this.deps.log.debug('failed to save the lineage of a volume', { volume: group.name, error: errorText(error) });
    });
  }

  private async lose(lease: Lease | undefined): Promise<void> {
    if (this.tenure.hasEnded) return;
    const holder = lease?.spec?.holderIdentity ?? '';
    if (!lease && this.group.volumes.length > 1) return this.deleted(this.group.name);
    if (holder) this.deps.log.warn('another node took over a volume lease', { volume: this.group.name, holder });
    const taker =
      holder === this.lease.spec?.holderIdentity ? 'another running instance of this node' : `node ${holder}`;
    await this.drop(holder ? `${taker} holds its Lease` : 'its Lease was released or deleted');
  }

  private async drop(why: string): Promise<void> {
    if (this.tenure.hasEnded) return;
    await this.fence.killOn('lost', why);
    await this.forEach((volume) => this.deps.writer.receipts.disown(volume));
    this.close();
  }
}
