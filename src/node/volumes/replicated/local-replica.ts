/**
 * Implements every way in which other data replaces this machine's data of a volume. Whatever the new data does not
 * descend from goes to the trash first, so the volume and its snapshots on one disk always form a linear history.
 */
import type { Readable } from 'node:stream';
import { withTimeout, type Clock } from '../../../base/clock.js';
import { KeyedMutex } from '../../../base/keyed-mutex.js';
import type { Stored } from '../../../api/object.js';
import { isNotFound } from '../../../api/errors.js';
import { LEASES } from '../../../api/resource.js';
import { capacityOf, nodesOfVolume } from '../../../api/storage/claims.js';
import { isBeingReclaimed } from '../../../api/storage/reclaim.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import type { Node, PersistentVolume } from '../../../api/types/core-v1.js';
import { workerIdOf } from '../../../api/workers/nodes.js';
import type { Client } from '../../../client/client.js';
import type { Informer, Lister } from '../../../client/informer.js';
import type { Disposal } from '../trash/trash.js';
import { leaderOf, setText, siblingsOf, type Member, type SnapshotSet } from './groups.js';
import { finalSnapshotOf, lastHolderOf, LEASE_NAMESPACE, leaseNameOf, lineageOf, termOf } from './lease-plan.js';
import { descendsFrom, positionOf, type Lineage } from './lineage.js';
import { ASK_MS, findNewestSet } from './newer-copies.js';
import type { ReplicaDisk } from './replica-disk.js';
import { compareNumbers, newestOf, numberText, type SnapshotNumber } from './snapshot-number.js';
import type { FromWorker } from './snapshots.js';
import { Refused, type CopyTransport } from './transfer.js';
import type { WriteLeases } from './write-leases.js';

export interface LocalReplicaDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly disk: ReplicaDisk;
  readonly transport: CopyTransport;
  readonly nodes: Lister<Node>;
  readonly volumes: Lister<PersistentVolume>;
  readonly informer: Informer<Lease>;
  readonly leases: () => Pick<WriteLeases, 'leaseOf' | 'isMine' | 'unlessMine' | 'unlessHeld'>;
  readonly stopWriters: (volume: string) => Promise<void>;
}

const staleWriter = (note: string): Disposal => ({ cause: 'set-aside', reason: 'StaleWriter', note });

