/**
 * Manages one Lease while this agent holds it: records snapshots in it, and renews it by a proof (`liveness.ts`) or, if
 * something has changed, by a write. The volume's writers are frozen while it is expired, and killed when it is lost.
 */
import type { Clock } from '../../../base/clock.js';
import { errorText, type Logger } from '../../../base/log.js';
import type { LeaseNotes } from '../../../api/storage/lease-notes.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import { KeyedMutex } from '../../../base/keyed-mutex.js';
import {
  changeOf,
  isChallenged,
  isRolledBack,
  isUnfenced as hasUnfencedMark,
  leastOf,
  lineageOf,
  needsChallenge,
  releasedLease,
  VOLUME_RENEW_MS,
  VOLUME_FENCE_MS,
  termOf,
  type Local,
} from './lease-plan.js';
import { isRefusal, type LeaseWriter } from './lease-writer.js';
import { continued, withHead, type Lineage } from './lineage.js';
import type { Liveness } from './liveness.js';
import { compareNumbers, newestOf, type SnapshotNumber } from './snapshot-number.js';

export type OnDisk = Pick<Local, 'hasVolume' | 'snapshots' | 'lineage' | 'isReadOnly' | 'isShared' | 'isDevice'>;

export interface HeldLeaseDeps {
  readonly clock: Clock;
  readonly log: Logger;
  /** What this machine has of a volume. */
  readonly local: (volume: string) => Promise<OnDisk>;
  readonly saveLineage: (volume: string, lineage: Lineage) => Promise<void>;
  /** Whether every majority of the registered peers includes this machine. */
  readonly isInEveryMajority: () => boolean;
  /** Whether the Lease may be kept by proofs. Never, unless given. */
  readonly mayBeQuiet?: (volume: string) => boolean;
  readonly liveness?: Pick<Liveness, 'prove'>;
  /** Kills what writes to the volume here; resolves when it is dead. */
  readonly stopWriters: (volume: string) => Promise<void>;
  /** Freezes what writes to the volume here, until `onRenewed`. */
  readonly pauseWriters: (volume: string) => Promise<void>;
  readonly onPaused: (volume: string, why: string) => void;
  /** The writers were stopped, for this reason. */
  readonly onFenced: (volume: string, why: string) => void;
  /** The right to write lasts this long from now, which may be `Infinity`. */
  readonly onRenewed: (volume: string, forMs: number) => Promise<void>;
  /** Writers that have no deadline get this one. An existing deadline stays. */
  readonly ensureDeadline: (volume: string, forMs: number) => Promise<void>;
  readonly onReleased: (volume: string) => Promise<void>;
}

interface Deps extends HeldLeaseDeps {
  readonly writer: LeaseWriter;
  readonly termId: () => string;
  readonly onEnd: () => void;
  /** Whether this machine is no longer a registered peer. */
  readonly isSelfRemoved: () => boolean;
}

/**
 * After a challenge the Lease is renewed by writes for this long, so that the other node need not ask again and again.
 */
const ANSWERING_MS = 30_000;
/** The progress of copies waits this long for the next snapshot's write, which usually comes after 5 s. */
const PROGRESS_MS = 7_000;

export class HeldLease {
  /** What `WriteLeases.grants` was when a pod last got the volume. */
  grant = 0;
  /** The value to write with the next renewal. */
  least: SnapshotNumber | undefined;
  notes: LeaseNotes = {};
  /** {@link least} is never written lower than this. */
  private floor: SnapshotNumber | undefined;
  private lineage: Lineage;
  private wantedTerm = 0;
  /** The term whose lineage is on the disk. */
  private savedTerm: number | undefined;
  /**
   * When the latest successful renewal was requested; undefined after a restart. Until there is one, the guard knows
   * how long writers may continue.
   */
  private renewedMs: number | undefined;
  /** When the latest write was answered with success; undefined while one may still take effect. */
  private writtenMs: number | undefined;
  private challengedMs = -Infinity;
  /** The agent stops, and no renewal thaws the writers any more. */
  private isFrozenForGood = false;
  /** Undefined until the disk was compared with the Lease. Renewals do not wait for that. */
  private found: { readonly isShared: boolean } | undefined;
  private checking: Promise<void> | undefined;
  private isRenewing = false;
  private isStopping = false;
  private isPaused = false;
  private isReported = false;
  /** The Lease may have been released; that is unknown until the next renewal. */
  private isReleasing = false;
  private isAbandoning = false;
  private isOver = false;
  private lastFailure = 'no answer';
  private readonly writes = new KeyedMutex();

