/**
 * Implements every way in which other data replaces this machine's data of a volume. Whatever the new data does not
 * descend from goes to the trash first, so the volume and its snapshots on one disk always form a linear history.
 */
import type { Readable } from 'node:stream';
import type { Clock } from '../../base/clock.js';
import { withTimeout } from '../../base/timeout.js';
import { capacityOf } from '../../api/storage/claims.js';
import { isPreviousLayout } from '../../api/previous-release.js';
import { REPLAYED } from '../../api/storage/lease-notes.js';
import { isBeingReclaimed } from '../../api/storage/reclaim.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import type { PersistentVolume } from '../../api/types/core-v1.js';
import type { Informer, Lister } from '../../client/informer.js';
import type { Disposal } from '../trash/trash.js';
import { leaseIn, setText, type Member, type SnapshotSet } from './groups.js';
import { finalSnapshotOf, lastHolderOf, lineageOf, termOf } from './lease-plan.js';
import { descendsFrom, positionOf, termText, type Lineage } from './lineage.js';
import type { ReplicaDisk } from './replica-disk.js';
import { compareNumbers, newestOf, numberText, type SnapshotNumber } from './snapshot-number.js';
import type { FromWorker } from './snapshots.js';
import { Refused, type CopyTransport } from './transfer.js';
import type { WriteLeases } from './write-leases.js';

export interface LocalReplicaDeps {
  readonly clock: Clock;
  readonly disk: ReplicaDisk;
  readonly transport: CopyTransport;
  readonly volumes: Lister<PersistentVolume>;
  readonly informer: Informer<Lease>;
  readonly leases: () => Pick<WriteLeases, 'leaseOf' | 'isMine' | 'unlessMine' | 'groupOf' | 'readGroup'>;
  readonly stopWriters: (volume: string) => Promise<void>;
}

/** The timeout for a machine to list its snapshots. */
const ASK_MS = 10_000;

const staleWriter = (note: string): Disposal => ({ cause: 'set-aside', reason: 'StaleWriter', note });

export class LocalReplica {
  /** By volume, the set that its sender named. A sender's right is checked for one volume at a time. */
  private readonly stagedFor = new Map<string, { readonly set: string; readonly removals: number }>();
  /** By volume, how often its copy was removed. A difference that was under way then has that copy's damage. */
  private readonly removals = new Map<string, number>();
  /** The volumes whose group has begun to go to the trash. */
  private readonly needed = new Set<string>();

  constructor(
    private readonly deps: LocalReplicaDeps,
    private readonly node: string,
  ) {}

  /** Takes in a copy, or a snapshot that a user took. Throws {@link Refused} when nothing may come. */
  async receive(
    volume: string,
    number: SnapshotNumber,
    content: Readable,
    limits: () => Promise<FromWorker | undefined>,
    set?: SnapshotSet,
  ): Promise<void> {
    const { informer, disk } = this.deps;
    const leases = this.deps.leases();
    // Until the informer has synced, no volume seems to be this machine's.
    await informer.synced;
    const lease = leases.leaseOf(volume);
    if (leases.isMine(volume)) throw new Refused(`node ${this.node} has the volume itself`);
    const newest = newestOf(await disk.list(volume));
    const before = newest && newest.term > number.term;
    // What was made here under a later holder would be overwritten by an earlier one.
    if (before && termOf(lease) !== number.term) throw new Refused('there is a later snapshot here');
    const fromWorker = await limits();
    const snapshots = await disk.snapshots();
    const removals = this.removals.get(volume) ?? 0;
    if (set) {
      this.stagedFor.delete(volume);
      await snapshots.stage({ volume, number }, content, fromWorker);
      this.stagedFor.set(volume, { set: setText(set), removals });
      if (volume === set.at(-1)?.volume) await this.commit(set);
      return;
    }
    const admit = async (keep: () => Promise<void>) => {
      if (!this.isExpected(volume, lease)) return false;
      if (!(await this.isKnown(volume, number))) return keep().then(() => true);
      const current = await this.leaseWith(volume, number);
      // The sender may have stood still in the middle, for so long that this node took over.
      return leases.unlessMine([volume], async () => {
        this.checkBase(volume, removals);
        await this.makeWay(volume, number, current);
        await keep();
      });
    };
    await snapshots.receive(volume, number, content, admit, fromWorker);
    await snapshots.prune(volume);
  }

