/**
 * Merges and splits groups (ADR 74). An agent can die between any two writes: a member names its next record before
 * it stops naming the last, so volumes that stay together always have one record.
 *
 * While its group changes, a member's Lease is a standby record, which counts once no other record lists the member.
 * It is quiet and lets no copy take over, so it is taken only after a challenge, and from a copy that was made since.
 */
import { isPreviousLayout } from '../../api/previous-release.js';
import { COPIED_AT, GIVE_UP, LEFT_BEHIND, TORN_FROM, UNCHANGED } from '../../api/storage/lease-notes.js';
import { isPointer, membersOf, recordsOf } from '../../api/storage/volume-groups.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import { VolumeError } from '../volume-error.js';
import type { Group } from './group.js';
import { leaseIn, lineagesIn } from './groups.js';
import { beyond, isUnfenced, lineageOf, pointerLease, termOf, type Lineages, type Local } from './lease-plan.js';
import type { LeaseWriter } from './lease-writer.js';
import { continued, type Lineage } from './lineage.js';
import { releasedMirror, unmirrored } from './mirrors.js';
import { newestOf, type SnapshotNumber } from './snapshot-number.js';

type Disk = Pick<Local, 'lineage' | 'snapshots'>;

/** A write fails if another client has annotated the Lease. */
const TRIES = 3;

/** The lineage of what a disk has, continued in a new term. */
export const lineageFrom = (disk: Disk | undefined, term: number, id: string): Lineage =>
  continued(disk?.lineage ?? [], newestOf(disk?.snapshots.filter((one) => one.term < term) ?? []), term, id);

export const lineagesFrom = (volumes: readonly string[], lineageAt: (volume: string) => Lineage): Lineages =>
  new Map(volumes.map((one) => [one, lineageAt(one)]));

/** The members whose Leases are more than pointers to the record. A member comes before any that it names. */
export function unsettled(group: Group): string[] {
  if (isPreviousLayout(group.lease)) return unmirrored(group);
  const points = (own: Lease | undefined) => isPointer(own) && recordsOf(own).join() === group.name;
  return group.volumes
    .slice(1)
    .filter((volume) => !points(group.leases.get(volume)))
    .reverse();
}

/** Whether no name is left from an earlier change, which the next one could bring back into force. */
export const isSettled = (group: Group): boolean =>
  unsettled(group).length === 0 &&
  [...membersOf(group.lease), ...recordsOf(group.lease)].every((one) => group.volumes.includes(one));

interface Standby {
  /** It names those before it as its records, and lists those after it. */
  readonly volumes: readonly string[];
  readonly lineageAt: (volume: string) => Lineage;
  readonly tornFrom?: string;
}

export class GroupWriter {
  constructor(private readonly writer: LeaseWriter) {}

  /**
   * The first record lists all volumes in a new term. Each other group then joins whole, by one write to its record.
   * @param groups sorted by name.
   */
  async merge(
    groups: readonly Group[],
    disks: ReadonlyMap<string, Disk>,
    { id, ...terms }: { term: number; id: string; least: SnapshotNumber; isUnfenced: boolean },
  ): Promise<void> {
    const [first, ...rest] = groups;
    if (!first) return;
    const all = groups.flatMap(({ volumes }) => volumes).sort();
    const lineageAt = (volume: string) => lineageFrom(disks.get(volume), terms.term, id);
    const members = lineagesFrom(all.slice(1), lineageAt);
    const record = await this.writer.hold(
      first.name,
      first.lease,
      { ...terms, lineage: lineageAt(first.name), members, notes: { [TORN_FROM]: '' } },
      this.writer.keepsPreviousLayout(groups.map(({ lease }) => lease)),
    );
    if (!record) return;
    for (const { name, lease, volumes } of rest)
      await this.standBy(name, lease, record, { volumes: [first.name, ...volumes], lineageAt });
  }

