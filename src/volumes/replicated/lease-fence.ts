/** Gives the writers of one group their deadline, and freezes or kills them. The group's `TenureTracker` says when. */
import type { Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import { allEnded } from './group-writer.js';
import { VOLUME_FENCE_MS } from './lease-plan.js';
import type { TenureTracker } from './tenure-tracker.js';

export interface LeaseFenceDeps {
  readonly clock: Clock;
  readonly log: Logger;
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
}

interface Deps extends LeaseFenceDeps {
  /** Whether this machine is no longer a registered peer. */
  readonly isSelfRemoved: () => boolean;
}

export class LeaseFence {
  constructor(
    private readonly deps: Deps,
    private readonly tenure: TenureTracker,
    private readonly group: { readonly name: string; readonly volumes: readonly string[] },
  ) {}

  /** Passes on a renewal that was requested at `askedMs`, and so thaws these volumes' writers. */
  async extend(askedMs: number, volumes: readonly string[]): Promise<void> {
    const leftMs = this.tenure.leftAfter(askedMs);
    if (leftMs > 0 && this.tenure.extendsDeadline) await this.setDeadline(leftMs, volumes);
  }

  /**
   * Must run before any write that removes the "unfenced" mark: from then on, other nodes may time out the Lease.
   * @param isMarked whether the Lease has that mark.
   */
  async arm(isMarked: boolean): Promise<void> {
    const { clock, ensureDeadline, isSelfRemoved } = this.deps;
    const { tenure } = this;
    if (!tenure.isUnfenced) {
      // An earlier agent may have removed the deadline, and a full disk may have cost its receipt.
      if (tenure.lastRenewalMs === undefined && isMarked)
        await allEnded(this.group.volumes.map((volume) => ensureDeadline(volume, VOLUME_FENCE_MS)));
      return;
    }
    const nowMs = clock.monotonicMs();
    // The mark does not protect a removed peer, so the others count from its last renewal.
    const sinceMs = isSelfRemoved() ? (tenure.lastRenewalMs ?? nowMs) : nowMs;
    await this.setDeadline(Math.max(0, VOLUME_FENCE_MS - (nowMs - sinceMs)));
    tenure.fence(sinceMs);
  }

  /** Kills the writers if they cannot be frozen. Never rejects. */
  async freeze(why: string): Promise<void> {
    const { log, onPaused, pauseWriters } = this.deps;
    const { tenure } = this;
    try {
      await allEnded(this.group.volumes.map((volume) => pauseWriters(volume).then(() => onPaused(volume, why))));
    } catch (error) {
      log.warn('failed to freeze the writers of a volume', { volume: this.group.name, error: errorText(error) });
      if (tenure.hasEnded || tenure.leftMs > 0) return;
      const areDead = await this.killOn('freeze-failed', why);
      // A release or a loss may have come meanwhile.
      if (tenure.state === 'killing') tenure.apply(areDead ? 'killed' : 'kill-failed');
    }
  }

  /** Applies the event, and kills like {@link kill}. */
  killOn(event: 'freeze-failed' | 'lost', why: string): Promise<boolean> {
    // No pod has a volume that this agent was releasing.
    const hadPods = this.tenure.state !== 'releasing';
    this.tenure.apply(event);
    return this.kill(hadPods ? why : undefined);
  }

  /** Resolves with whether the writers are dead. With `why`, the users of the volumes are told. */
  async kill(why: string | undefined, volumes = this.group.volumes): Promise<boolean> {
    const { log, onFenced, stopWriters } = this.deps;
    this.tenure.fence();
    try {
      await allEnded(volumes.map((volume) => stopWriters(volume).then(() => why && onFenced(volume, why))));
      return true;
    } catch (error) {
      log.error('failed to fence the writers of a volume', { volume: this.group.name, error: errorText(error) });
      return false;
    }
  }

  /** Relies on no state: the guard freezes any writer that survives the kill. Never rejects. */
  async stopAll(why: string): Promise<void> {
    const expired = this.setDeadline(0).catch((error: unknown) => this.reportDeadline(error));
    await Promise.all([expired, this.kill(why)]);
  }

  reportDeadline(error: unknown): void {
    this.deps.log.error('failed to set the deadline of a volume', { volume: this.group.name, error: errorText(error) });
  }

  private setDeadline(forMs: number, volumes = this.group.volumes): Promise<void> {
    return allEnded(volumes.map((volume) => this.deps.onRenewed(volume, forMs)));
  }
}