  /** No volume of the set is acquired meanwhile, so a failover finds all of its snapshots or none. */
  private async commit(set: SnapshotSet): Promise<void> {
    const { disk } = this.deps;
    const leases = this.deps.leases();
    const snapshots = await disk.snapshots();
    const staged = set.map(({ volume }) => ({ volume, ...this.stagedFor.get(volume) }));
    if (staged.some((one) => one.set !== setText(set))) throw new Refused('the rest of its set has not arrived');
    const known: (Member & { readonly lease: Lease | undefined })[] = [];
    for (const { volume, number } of set) {
      this.stagedFor.delete(volume);
      if (await this.isKnown(volume, number))
        known.push({ volume, number, lease: await this.leaseWith(volume, number) });
    }
    const volumes = set.map(({ volume }) => volume);
    const refusal = () => new Refused(`node ${this.node} no longer takes copies of ${volumes.join()}`);
    const isDone = await leases.unlessMine(volumes, async () => {
      if (!volumes.every((one) => this.isExpected(one, leases.leaseOf(one)))) throw refusal();
      for (const { volume, removals = 0 } of staged) this.checkBase(volume, removals);
      for (const { volume, number, lease } of known) await this.makeWay(volume, number, lease);
      await snapshots.commit(set);
    });
    if (!isDone) throw refusal();
    for (const { volume } of set) await snapshots.prune(volume);
  }

  /** False for a user's snapshot. A worker may still have data of a volume that has left its feed. */
  private async isKnown(volume: string, incoming: SnapshotNumber): Promise<boolean> {
    const { disk, volumes } = this.deps;
    if (volumes.get('', volume) || (await disk.hasVolume(volume))) return true;
    return (await disk.list(volume)).some((own) => compareNumbers(own, incoming) !== 0);
  }

  private checkBase(volume: string, removals: number): void {
    if ((this.removals.get(volume) ?? 0) !== removals) throw new Refused(`the copy of ${volume} was removed meanwhile`);
  }

  private isExpected(volume: string, lease: Lease | undefined): boolean {
    const present = this.deps.volumes.get('', volume);
    // Names without a Lease are those of users' snapshots. What has arrived of a deleted volume would stay for ever.
    return present ? !isBeingReclaimed(present) : lease === undefined;
  }

  /** Moves a damaged copy to the trash, so that the next is no difference from it. */
  setAsideDamaged(volume: string, writer: string): Promise<boolean> {
    const note = `Some of its data cannot be read. Node ${writer} sends a new copy.`;
    return this.removeCopy(volume, writer, { cause: 'set-aside', reason: 'DamagedCopy', note });
  }

  /** Moves a copy that other machines have replaced to the trash. It expires only if their data descends from it. */
  async dropMoved(volume: string, lease: Lease): Promise<boolean> {
    const isAncestor = (await this.newestAncestor(volume, lease)) !== undefined;
    return this.removeCopy(volume, lastHolderOf(lease) ?? '', {
      ...(isAncestor ? { cause: 'deleted', reason: 'MovedCopy' } : { cause: 'set-aside', reason: 'DivergedCopy' }),
      note: 'The copies of the volume are on other nodes now.',
    });
  }

  /** The copy stays unless the writer says now that it has something as new. */
  private async removeCopy(volume: string, writer: string, disposal: Disposal & { note: string }): Promise<boolean> {
    const { clock, disk, stopWriters, transport } = this.deps;
    const own = newestOf(await disk.list(volume));
    const theirs = newestOf(await withTimeout(clock, ASK_MS, (signal) => transport.list(writer, volume, signal)));
    if (!own || !theirs || compareNumbers(theirs, own) < 0) return false;
    return this.deps.leases().unlessMine([volume], async () => {
      const numbers = await disk.list(volume);
      const newest = newestOf(numbers);
      if (!newest) return;
      if (await disk.hasVolume(volume)) await stopWriters(volume);
      await this.removeVolume(volume, newest, disposal.note);
      // The newest goes last: an older one must never pass for the copy.
      for (const one of numbers) if (compareNumbers(one, newest) < 0) await disk.removeSnapshot(volume, one, undefined);
      await disk.removeSnapshot(volume, newest, disposal);
      this.removals.set(volume, (this.removals.get(volume) ?? 0) + 1);
    });
  }

  /** Clears away the volume, so that it can be made from this snapshot. */
  async discard(volume: string, from: SnapshotNumber): Promise<void> {
    await this.deps.stopWriters(volume);
    await this.removeVolume(volume, from, `The volume was made anew from snapshot ${numberText(from)}.`);
  }

  async restore(volume: string, from: SnapshotNumber): Promise<void> {
    const present = this.deps.volumes.get('', volume);
    if (!present) throw new Error(`there is no PersistentVolume ${volume}`);
    await this.deps.disk.restore(volume, from, capacityOf(present).value);
  }

  /**
   * Retires the volume of a former writer that no longer receives copies: its last writes belong where an administrator
   * can find them.
   */
  async retire(volume: string, lease: Lease): Promise<void> {
    await this.deps.leases().unlessMine([volume], async () => {
      if (!(await this.deps.disk.hasVolume(volume))) return;
      await this.deps.stopWriters(volume);
      await this.removeVolume(volume, await this.newestAncestor(volume, lease), 'Another node took over without it.');
    });
  }

  /** A writer records a snapshot in the Lease before it sends it, but the informer may not know yet. */
  private async leaseWith(volume: string, number: SnapshotNumber): Promise<Lease | undefined> {
    const leases = this.deps.leases();
    const cached = leases.groupOf(volume);
    const own = isPreviousLayout(cached.lease) ? cached.leases.get(volume) : undefined;
    const isCurrent = cached.lease && termOf(own ?? cached.lease) >= number.term;
    return leaseIn(isCurrent ? cached : await leases.readGroup(volume), volume);
  }