  /** @param isUnfenced the Lease is marked unfenced, and no write that removes the mark has been sent. */
  constructor(
    private readonly deps: Deps,
    private readonly volume: string,
    private lease: Lease,
    private isUnfenced: boolean,
  ) {
    this.least = leastOf(lease);
    this.lineage = lineageOf(lease);
  }

  get term(): number {
    return termOf(this.lease);
  }

  /** How long writers may continue. */
  get leftMs(): number {
    return this.isUnfenced
      ? Infinity
      : VOLUME_FENCE_MS - (this.deps.clock.monotonicMs() - (this.renewedMs ?? -Infinity));
  }

  get isRenewed(): boolean {
    return !this.isReleasing && this.deps.clock.monotonicMs() - (this.renewedMs ?? -Infinity) < VOLUME_FENCE_MS;
  }

  get isValid(): boolean {
    return !this.isOver && !this.isStopping && this.leftMs > 0;
  }

  /** Valid, and the data here is what the Lease speaks of. */
  get isUsable(): boolean {
    return this.isValid && this.found !== undefined;
  }

  async isReadyForPod(): Promise<boolean> {
    if (this.isValid) await this.checkDisk();
    const mayWrite = () => this.isUsable && !this.isReleasing && !this.isAbandoning;
    return mayWrite() && (await this.deps.local(this.volume)).hasVolume && mayWrite();
  }

  /** This agent has just begun the term. */
  async taken(askedMs: number, isShared: boolean): Promise<void> {
    this.found = { isShared };
    await this.inTurn(() => this.renewed(askedMs));
  }

  /** Renews now. Throws when the API does not answer. */
  async confirm(): Promise<void> {
    await this.checkDisk();
    await this.inTurn(() => this.renew());
  }

  /** Must be called twice a second. */
  check(): void {
    const { clock, log } = this.deps;
    const { volume, renewedMs } = this;
    if (renewedMs !== undefined && this.leftMs <= 0 && !this.isStopping && !this.isPaused)
      void this.pause(`its Lease could not be renewed for ${VOLUME_FENCE_MS / 1000} s (${this.lastFailure})`);
    if (!this.found && !this.checking) {
      this.checkDisk().catch((error: unknown) =>
        log.debug('failed to read a volume', { volume, error: errorText(error) }),
      );
    }
    // This is not left to the next renewal, which may be waiting for a response that never comes.
    if (this.isUnfenced) void this.fenceIfReplaceable();
    if (this.isRenewing || (renewedMs !== undefined && clock.monotonicMs() - renewedMs < VOLUME_RENEW_MS)) return;
    this.isRenewing = true;
    void this.tryToRenew(true).finally(() => (this.isRenewing = false));
  }

  /** Freezes the writers for as long as this agent lives. */
  async freeze(): Promise<void> {
    this.isFrozenForGood = true;
    await this.deps.onRenewed(this.volume, 0);
    await this.deps.pauseWriters(this.volume);
  }

  /** Gives an unfenced volume a deadline if this machine is no longer in every majority, as when it was removed. */
  async fenceIfReplaceable(): Promise<void> {
    if (this.isOver || this.deps.isInEveryMajority()) return;
    await this.armGuard().catch((error: unknown) => {
      this.deps.log.error('failed to set the deadline of a volume', { volume: this.volume, error: errorText(error) });
    });
  }

