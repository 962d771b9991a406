/**
 * The Leases that this agent renews. It follows what is stored: after a restart or a change of a group it goes on with
 * the Leases that this boot has written, and stops the writers of any others.
 */
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { errorText } from '../../base/log.js';
import { safeSuffix, type Random } from '../../base/random.js';
import { isForbidden } from '../../api/errors.js';
import { MAX_GROUP } from '../../api/storage/lease-notes.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import { VolumeError } from '../volume-error.js';
import { allEnded, GroupWriter, isSettled } from './group-writer.js';
import type { Group } from './group.js';
import { groupAt, isComplete, isSameGroup } from './groups.js';
import { HeldLease, type HeldLeaseDeps } from './held-lease.js';
import { beyond, lastHolderOf, LEASE_NAMESPACE, leaseNameOf, termOf } from './lease-plan.js';
import type { LeaseSurveyorDeps } from './lease-surveyor.js';
import type { LeaseWriter } from './lease-writer.js';
import { unmirrored } from './mirrors.js';

export interface HoldingsDeps extends Omit<HeldLeaseDeps, 'liveness'>, LeaseSurveyorDeps {
  readonly random: Random;
  /** The volumes that have frozen writers here. */
  readonly pausedVolumes: () => Promise<readonly string[]>;
  /** Whether a shutdown may keep this node from sending what it writes to the volume. */
  readonly mayBeCutShort?: (volume: string) => boolean;
}

/** Writes the Leases of groups that are no longer renewed. */
type Change = (groups: readonly Group[], isUnfenced: boolean) => Promise<void>;

const TERM_ID_LENGTH = 8;

export class Holdings {
  /** By volume. The members of a group share one. */
  readonly held = new Map<string, HeldLease>();
  /** What was held of the volumes whose group is being changed. Their writers run on. */
  readonly regrouping = new Map<string, HeldLease>();
  /** The agent stops, and no renewal thaws the writers of these any more. */
  private readonly frozen = new Set<string>();
  private readonly following = new Set<string>();
  private readonly turns = new KeyedMutex();
  private readonly groups: GroupWriter;

  constructor(
    private readonly deps: HoldingsDeps,
    private readonly writer: LeaseWriter,
    private readonly node: string,
  ) {
    this.groups = new GroupWriter(writer);
  }

  readonly cached = (volume: string): Lease | undefined => this.deps.leases.get(LEASE_NAMESPACE, leaseNameOf(volume));

  readonly termId = (): string => safeSuffix(this.deps.random, TERM_ID_LENGTH);

  /** None of the volumes is acquired or released meanwhile. */
  locked<T>(volumes: readonly string[], work: () => Promise<T>): Promise<T> {
    return this.turns.takeAll(volumes, work);
  }

  /** Locks the volume's group, and reads it from the API unless `isDone` finds that needless. */
  async withGroup<T>(
    volume: string,
    work: (group: Group) => Promise<T>,
    isDone?: () => Promise<boolean>,
  ): Promise<T | undefined> {
    for (let { volumes } = groupAt(volume, this.cached); ;) {
      const outcome = await this.locked(volumes, async () => {
        if (await isDone?.()) return { result: undefined };
        const group = await this.writer.readGroup(volume);
        return group.volumes.every((one) => volumes.includes(one)) ? { result: await work(group) } : group;
      });
      if ('result' in outcome) return outcome.result;
      volumes = outcome.volumes;
    }
  }

  /** Reconciles with the volume's Lease in the background. */
  follow(volume: string): void {
    if (this.following.has(volume)) return;
    this.following.add(volume);
    this.reconcile(volume)
      .catch((error: unknown) =>
        this.deps.log.debug('failed to adopt a volume lease', { volume, error: errorText(error) }),
      )
      .finally(() => this.following.delete(volume));
  }

