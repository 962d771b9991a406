/**
 * Sends snapshots to other machines, each as a delta from the newest one that both have. A machine is sent one snapshot
 * of a volume at a time. A transfer has no deadline: the call ends it when it stalls.
 */
import type { Clock } from '../../base/clock.js';
import { withTimeout } from '../../base/timeout.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Stored } from '../../api/object.js';
import type { Node } from '../../api/types/core-v1.js';
import type { Lister } from '../../client/informer.js';
import type { CopyTracker } from './copy-tracker.js';
import { isAwayFor } from './copy-plan.js';
import type { Member, SnapshotSet } from './groups.js';
import { commonNumber, compareNumbers, newestOf, type SnapshotNumber } from './snapshot-number.js';
import type { SnapshotStore } from './replica-disk.js';
import { isNoRoom, isRefused, type CopyTransport } from './transfer.js';
import type { WriteLeases } from './write-leases.js';

export interface CopySenderDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly nodes: Lister<Stored<Node>>;
  readonly leases: Pick<WriteLeases, 'raiseTerm'>;
  readonly snapshots: () => Promise<SnapshotStore>;
  readonly transport: CopyTransport;
}

interface Part extends Member {
  readonly tracker: CopyTracker;
}

interface Shipment {
  /** Snapshots of one instant. A machine has all of them, or none. */
  readonly parts: readonly Part[];
  /** The snapshots have all that was written until then, by the monotonic clock. */
  readonly takenMs: number;
  /** The snapshot was just taken, so anything that another machine has under its number is different data. */
  readonly isNew: boolean;
  /** This machine has only a copy itself, so another machine's snapshot with a higher number is newer. */
  readonly isCopy?: boolean;
  /** Whether a machine is ready for another snapshot: it does not wait for this one to arrive anywhere. */
  readonly isAnyWaiting: () => boolean;
  readonly onArrived?: (target: string) => void;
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
/** Machines are asked this often even if nothing was written: one whose disk was rolled back does not know that. */
export const RECHECK_MS = 60_000;
const ASK_MS = 5_000;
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

  /** Returns the targets that can receive a snapshot of each of the volumes now. */
  free(group: readonly Omit<Part, 'number'>[], targets: readonly string[]): string[] {
    const busy = group.flatMap(({ volume }) => this.of(volume)).map(({ target }) => target);
    const rests = (target: string) => group.some(({ tracker }) => tracker.rests(target, this.deps.clock.monotonicMs()));
    return targets.filter((target) => !busy.includes(target) && !rests(target));
  }

  /** Whether each machine says that the snapshot is its newest. */
  async allHave({ volume, number }: Member, targets: readonly string[]): Promise<boolean> {
    const { clock, transport } = this.deps;
    const ask = (target: string) => withTimeout(clock, ASK_MS, (signal) => transport.list(target, volume, signal));
    return (await Promise.allSettled(targets.map(ask))).every((answer) => {
      const newest = answer.status === 'fulfilled' ? newestOf(answer.value) : undefined;
      return newest !== undefined && compareNumbers(newest, number) === 0;
    });
  }

  /** The machines to which a snapshot of the volume is on its way. */
  targetsOf(volume: string): string[] {
    return this.of(volume).map(({ target }) => target);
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
    shipment: Shipment,
    targets: readonly string[],
  ): Promise<{ readonly reached: readonly string[]; readonly bytes: number }> {
    const { clock, log } = this.deps;
    const { parts, takenMs, isAnyWaiting, onArrived } = shipment;
    const sent = new Map<string, number>();
    const enough = Promise.withResolvers<void>();
    const all = targets.map(async (target) => {
      const abort = new AbortController();
      const sendings = parts.map(({ volume, number }) => ({ volume, number, target, abort }));
      for (const one of sendings) this.sending.add(one);
      try {
        sent.set(target, await this.sendAll(sendings, shipment, AbortSignal.any([this.stopped, abort.signal])));
        for (const { tracker, number } of parts) tracker.arrived(target, number, takenMs);
        onArrived?.(target);
        if (sent.size < targets.length) clock.timer(OTHERS_MS, () => enough.resolve());
      } catch (error) {
        const volume = parts.map((one) => one.volume).join();
        for (const { tracker } of parts) tracker.failed(target, clock.monotonicMs(), isNoRoom(error) ? NO_ROOM_MS : 0);
        log.warn('failed to replicate a volume', { volume, to: target, error: errorText(error) });
      } finally {
        for (const one of sendings) this.sending.delete(one);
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

  private async sendAll(sendings: readonly Sending[], shipment: Shipment, signal: AbortSignal): Promise<number> {
    const needed: Sending[] = [];
    for (const one of sendings) if (await this.prepare(one, shipment, signal)) needed.push(one);
    let bytes = 0;
    for (const one of needed) bytes = Math.max(bytes, await this.sendOne(one, needed, signal));
    return bytes;
  }

  /** Finds the base of the difference. False if the machine needs nothing. */
  private async prepare(sending: Sending, { isNew, isCopy }: Shipment, signal: AbortSignal): Promise<boolean> {
    const { transport, leases } = this.deps;
    const { volume, number, target } = sending;
    const there = await transport.list(target, volume, signal);
    const newest = newestOf(there);
    if (newest && compareNumbers(newest, number) === 0 && !isNew) return false;
    if (newest && compareNumbers(newest, number) >= 0) {
      if (isCopy) return false;
      leases.raiseTerm(volume, newest.term);
      throw new Error('it has a snapshot with this number or a higher one');
    }
    // Not earlier: a copy that needs nothing is current even if this machine's pool has failed.
    const snapshots = await this.deps.snapshots();
    sending.base = commonNumber(await snapshots.list(volume), there);
    return true;
  }

  private async sendOne(
    { volume, number, target, base }: Sending,
    set: SnapshotSet,
    signal: AbortSignal,
  ): Promise<number> {
    const { transport, log } = this.deps;
    const snapshots = await this.deps.snapshots();
    const send = async (from: SnapshotNumber | undefined) =>
      transport.send(target, volume, number, await snapshots.send(volume, number, from, signal), signal, set);
    try {
      return await send(base);
    } catch (error) {
      if (!base || signal.aborted || isNoRoom(error) || isRefused(error)) throw error;
      log.info('incremental send failed, sending the whole volume', { volume, to: target, error: errorText(error) });
      return send(undefined);
    }
  }
}