  surpass(term: number): void {
    this.wantedTerm = Math.max(this.wantedTerm, term + 1);
  }

  async record({ term, count }: SnapshotNumber): Promise<boolean> {
    if (this.lineage.at(-1)?.term !== term) return false;
    this.lineage = withHead(this.lineage, count);
    const isRecorded = () => lineageOf(this.lease).some((one) => one.term === term && one.count >= count);
    // The first write fails if another client has annotated the Lease.
    for (let tries = 0; tries < 2 && !isRecorded(); tries++) if (!(await this.tryToRenew())) return false;
    return isRecorded() && !this.isOver;
  }

  /** Resolves when no older snapshot can take over any more. */
  async insist(number: SnapshotNumber): Promise<void> {
    this.floor = number;
    // The first write fails if another client has annotated the Lease.
    for (let tries = 0; tries < 2; tries++) {
      await this.inTurn(() => this.renew());
      const least = leastOf(this.lease);
      if (least && compareNumbers(least, number) >= 0) return;
    }
    throw new Error('its Lease was changed meanwhile');
  }

  release(final: SnapshotNumber | undefined, isComplete: boolean): Promise<void> {
    return this.inTurn(async () => {
      // A machine has other data under a number that is as high.
      if (this.isOver || (final && final.term < this.wantedTerm)) return;
      const wasReleasing = this.isReleasing;
      this.isReleasing = true;
      this.writtenMs = undefined;
      try {
        if (!(await this.deps.writer.release(this.volume, releasedLease(this.lease, final, isComplete)))) return;
      } catch (error) {
        if (isRefusal(error)) this.isReleasing = wasReleasing;
        throw error;
      }
      this.close();
      const unguarded = this.deps.onReleased(this.volume);
      if (!this.isAbandoning) return unguarded;
      // The guard makes a fenced volume read-only first, and a pool that hangs must not keep the pods here.
      unguarded.catch((error: unknown) =>
        this.deps.log.warn('failed to release the guard of a volume', { volume: this.volume, error: errorText(error) }),
      );
    });
  }

  /** No pod gets the volume between the end of its writers and its release. */
  async abandon(stopWriters: () => Promise<void>): Promise<void> {
    this.isAbandoning = true;
    try {
      await stopWriters();
      await this.release(leastOf(this.lease), false);
    } finally {
      this.isAbandoning = false;
    }
  }

  /** Renews no more, because a new term is about to begin from that version of the Lease. */
  end(lease: Lease | undefined): Promise<void> {
    return this.inTurn(async () => {
      if (this.isOver) return;
      if ((await this.deps.writer.authorOf(this.volume, lease)) !== 'self') return this.lose(lease);
      await this.armGuard();
      this.close();
    });
  }

  /** Whoever has the volume may create the Lease again at once. */
  deleted(): void {
    this.close();
    if (this.isUnfenced) void this.fence('its Lease was deleted');
  }

  private close(): void {
    this.isOver = true;
    this.deps.onEnd();
  }

  private inTurn(work: () => Promise<void>): Promise<void> {
    return this.writes.take('', work);
  }

  private checkDisk(): Promise<void> {
    if (this.found) return Promise.resolve();
    return (this.checking ??= this.compareWithDisk().finally(() => (this.checking = undefined)));
  }

  private async compareWithDisk(): Promise<void> {
    const local = await this.deps.local(this.volume);
    if (isRolledBack(this.lease, local)) {
      return this.inTurn(async () => {
        if (this.isOver) return;
        await this.fence('its data is older than what this machine had before');
        await this.deps.writer.receipts.disown(this.volume);
        this.close();
      });
    }
    const newest = newestOf(local.snapshots);
    // If the Lease was restored from a backup, the replicator requests a later term, which comes with a lineage.
    if (this.lineage.length === 0 && !local.isShared && (newest?.term ?? 0) <= this.term)
      this.lineage = continued(local.lineage ?? [], newest, this.term, this.deps.termId());
    // A machine without the data must not get the lineage, or a backup that it loads would pass for the same data.
    if (!newest && !local.hasVolume) this.savedTerm = this.term;
    this.found = { isShared: local.isShared === true };
  }