  /**
   * Runs when all of the incoming snapshot is on the disk, and before it counts: a crash never leaves an old volume
   * beside it.
   */
  private async makeWay(volume: string, incoming: SnapshotNumber, lease: Lease | undefined): Promise<void> {
    const { disk } = this.deps;
    const lineage = termOf(lease) >= incoming.term ? lineageOf(lease) : [];
    if (lineage.length > 0 && !descendsFrom(lineage, { ...incoming, id: '' }))
      throw new Refused(`the volume has gone on without snapshot ${numberText(incoming)}`);
    const note = `It was replaced by snapshot ${numberText(incoming)}, which does not descend from it.`;
    const hadVolume = await disk.hasVolume(volume);
    await this.removeVolume(volume, await this.newestAncestor(volume, lease), note);
    // While the volume was here, a round that hung with the pool could still add a snapshot.
    const diverged = await this.diverged(volume, lineage);
    // Oldest first: after a crash the newest is still there to be set aside.
    for (const number of diverged) {
      const isLast = !hadVolume && number === diverged.at(-1);
      await disk.removeSnapshot(
        volume,
        number,
        isLast ? { cause: 'set-aside', reason: 'DivergedCopy', note } : undefined,
      );
    }
    await disk.saveLineage(volume, lineage);
  }

  /**
   * Returns the diverged snapshots, oldest first. Without a lineage in the Lease they cannot be identified, and copies
   * are replaced by number.
   */
  private async diverged(volume: string, lineage: Lineage): Promise<SnapshotNumber[]> {
    const { disk } = this.deps;
    const own = await disk.lineageOf(volume);
    const snapshots = (await disk.list(volume)).sort(compareNumbers);
    const isAncestor = (number: SnapshotNumber) =>
      lineage.length === 0 || descendsFrom(lineage, positionOf(own, number));
    const unique = snapshots.filter(
      (one, at) => snapshots.findIndex((other) => compareNumbers(one, other) === 0) === at,
    );
    // Snapshots before an ancestor are ancestors too, even if the lineage no longer lists their terms.
    return unique.slice(unique.findLastIndex(isAncestor) + 1);
  }

  /** The newest snapshot here, if the data that the Lease speaks of is known to descend from it. */
  private async newestAncestor(volume: string, lease: Lease | undefined): Promise<SnapshotNumber | undefined> {
    const { disk } = this.deps;
    const newest = newestOf(await disk.list(volume));
    if (!newest || !lease) return undefined;
    const lineage = lineageOf(lease);
    const final = finalSnapshotOf(lease);
    if (lineage.length === 0) return final && compareNumbers(final, newest) === 0 ? newest : undefined;
    return descendsFrom(lineage, positionOf(await disk.lineageOf(volume), newest)) ? newest : undefined;
  }

  /**
   * The volume goes to the trash unless it is the same as `kept`, a snapshot whose data lives on. A group goes there
   * whole, because the writes that one volume has left behind are of no use without the others.
   */
  private async removeVolume(volume: string, kept: SnapshotNumber | undefined, note: string): Promise<void> {
    const { disk } = this.deps;
    const isNeeded = this.needed.delete(volume);
    const rest = (await disk.hasVolume(volume)) ? await this.restOfGroup(volume) : [];
    let isKept = !isNeeded && kept !== undefined && (await disk.isAllIn(volume, kept));
    for (const other of rest) {
      const ancestor = await this.newestAncestor(other, this.deps.leases().leaseOf(other));
      isKept &&= ancestor !== undefined && (await disk.isAllIn(other, ancestor));
    }
    if (!isKept) for (const other of rest) this.needed.add(other);
    await disk.removeVolume(volume, isKept ? undefined : await this.disposalOf(volume, note));
  }

  /** It expires like deleted data if a copy that was in sync has taken over from the term in which it was written. */
  private async disposalOf(volume: string, note: string): Promise<Disposal> {
    const { disk } = this.deps;
    const replayed = this.deps.leases().leaseOf(volume)?.metadata.annotations?.[REPLAYED];
    const [lineage, newest] = replayed ? [await disk.lineageOf(volume), newestOf(await disk.list(volume))] : [[]];
    if (!newest || termText(lineage) !== replayed || newest.term > (lineage.at(-1)?.term ?? 0))
      return staleWriter(`It may have writes that no copy has. ${note}`);
    return { cause: 'deleted', reason: 'FormerWriter', note: `Its successor has every acknowledged write. ${note}` };
  }

  /** The other volumes of the group that this node still has from its time as their writer. */
  private async restOfGroup(volume: string): Promise<string[]> {
    const leases = this.deps.leases();
    const rest = [];
    for (const other of leases.groupOf(volume).volumes)
      if (other !== volume && !leases.isMine(other) && (await this.deps.disk.hasVolume(other))) rest.push(other);
    return rest;
  }
}