  /**
   * The reverse of a merge. Each member names the record and its own part. One write to the record then makes a group
   * of each part.
   * @param missing the members whose data this node lacks.
   */
  async split(
    group: Group,
    partOf: (volume: string) => readonly string[],
    staysUnfenced: boolean,
    missing: ReadonlySet<string>,
  ): Promise<void> {
    const { name, lease, volumes } = group;
    if (!lease) return;
    const after = (volume: string) => ({
      volumes: volumes.filter((one) => one === name || partOf(volume).includes(one)),
      lineageAt: (one: string) => lineageOf(leaseIn(group, one)),
      tornFrom: partOf(volume).some((one) => missing.has(one))
        ? volumes.filter((one) => !partOf(volume).includes(one)).join()
        : '',
    });
    for (const one of volumes.slice(1).reverse())
      await this.rewrite(group, one, (own) => this.standBy(one, own, lease, after(one)));
    await this.writer.hold(name, lease, {
      term: termOf(lease),
      lineage: lineageOf(lease),
      least: beyond(termOf(lease)),
      isUnfenced: staysUnfenced,
      members: lineagesIn({ ...group, volumes: after(name).volumes }),
      notes: { [TORN_FROM]: after(name).tornFrom },
    });
  }

  /**
   * Resolves with the group once it is settled. The caller must have written the record since these members joined it,
   * or another node could still take it without them.
   */
  async settle(group: Group, disks?: ReadonlyMap<string, Disk>): Promise<Group> {
    const leases = new Map(group.leases);
    for (const volume of unsettled(group)) {
      const write = (own: Lease) =>
        isPreviousLayout(group.lease)
          ? this.mirror({ ...group, leases: leases.set(volume, own) }, volume, own, disks?.get(volume))
          : this.writer.release(volume, pointerLease(own, group.name));
      leases.set(volume, await this.rewrite(group, volume, write));
    }
    return { ...group, leases };
  }

  /** A held record of a new term needs the disk. */
  private mirror(group: Group, volume: string, own: Lease, disk: Disk | undefined) {
    const { lease: record, volumes } = group;
    if (!record?.spec?.holderIdentity) return this.writer.release(volume, releasedMirror(group, volume, own));
    const [term, id] = [termOf(record), lineageOf(record).at(-1)?.id ?? ''];
    const lineage = disk && termOf(own) !== term ? lineageFrom(disk, term, id) : lineageOf(leaseIn(group, volume));
    return this.standBy(volume, own, record, { volumes, lineageAt: () => lineage });
  }

  private async rewrite(group: Group, volume: string, write: (own: Lease) => Promise<Lease | undefined>) {
    for (let tries = 0; tries < TRIES; tries++) {
      const own = tries === 0 ? group.leases.get(volume) : await this.writer.read(volume);
      if (!own || !recordsOf(own).some((one) => group.volumes.includes(one))) break;
      // Another holder writes the record before its members. If that is unchanged, a user has changed this Lease.
      if ((tries > 0 || termOf(own) > termOf(group.lease)) && !(await this.isCurrent(group))) break;
      const written = await write(own);
      if (written) return written;
    }
    throw new VolumeError(`the write lease of volume ${volume} was changed meanwhile`);
  }

  private async isCurrent({ name, lease }: Group): Promise<boolean> {
    return (await this.writer.read(name))?.metadata.resourceVersion === lease?.metadata.resourceVersion;
  }

  private standBy(volume: string, own: Lease | undefined, record: Lease, standby: Standby) {
    const { volumes, lineageAt, tornFrom = '' } = standby;
    const term = termOf(record);
    const cleared = { [COPIED_AT]: '', [UNCHANGED]: '', [GIVE_UP]: '' };
    const left = record.metadata.annotations?.[LEFT_BEHIND] ?? '';
    const later = volumes.filter((one) => one > volume);
    const terms = {
      term,
      lineage: lineageAt(volume),
      least: beyond(term),
      isQuiet: true,
      isUnfenced: isUnfenced(record),
      records: volumes.filter((one) => one < volume),
      members: lineagesFrom(later, lineageAt),
      notes: { ...cleared, [LEFT_BEHIND]: left, [TORN_FROM]: tornFrom },
    };
    return this.writer.hold(volume, own, terms, isPreviousLayout(record));
  }
}

/** Unlike `Promise.all`, it leaves no work running when it rejects. */
export async function allEnded(work: readonly Promise<unknown>[]): Promise<void> {
  await Promise.allSettled(work);
  await Promise.all(work);
}