  /** False when the API did not answer. */
  private async tryToRenew(mayProve = false): Promise<boolean> {
    try {
      await this.inTurn(async () => void ((mayProve && (await this.prove())) || (await this.renew())));
      return true;
    } catch (error) {
      this.lastFailure = errorText((error instanceof Error && error.cause) || error);
      this.deps.log.debug('failed to renew a volume lease', { volume: this.volume, error: errorText(error) });
      return false;
    }
  }

  /** What the next write would say. */
  private terms() {
    const { clock, isInEveryMajority, mayBeQuiet } = this.deps;
    // A driver's volume is detached from a node whose Lease has run out, so its writers always stop.
    const isUnfenced = isInEveryMajority() && (this.found ? !this.found.isShared : this.isUnfenced);
    const isAnswering = clock.monotonicMs() - this.challengedMs < ANSWERING_MS;
    return {
      term: Math.max(this.term, this.wantedTerm),
      lineage: this.lineage,
      least: newestOf([this.least, this.floor].filter((one) => one !== undefined)),
      notes: this.notes,
      isUnfenced,
      isQuiet: this.found?.isShared === false && !isAnswering && mayBeQuiet?.(this.volume) === true,
    };
  }

  /** Renews without a write, if the Lease is quiet and there is nothing to change in it. Returns whether it did. */
  private async prove(): Promise<boolean> {
    const { clock, liveness } = this.deps;
    const { lease, writtenMs, renewedMs = -Infinity } = this;
    if (this.isOver || writtenMs === undefined || !needsChallenge(lease)) return false;
    const terms = this.terms();
    const change = changeOf(lease, terms);
    const canWait = change === 'progress' && clock.monotonicMs() - writtenMs < PROGRESS_MS;
    if (!terms.isQuiet || terms.isUnfenced !== this.isUnfenced || !(change === 'none' || canWait)) return false;
    const proof = await liveness?.prove(this.volume, Math.max(writtenMs, renewedMs + 1));
    // A store that was restored from a backup can reuse a version.
    const versionOf = (one: Lease | undefined) => `${one?.metadata.resourceVersion} ${one?.spec?.renewTime}`;
    if (!proof?.lease || this.isOver || versionOf(proof.lease) !== versionOf(lease) || !needsChallenge(proof.lease))
      return false;
    await this.renewed(proof.askedMs);
    return true;
  }

  private async renew(mayRepeat = true): Promise<void> {
    const { clock, writer, local, termId, isInEveryMajority } = this.deps;
    const { volume } = this;
    if (this.isOver) return;
    const term = Math.max(this.term, this.wantedTerm);
    if (term > this.term && this.lineage.at(-1)?.term !== term) {
      const { lineage = [], snapshots } = await local(volume);
      this.lineage = continued(lineage, newestOf(snapshots.filter((one) => one.term < term)), term, termId());
    }
    const { isUnfenced } = this.terms();
    if (!isUnfenced) await this.armGuard();
    const askedMs = clock.monotonicMs();
    this.writtenMs = undefined;
    const written = await writer.hold(volume, this.lease, { ...this.terms(), term, isUnfenced });
    if (this.isOver) return;
    if (written) {
      this.lease = written;
      this.writtenMs = clock.monotonicMs();
      this.isUnfenced = isUnfenced && isInEveryMajority();
      return this.renewed(askedMs);
    }
    const lease = await writer.read(volume);
    if (!lease || (await writer.authorOf(volume, lease)) !== 'self') return this.lose(lease);
    this.lease = lease;
    if (isChallenged(lease)) this.challengedMs = clock.monotonicMs();
    // The version changes in a partition, and frozen writers should not wait for the next check.
    if ((this.isPaused || isChallenged(lease)) && mayRepeat) await this.renew(false);
  }

