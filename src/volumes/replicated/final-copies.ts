/**
 * Sends the final snapshots of the volumes that this node has released to the machines that were away or slower, or
 * have lost them since: a pod may be placed wherever there is a copy.
 */
import type { Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Stored } from '../../api/object.js';
import { SKEIN_DRIVER } from '../../api/storage/claims.js';
import { isBeingReclaimed } from '../../api/storage/reclaim.js';
import type { PersistentVolume } from '../../api/types/core-v1.js';
import type { Lister } from '../../client/informer.js';
import { lacksCopy, type CopyHomes, type Original } from './copy-homes.js';
import { lastCopiesAfter } from './copy-plan.js';
import { RECHECK_MS, type CopySender } from './copy-sender.js';
import { CopyTracker } from './copy-tracker.js';
import type { Member } from './groups.js';
import { compareNumbers, type SnapshotNumber } from './snapshot-number.js';
import type { WriteLeases } from './write-leases.js';
import { joined } from '../../api/storage/claim-groups.js';

export interface FinalCopiesDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly volumes: Lister<Stored<PersistentVolume>>;
  readonly leases: Pick<WriteLeases, 'returned' | 'groupOf'>;
  /** Whether the volume itself is on this machine, not only snapshots of it. */
  readonly isHere: (volume: string) => Promise<boolean>;
}

interface Delivery extends Original, Member {
  object: Stored<PersistentVolume>;
  /** The number of machines that have the volume, according to the PersistentVolume. */
  noted: number;
  /** When the machines that have the snapshot were last asked whether they still do. */
  askedMs: number;
  busy: boolean;
  nextMs: number;
}

/** The retry delay, regardless of `syncSeconds`: a pod may be waiting. */
const REDELIVER_MS = 5_000;

export class FinalCopies {
  private readonly deliveries = new Map<string, Delivery>();
  private readonly unsent = new Map<string, SnapshotNumber>();

  constructor(
    private readonly deps: FinalCopiesDeps,
    private readonly homes: CopyHomes,
    private readonly sender: CopySender,
  ) {}

  /** The volume is released although none of its other machines has this snapshot. */
  owe({ volume, number }: Member): void {
    this.unsent.set(volume, number);
  }

  /** The volumes whose final copy no other machine has received. */
  undelivered(): string[] {
    const returned = this.deps.leases.returned();
    return [...this.unsent].flatMap(([name, number]) => {
      const final = returned.get(name);
      return final && compareNumbers(final, number) === 0 ? [name] : [];
    });
  }

  /** Must be called periodically. */
  deliverAll(): void {
    const now = this.deps.clock.monotonicMs();
    this.refresh(now);
    const names = [...this.deliveries.keys()];
    const groupOf = joined(names.map((name) => this.deps.leases.groupOf(name).volumes));
    for (const members of new Set(names.map(groupOf))) {
      const group = members.flatMap((name) => this.deliveries.get(name) ?? []);
      if (group.some(({ busy, nextMs }) => busy || now < nextMs)) continue;
      for (const one of group) one.busy = true;
      void this.deliver(group).then((isDone) => {
        const nextMs = isDone ? now : this.deps.clock.monotonicMs() + REDELIVER_MS;
        for (const one of group) Object.assign(one, { busy: false, nextMs });
      });
    }
  }

  private refresh(now: number): void {
    const { leases, volumes } = this.deps;
    const returned = leases.returned();
    for (const name of this.unsent.keys()) if (!volumes.get('', name)) this.unsent.delete(name);
    for (const name of this.deliveries.keys()) if (!returned.has(name)) this.deliveries.delete(name);
    for (const [volume, number] of returned) {
      const object = volumes.get('', volume);
      const known = this.deliveries.get(volume);
      if (object?.spec?.csi?.driver !== SKEIN_DRIVER || isBeingReclaimed(object)) this.deliveries.delete(volume);
      else if (known && compareNumbers(known.number, number) === 0) known.object = object;
      else {
        const tracker = new CopyTracker(now);
        this.deliveries.set(volume, {
          volume,
          object,
          number,
          tracker,
          noted: 0,
          askedMs: now,
          busy: false,
          nextMs: now,
        });
      }
    }
  }

  /** False if it is to be tried again. Never rejects. */
  private async deliver(group: readonly Delivery[]): Promise<boolean> {
    const { clock, isHere, leases, log } = this.deps;
    try {
      const plan = this.homes.plan(group);
      const has = (target: string) => group.every(({ tracker }) => tracker.follows(target));
      const free = () => this.sender.free(group, this.homes.plan(group).targets);
      const waiting = () => free().filter((target) => !has(target));
      const isLost = group.some((one) => plan.targets.some((target) => lacksCopy(one, target)));
      const asksAll = group.some(
        ({ askedMs }) => clock.monotonicMs() - askedMs >= (isLost ? REDELIVER_MS : RECHECK_MS),
      );
      if (asksAll) for (const one of group) one.askedMs = clock.monotonicMs();
      const missing = asksAll ? free() : waiting();
      const isCopy =
        missing.length > 0 && (await Promise.all(group.map(({ volume }) => isHere(volume)))).includes(false);
      const isAnyWaiting = () => waiting().length > 0;
      // Nothing was written after a final snapshot.
      const shipment = { parts: group, takenMs: clock.monotonicMs(), isNew: false, isCopy, isAnyWaiting };
      const { reached } = await this.sender.send(shipment, missing);
      const having = plan.targets.filter(has);
      for (const one of group) {
        if (having.length > 0) this.unsent.delete(one.volume);
        const isNews = missing.length > 0 || having.length !== one.noted;
        if (!isNews || !leases.returned().has(one.volume)) continue;
        await this.homes.note(one.object, lastCopiesAfter(this.homes.planOf(one, plan), having), having);
        one.noted = having.length;
      }
      return reached.length === missing.length;
    } catch (error) {
      const volume = group.map((one) => one.volume).join();
      log.warn('failed to send the final copy of a volume', { volume, error: errorText(error) });
      return false;
    }
  }
}
