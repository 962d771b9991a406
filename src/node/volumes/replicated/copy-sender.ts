/**
 * Sends snapshots to other machines, each as a delta from the newest one that both have. A machine is sent one snapshot
 * of a volume at a time.
 */
import { withTimeout, type Clock } from '../../../base/clock.js';
import { deferred } from '../../../base/deferred.js';
import { errorText, type Logger } from '../../../base/log.js';
import type { Node } from '../../../api/types/core-v1.js';
import type { Lister } from '../../../client/informer.js';
import type { CopyTracker } from './copy-tracker.js';
import { isAwayFor } from './copy-plan.js';
import { TRANSFER_MS } from '../subvolumes/pace.js';
import { commonNumber, compareNumbers, newestOf, type SnapshotNumber } from './snapshot-number.js';
import type { SnapshotStore } from './replica-disk.js';
import { isNoRoom, type CopyTransport } from './transfer.js';
import type { WriteLeases } from './write-leases.js';

export interface CopySenderDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly nodes: Lister<Node>;
  readonly leases: Pick<WriteLeases, 'surpass'>;
  readonly snapshots: () => Promise<SnapshotStore>;
  readonly transport: CopyTransport;
}

interface Shipment {
  readonly volume: string;
  readonly number: SnapshotNumber;
  /** The snapshot was just taken, so anything that another machine has under its number is different data. */
  readonly isNew: boolean;
  /** This machine has only a copy itself, so another machine's snapshot with a higher number is newer. */
  readonly isCopy?: boolean;
  /** Whether a machine is ready for another snapshot: it does not wait for this one to arrive anywhere. */
  readonly isAnyWaiting: () => boolean;
  readonly onArrived?: () => void;
}

interface Sending {
  readonly volume: string;
  readonly number: SnapshotNumber;
  readonly target: string;
  readonly abort: AbortController;
  base?: SnapshotNumber | undefined;
}

/**
 * Transfers are aborted once their target has been not ready for this long: a broken connection may take minutes to
 * close.
 */
const GIVE_UP_MS = 15_000;
/**
 * How long to wait for the other machines once one has a snapshot; their transfers then continue alongside the next
 * ones.
 */
const OTHERS_MS = 2_000;
/** The retry delay for a machine that is out of space. */
const NO_ROOM_MS = 30_000;

export class CopySender {
  private readonly sending = new Set<Sending>();

  constructor(
    private readonly deps: CopySenderDeps,
    private readonly stopped: AbortSignal,
  ) {}

  /** Must be called periodically. */
  giveUpWhoIsAway(): void {
    const { nodes, clock } = this.deps;
    for (const { target, abort } of this.sending) {
      if (isAwayFor(nodes.get('', target), GIVE_UP_MS, clock.nowMs()))
        abort.abort(new Error(`node ${target} is not ready`));
    }
  }

  /** Returns the targets that can receive a snapshot of the volume now. */
  free(volume: string, targets: readonly string[], tracker: CopyTracker): string[] {
    const busy = this.of(volume).map(({ target }) => target);
    return targets.filter((target) => !busy.includes(target) && !tracker.rests(target, this.deps.clock.monotonicMs()));
  }

  /** Snapshots of the volume that are being read. */
  inUse(volume: string): SnapshotNumber[] {
    return this.of(volume).flatMap(({ number, base }) => (base ? [number, base] : [number]));
  }

  /**
   * Resolves with who has it now, and the most bytes that one of them needed. Every outcome is noted in the tracker,
   * also a later one.
   */
  async send(
    { volume, number, isNew, isCopy = false, isAnyWaiting, onArrived }: Shipment,
    targets: readonly string[],
    tracker: CopyTracker,
  ): Promise<{ readonly reached: readonly string[]; readonly bytes: number }> {
    const { clock, log } = this.deps;
    const sent = new Map<string, number>();
    const enough = deferred();
    const all = targets.map(async (target) => {
      const sending = { volume, number, target, abort: new AbortController() };
      this.sending.add(sending);
      try {
        const send = (late: AbortSignal) => this.sendOne(sending, isNew, isCopy, late);
        sent.set(target, await withTimeout(this.deps.clock, TRANSFER_MS, send));
        tracker.arrived(target, number, clock.monotonicMs());
        onArrived?.();
        if (sent.size < targets.length) clock.timer(OTHERS_MS, () => enough.resolve());
      } catch (error) {
        tracker.failed(target, clock.monotonicMs(), isNoRoom(error) ? NO_ROOM_MS : 0);
        log.warn('failed to replicate a volume', { volume, to: target, error: errorText(error) });
      } finally {
        this.sending.delete(sending);
      }
    });
    const cancel = clock.interval(OTHERS_MS, () => {
      if (sent.size === 0 && isAnyWaiting()) enough.resolve();
    });
    await Promise.race([Promise.all(all), enough.promise]).finally(cancel);
    return { reached: [...sent.keys()], bytes: Math.max(0, ...sent.values()) };
  }

  private of(volume: string): Sending[] {
    return [...this.sending].filter((one) => one.volume === volume);
  }

  private async sendOne(sending: Sending, isNew: boolean, isCopy: boolean, late: AbortSignal): Promise<number> {
    const { transport, log, leases } = this.deps;
    const { volume, number, target, abort } = sending;
    const signal = AbortSignal.any([this.stopped, abort.signal, late]);
    const snapshots = await this.deps.snapshots();
    const there = await transport.list(target, volume, signal);
    const newest = newestOf(there);
    if (newest && compareNumbers(newest, number) === 0 && !isNew) return 0;
    if (newest && compareNumbers(newest, number) >= 0) {
      if (isCopy) return 0;
      leases.surpass(volume, newest.term);
      throw new Error('it has a snapshot with this number or a higher one');
    }
    sending.base = commonNumber(await snapshots.list(volume), there);
    const send = async (from: SnapshotNumber | undefined) =>
      transport.send(target, volume, number, await snapshots.send(volume, number, from, signal), signal);
    try {
      return await send(sending.base);
    } catch (error) {
      if (!sending.base || signal.aborted || isNoRoom(error)) throw error;
      log.info('incremental send failed, sending the whole volume', { volume, to: target, error: errorText(error) });
      return send(undefined);
    }
  }
}