  private async reconcile(volume: string): Promise<void> {
    await this.deps.leases.synced;
    const group = groupAt(volume, this.cached);
    const { lease, volumes } = group;
    if (!lease || isSameGroup(this.held.get(volume)?.group, group)) return;
    const isDone = await this.locked(volumes, async () => {
      if (volumes.some((one) => this.held.has(one))) return isSameGroup(this.held.get(volume)?.group, group);
      // The cache must do where it can, because one of two peers goes on without a majority.
      if (lease.spec?.holderIdentity === this.node) return isComplete(group) && this.adopt(group).then(() => true);
      await this.fenceLeftovers(volumes);
      return lastHolderOf(lease) !== this.node || unmirrored(group).length === 0;
    });
    if (isDone) return;
    await this.withGroup(volume, async (current) => {
      await this.adopt(current);
      const isReleased = !current.lease?.spec?.holderIdentity && lastHolderOf(current.lease) === this.node;
      if (isReleased && unmirrored(current).length > 0) await this.groups.settle(current);
    });
  }

  /** Goes on with a Lease that this boot of the machine holds. The group must be locked. */
  async adopt(group: Group): Promise<HeldLease | undefined> {
    const { name, lease, volumes } = group;
    if (isSameGroup(this.held.get(name)?.group, group)) return this.held.get(name);
    const isOwn = async () => lease !== undefined && (await this.writer.authorOf(name, lease)) === 'self';
    const isUnfenced = async () => lease !== undefined && this.writer.isStillUnfenced(name, lease);
    for (const volume of volumes) {
      const held = this.held.get(volume);
      // A deadline would freeze the writers of one of two peers if the other were lost before the next renewal.
      await (held && (await isOwn()) && (await isUnfenced()) ? held.endUnfenced() : held?.end());
    }
    return (await isOwn()) ? this.track(group, { isUnfenced: await isUnfenced() }) : undefined;
  }

  track(group: Group, { isUnfenced = false, isTaken = false }): HeldLease {
    const deps = {
      ...this.deps,
      isTaken,
      writer: this.writer,
      groups: this.groups,
      termId: this.termId,
      onEnd: () => group.volumes.forEach((one) => this.held.get(one) === held && this.held.delete(one)),
      onRenewed: (volume: string, forMs: number) =>
        this.frozen.has(volume) ? Promise.resolve() : this.deps.onRenewed(volume, forMs),
      isSelfRemoved: () => this.deps.isRemoved(this.node),
    };
    const held: HeldLease = new HeldLease(deps, group, isUnfenced);
    for (const volume of group.volumes) this.held.set(volume, held);
    return held;
  }

  /** Makes one group of the groups of these volumes, or resolves with one that must first be made from its copy. */
  async merge(names: readonly string[]): Promise<string | undefined> {
    let unmade: string | undefined;
    await this.regroup(names, async (groups) => {
      const volumes = groups.flatMap((one) => one.volumes);
      if (groups.length < 2 || volumes.length > MAX_GROUP) return undefined;
      const disks = new Map(await Promise.all(volumes.map(async (one) => [one, await this.deps.local(one)] as const)));
      // A group is made from its snapshots as a whole, which would undo the latest writes to the other members.
      unmade = [...disks].find(([, disk]) => !disk.hasVolume && disk.snapshots.length > 0 && !disk.isReclaimed)?.[0];
      if (unmade !== undefined) return undefined;
      const onDisk = [...disks.values()].flatMap(({ snapshots }) => snapshots.map(({ term }) => term));
      return (ended, isUnfenced) => {
        const term = Math.max(...ended.map(({ lease }) => termOf(lease)), ...onDisk) + 1;
        const least = volumes.some((one) => this.deps.mayBeCutShort?.(one)) ? beyond(term) : { term, count: 0 };
        return this.groups.merge(ended, disks, { term, least, isUnfenced, id: this.termId() });
      };
    });
    return unmade;
  }