export class LocalReplica {
  /** By volume, the set that its sender named. A sender's right is checked for one volume at a time. */
  private readonly stagedFor = new Map<string, { readonly set: string; readonly removals: number }>();
  /** By volume, how often its copy was removed. A difference that was under way then has that copy's damage. */
  private readonly removals = new Map<string, number>();
  /** The volumes whose group has begun to go to the trash. */
  private readonly needed = new Set<string>();
  private readonly catchingUp = new KeyedMutex();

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
    const lease = informer.get(LEASE_NAMESPACE, leaseNameOf(volume));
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
      return leases.unlessMine(volume, async () => {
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
    const [leases, snapshots] = [this.deps.leases(), await disk.snapshots()];
    const staged = set.map(({ volume }) => ({ volume, ...this.stagedFor.get(volume) }));
    if (staged.some((one) => one.set !== setText(set))) throw new Refused('the rest of its set has not arrived');
    const known: (Member & { readonly lease: Lease | undefined })[] = [];
    for (const { volume, number } of set) {
      this.stagedFor.delete(volume);
      if (await this.isKnown(volume, number))
        known.push({ volume, number, lease: await this.leaseWith(volume, number) });
    }
    const lockFrom = async (at: number): Promise<void> => {
      const next = set[at]?.volume;
      if (next === undefined) {
        for (const { volume, removals = 0 } of staged) this.checkBase(volume, removals);
        for (const { volume, number, lease } of known) await this.makeWay(volume, number, lease);
        return snapshots.commit(set);
      }
      if (!this.isExpected(next, leases.leaseOf(next)) || !(await leases.unlessMine(next, () => lockFrom(at + 1))))
        throw new Refused(`node ${this.node} no longer takes copies of ${next}`);
    };
    await lockFrom(0);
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
    if (this.isFailingOver(volume)) return false;
    const present = this.deps.volumes.get('', volume);
    // Names without a Lease are those of users' snapshots. What has arrived of a deleted volume would stay for ever.
    return present ? !isBeingReclaimed(present) : lease === undefined;
  }

  /** Whether the volume's group has failed over to the instant that is here. No other copy can stand in for that. */
  private isFailingOver(volume: string): boolean {
    const { leaseOf } = this.deps.leases();
    const leader = leaderOf(volume, leaseOf);
    return leader !== undefined && lastHolderOf(leaseOf(leader)) === this.node;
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
    return this.unlessWanted(volume, async () => {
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

  /** Does the work, and says so, unless this node has taken the volume or its group. It takes neither meanwhile. */
  private async unlessWanted(volume: string, work: () => Promise<void>): Promise<boolean> {
    const leases = this.deps.leases();
    const group = [...new Set([volume, ...siblingsOf(volume, leases.leaseOf)])].sort();
    let isDone = false;
    const lockFrom = async (at: number): Promise<void> => {
      const next = group[at];
      if (next === volume) await leases.unlessMine(next, () => lockFrom(at + 1));
      else if (next !== undefined) await leases.unlessHeld(next, () => lockFrom(at + 1));
      else if (!this.isFailingOver(volume)) isDone = await work().then(() => true);
    };
    await lockFrom(0);
    return isDone;
  }

  /**
   * Recovers the last holder after its disk was rolled back: fetches the newest snapshots that a ready machine has of
   * the group, if all are newer, and creates the volumes from them. Resolves with that machine. Throws if a machine
   * does not respond.
   */
  catchUp(volume: Stored<PersistentVolume>, lease: Lease): Promise<string | undefined> {
    const { name } = volume.metadata;
    const leases = this.deps.leases();
    // A member that another node has taken is fetched as a copy: this node may have to fail over from it.
    const isCopied = (other: string) => {
      const object = this.deps.volumes.get('', other);
      return object !== undefined && nodesOfVolume(object).includes(this.node) && !leaderOf(name, leases.leaseOf);
    };
    const siblings = siblingsOf(name, leases.leaseOf).filter((other) => leases.isMine(other) || isCopied(other));
    return this.catchingUp.take([name, ...siblings].sort().join(), async () => {
      const found = await findNewestSet(
        this.deps,
        nodesOfVolume(volume).filter((home) => home !== this.node),
        { volume: name, lineage: lineageOf(lease) },
        siblings.map((other) => ({
          volume: other,
          lineage: lineageOf(leases.leaseOf(other)),
          isCopy: !leases.isMine(other),
        })),
      );
      if (!found || !(await this.isNewer(found.set))) return undefined;
      for (const member of found.set) await this.fetch(found.home, member);
      await this.replaceWith(found.set);
      return found.home;
    });
  }

  private async isNewer(set: SnapshotSet): Promise<boolean> {
    for (const { volume, number } of set)
      if ((await this.deps.disk.list(volume)).some((own) => compareNumbers(own, number) >= 0)) return false;
    return true;
  }

  private async fetch(home: string, member: Member): Promise<void> {
    const { clock, disk, nodes, transport } = this.deps;
    const sender = nodes.get('', home);
    const fromWorker =
      sender && workerIdOf(sender) === undefined ? undefined : { clock, bytes: this.sizeOf(member.volume) };
    const snapshots = await disk.snapshots();
    const content = await transport.fetch(home, member.volume, member.number);
    await snapshots.stage(member, content, fromWorker).finally(() => content.destroy());
  }

  /** Lets fetched snapshots count, all or none. */
  private async replaceWith(set: SnapshotSet): Promise<void> {
    const { disk, stopWriters } = this.deps;
    const current = await Promise.all(set.map(({ volume, number }) => this.leaseWith(volume, number)));
    const lockFrom = async (at: number): Promise<void> => {
      const next = set[at]?.volume;
      if (next !== undefined) {
        if (await this.deps.leases().unlessHeld(next, () => lockFrom(at + 1))) return;
        throw new Refused(`node ${this.node} has taken ${next} meanwhile`);
      }
      if (!(await this.isNewer(set))) throw new Refused('there is a later snapshot here');
      for (const [index, { volume, number }] of set.entries()) {
        await stopWriters(volume);
        await this.makeWay(volume, number, current[index]);
      }
      await (await disk.snapshots()).commit(set);
      // Backups and snapshots read the volume itself, also while no pod uses it.
      for (const { volume, number } of set) if (this.deps.leases().isMine(volume)) await this.restore(volume, number);
    };
    await lockFrom(0);
  }

  /** Clears away the volume, so that it can be made from this snapshot. */
  async discard(volume: string, from: SnapshotNumber): Promise<void> {
    await this.deps.stopWriters(volume);
    await this.removeVolume(volume, from, `The volume was made anew from snapshot ${numberText(from)}.`);
  }

  async restore(volume: string, from: SnapshotNumber): Promise<void> {
    await this.deps.disk.restore(volume, from, this.sizeOf(volume));
  }

  private sizeOf(volume: string): number {
    const present = this.deps.volumes.get('', volume);
    if (!present) throw new Error(`there is no PersistentVolume ${volume}`);
    return capacityOf(present).value;
  }

  /**
   * Retires the volume of a former writer that no longer receives copies: its last writes belong where an administrator
   * can find them.
   */
  async retire(volume: string, lease: Lease): Promise<void> {
    await this.deps.leases().unlessMine(volume, async () => {
      if (!(await this.deps.disk.hasVolume(volume))) return;
      await this.deps.stopWriters(volume);
      await this.removeVolume(volume, await this.newestAncestor(volume, lease), 'Another node took over without it.');
    });
  }

  /** A writer records a snapshot in the Lease before it sends it, but the informer may not know yet. */
  private async leaseWith(volume: string, number: SnapshotNumber): Promise<Lease | undefined> {
    const known = this.deps.informer.get(LEASE_NAMESPACE, leaseNameOf(volume));
    if (known && termOf(known) >= number.term) return known;
    return this.deps.client.get(LEASES, LEASE_NAMESPACE, leaseNameOf(volume)).catch((error: unknown) => {
      if (isNotFound(error)) return undefined;
      throw error;
    });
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
    const diverged = await this.diverged(volume, lineage);
    const hadVolume = await disk.hasVolume(volume);
    await this.removeVolume(volume, await this.newestAncestor(volume, lease), note);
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
    const [lineage, final] = [lineageOf(lease), finalSnapshotOf(lease)];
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
    await disk.removeVolume(volume, isKept ? undefined : staleWriter(`It may have writes that no copy has. ${note}`));
  }

  /** The other volumes of the group that this node still has from its time as their writer. */
  private async restOfGroup(volume: string): Promise<string[]> {
    const leases = this.deps.leases();
    const rest = [];
    for (const other of siblingsOf(volume, leases.leaseOf))
      if (!leases.isMine(other) && (await this.deps.disk.hasVolume(other))) rest.push(other);
    return rest;
  }
}