  /** Must run before any write that removes the "unfenced" mark: from then on, other nodes may time out the Lease. */
  private async armGuard(): Promise<void> {
    const { clock, ensureDeadline, isSelfRemoved, onRenewed } = this.deps;
    if (!this.isUnfenced) {
      // An earlier agent may have removed the deadline, and a full disk may have cost its receipt.
      if (this.renewedMs === undefined && hasUnfencedMark(this.lease))
        await ensureDeadline(this.volume, VOLUME_FENCE_MS);
      return;
    }
    const nowMs = clock.monotonicMs();
    // The mark does not protect a removed peer, so the others count from its last renewal.
    const sinceMs = isSelfRemoved() ? (this.renewedMs ?? nowMs) : nowMs;
    await onRenewed(this.volume, Math.max(0, VOLUME_FENCE_MS - (nowMs - sinceMs)));
    this.renewedMs = sinceMs;
    this.isUnfenced = false;
  }

  private async renewed(askedMs: number): Promise<void> {
    const { clock, log, onRenewed, saveLineage } = this.deps;
    const { volume, term } = this;
    const leftMs = this.isUnfenced ? Infinity : VOLUME_FENCE_MS - (clock.monotonicMs() - askedMs);
    // The callback runs first, so that any writer from now on is certain to be fenced.
    if (leftMs > 0 && !this.isFrozenForGood) await onRenewed(volume, leftMs);
    this.renewedMs = askedMs;
    this.isReleasing = this.isReported = this.isPaused = false;
    this.lastFailure = 'no answer';
    const lineage = lineageOf(this.lease);
    if (!this.found || lineage.length === 0 || this.savedTerm === term) return;
    // A pod must be able to start on a full pool, and a renewal must not wait for a slow one.
    this.savedTerm = term;
    saveLineage(volume, lineage).catch((error: unknown) => {
      this.savedTerm = undefined;
      log.debug('failed to save the lineage of a volume', { volume, error: errorText(error) });
    });
  }

  private async lose(lease: Lease | undefined): Promise<void> {
    if (this.isOver) return;
    const holder = lease?.spec?.holderIdentity ?? '';
    const isClone = holder === this.lease.spec?.holderIdentity;
    if (holder) this.deps.log.warn('another node took over a volume lease', { volume: this.volume, holder });
    // No pod has a volume that this agent was giving back.
    this.isReported ||= this.isReleasing;
    const taker = isClone ? 'another running instance of this node' : `node ${holder}`;
    await this.fence(holder ? `${taker} holds its Lease` : 'its Lease was released or deleted');
    await this.deps.writer.receipts.disown(this.volume);
    this.close();
  }

  private async pause(why: string): Promise<void> {
    const { volume } = this;
    this.isPaused = true;
    try {
      await this.deps.pauseWriters(volume);
      this.deps.onPaused(volume, why);
    } catch (error) {
      this.deps.log.warn('failed to freeze the writers of a volume', { volume, error: errorText(error) });
      if (!this.isOver && this.leftMs <= 0) await this.fence(why);
      this.isPaused = false;
    }
  }

  private async fence(why: string): Promise<void> {
    const { volume } = this;
    this.isStopping = true;
    this.isUnfenced = false;
    try {
      await this.deps.stopWriters(volume);
      if (!this.isReported) this.deps.onFenced(volume, why);
      this.isReported = true;
    } catch (error) {
      this.deps.log.error('failed to fence the writers of a volume', { volume, error: errorText(error) });
    } finally {
      this.isStopping = false;
    }
  }
}