  /** Makes a group of each part, if they are one group now and `isWanted` holds once that is locked. */
  split(parts: readonly (readonly string[])[], isWanted: () => boolean): Promise<void> {
    const volumes = parts.flat().sort();
    const partOf = (volume: string) => parts.find((part) => part.includes(volume)) ?? [];
    const missing = new Set(volumes.filter((one) => this.held.get(one)?.missing.has(one)));
    const change: Change = async ([group], isUnfenced) =>
      group && this.groups.split(group, partOf, isUnfenced, missing);
    return this.regroup(volumes, ([group]) =>
      Promise.resolve(group?.volumes.join() === volumes.join() && isWanted() ? change : undefined),
    );
  }

  /**
   * The old records are renewed no more, and the new ones are adopted as after a restart, whatever the writes in
   * between have achieved. `plan` may wait for the disk, because renewals go on meanwhile.
   */
  private regroup(names: readonly string[], plan: (groups: readonly Group[]) => Promise<Change | undefined>) {
    const volumes = [...new Set(names.flatMap((one) => this.held.get(one)?.group.volumes ?? one))].sort();
    return this.locked(volumes, async () => {
      const all = [...new Set(volumes.flatMap((one) => this.held.get(one) ?? []))];
      const groups = () => all.map(({ group }) => group);
      const members = all.flatMap(({ group }) => group.volumes).sort();
      const change = members.join() === volumes.join() && (await plan(groups()));
      if (!change) return;
      await allEnded(all.map((one) => one.confirm()));
      if (!all.every((one) => one.isUsable && one.isRenewed && isSettled(one.group))) return;
      try {
        for (const one of all) for (const volume of one.group.volumes) this.regrouping.set(volume, one);
        const isUnfenced = all.every(({ leftMs }) => leftMs === Infinity);
        for (const one of all) await (isUnfenced ? one.endUnfenced() : one.end());
        await change(groups(), isUnfenced);
      } finally {
        await this.adoptAll(volumes).finally(() => volumes.forEach((one) => this.regrouping.delete(one)));
      }
    });
  }

  private async adoptAll(volumes: readonly string[]): Promise<void> {
    for (const volume of volumes)
      if (!this.held.has(volume)) await (await this.adopt(await this.writer.readGroup(volume)))?.confirm();
  }

  /** Freezes the volume's writers for as long as this agent lives. */
  async freeze(volume: string): Promise<void> {
    this.frozen.add(volume);
    await this.deps.onRenewed(volume, 0);
    await this.deps.pauseWriters(volume);
  }

  /** Kills frozen writers that no renewal will thaw: their Lease was deleted, or taken while no agent ran here. */
  async endAbandoned(): Promise<void> {
    if (!this.deps.leases.hasSynced) return;
    for (const volume of await this.deps.pausedVolumes()) {
      if (this.held.has(volume)) continue;
      await this.withGroup(volume, async (group) => {
        if (!this.held.has(volume) && !(await this.adopt(group))) await this.endPaused(volume);
      }).catch((error: unknown) => {
        // A worker may read every Lease that it holds, but not that of a volume that has moved away.
        const hasMoved = error instanceof VolumeError && isForbidden(error.cause) && !this.cached(volume);
        if (!hasMoved) throw error;
        return this.endPaused(volume);
      });
    }
  }

  async endPaused(volume: string, why = 'it lost its Lease while they were frozen'): Promise<void> {
    if (!(await this.deps.pausedVolumes()).includes(volume)) return;
    await this.deps.stopWriters(volume);
    this.deps.onFenced(volume, why);
  }

  /**
   * Unfenced writers outlive their agent. If the Lease went to another node meanwhile, as after a restore, nothing else
   * stops them.
   */
  private async fenceLeftovers(volumes: readonly string[]): Promise<void> {
    const receipts = await Promise.all(volumes.map((one) => this.writer.receipts.of(one)));
    if (!receipts.some((one) => one?.isUnfenced)) return;
    for (const volume of volumes) {
      await this.deps.stopWriters(volume);
      this.deps.onFenced(volume, 'its Lease no longer names this node');
    }
    for (const volume of volumes) await this.writer.receipts.disown(volume);
  }
}
