/**
 * Merges and splits groups, and keeps the members' Leases in step with the record (ADR 74). An agent can die between
 * any two writes: volumes that stay together never stop linking to each other, so they always have one record.
 *
 * A mirror is quiet and names a snapshot that no machine has. So a volume that has left its group is taken only after a
 * challenge, and only from a copy that was made since.
 */
import { COPIED_AT, GIVE_UP, LEFT_BEHIND, linksOf, TORN_FROM, UNCHANGED } from '../../api/storage/lease-notes.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import { VolumeError } from '../volume-error.js';
import { leaseIn, type Group } from './groups.js';
import {
  beyond,
  isUnfenced,
  lastHolderOf,
  lineageOf,
  releasedMirror,
  stateOf,
  termOf,
  type Local,
} from './lease-plan.js';
import type { LeaseWriter } from './lease-writer.js';
import { continued, type Lineage } from './lineage.js';
import { newestOf, type SnapshotNumber } from './snapshot-number.js';

type Disk = Pick<Local, 'lineage' | 'snapshots'>;

/** A write fails if another client has annotated the Lease. */
const TRIES = 3;

export const othersIn = (volumes: readonly string[], volume: string): string =>
  volumes.filter((one) => one !== volume).join();

/** The lineage of what a disk has, continued in a new term. */
export const lineageFrom = (disk: Disk | undefined, term: number, id: string): Lineage =>
  continued(disk?.lineage ?? [], newestOf(disk?.snapshots.filter((one) => one.term < term) ?? []), term, id);

const ownershipOf = (lease: Lease | undefined) => [stateOf(lease), lastHolderOf(lease), termOf(lease)].join();

const linksAll = (lease: Lease | undefined, volume: string, { volumes }: Group) =>
  linksOf(lease).join() === othersIn(volumes, volume);

/** The members whose Leases say something else than the record about who owns them, or who belongs to the group. */
export const unmirrored = (group: Group): string[] =>
  group.volumes.slice(1).filter((volume) => {
    const own = group.leases.get(volume);
    return ownershipOf(own) !== ownershipOf(group.lease) || !linksAll(own, volume, group);
  });

/** Whether no link is left from an earlier change, which the next one could bring back into force. */
export const isSettled = (group: Group): boolean =>
  linksAll(group.lease, group.name, group) && unmirrored(group).length === 0;

/** What a mirror says apart from its record. The links may include its own volume. */
interface Mirror {
  readonly links: readonly string[];
  readonly lineage: Lineage;
  readonly tornFrom?: string;
}

export class GroupWriter {
  constructor(private readonly writer: LeaseWriter) {}

  /**
   * The first record links to all volumes in a new term. Each other group then joins whole, by one write to its record.
   * @param groups sorted by name.
   */
  async merge(
    groups: readonly Group[],
    disks: ReadonlyMap<string, Disk>,
    { id, ...terms }: { term: number; id: string; least: SnapshotNumber; isUnfenced: boolean },
  ): Promise<void> {
    const [first, ...rest] = groups;
    if (!first) return;
    const lineageAt = (volume: string) => lineageFrom(disks.get(volume), terms.term, id);
    const record = await this.writer.hold(first.name, first.lease, {
      ...terms,
      lineage: lineageAt(first.name),
      links: othersIn(groups.flatMap(({ volumes }) => volumes).sort(), first.name),
      notes: { [TORN_FROM]: '' },
    });
    if (!record) return;
    for (const { name, lease, volumes } of rest)
      await this.hold(name, lease, record, { links: [first.name, ...volumes], lineage: lineageAt(name) });
  }

  /**
   * The reverse of a merge. The mirrors get the newest head, and link only to their part and to the record. One write
   * to the record then makes a group of each part.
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
      links: volumes.filter((one) => one === name || partOf(volume).includes(one)),
      lineage: lineageOf(leaseIn(group, volume)),
      tornFrom: partOf(volume).some((one) => missing.has(one))
        ? volumes.filter((one) => !partOf(volume).includes(one)).join()
        : '',
    });
    for (const one of volumes.slice(1).reverse())
      await this.rewrite(group, one, (own) => this.hold(one, own, lease, after(one)));
    await this.writer.hold(name, lease, {
      term: termOf(lease),
      lineage: lineageOf(lease),
      least: beyond(termOf(lease)),
      isUnfenced: staysUnfenced,
      links: othersIn(after(name).links, name),
      notes: { [TORN_FROM]: after(name).tornFrom },
    });
  }

  /**
   * Resolves with the group once all its Leases agree. A held record of a new term needs the disks. The mirrors are
   * written in order, because the first becomes the record if that is deleted.
   */
  async mirror(group: Group, disks?: ReadonlyMap<string, Disk>): Promise<Group> {
    const { lease: record, volumes } = group;
    if (!record) return group;
    const [leases, term, id] = [new Map(group.leases), termOf(record), lineageOf(record).at(-1)?.id ?? ''];
    for (const volume of unmirrored(group)) {
      const write = (own: Lease) => {
        const [view = record, disk] = [
          leaseIn({ ...group, leases: leases.set(volume, own) }, volume),
          disks?.get(volume),
        ];
        if (!record.spec?.holderIdentity)
          return this.writer.release(volume, releasedMirror(own, view, othersIn(volumes, volume)));
        const lineage = disk && termOf(own) !== term ? lineageFrom(disk, term, id) : lineageOf(view);
        return this.hold(volume, own, record, { links: volumes, lineage });
      };
      leases.set(volume, await this.rewrite(group, volume, write));
    }
    return { ...group, leases };
  }

  private async rewrite(group: Group, volume: string, write: (own: Lease) => Promise<Lease | undefined>) {
    const known = group.leases.get(volume);
    const isMember = (own: Lease) =>
      linksOf(own).includes(group.name) || (linksOf(own).length > 0 && own.spec?.renewTime === known?.spec?.renewTime);
    for (let tries = 0; tries < TRIES; tries++) {
      const own = tries === 0 ? known : await this.writer.read(volume);
      if (!own || !isMember(own)) break;
      // A node writes the record before the mirrors. If that is unchanged, a user has raised the mirror's term.
      if (termOf(own) > termOf(group.lease) && !(await this.isCurrent(group))) break;
      const written = await write(own);
      if (written) return written;
    }
    throw new VolumeError(`the write lease of volume ${volume} was changed meanwhile`);
  }

  private async isCurrent({ name, lease }: Group): Promise<boolean> {
    return (await this.writer.read(name))?.metadata.resourceVersion === lease?.metadata.resourceVersion;
  }

  private hold(volume: string, own: Lease | undefined, record: Lease, mirror: Mirror) {
    const { links, lineage, tornFrom = '' } = mirror;
    const term = termOf(record);
    const cleared = { [COPIED_AT]: '', [UNCHANGED]: '', [GIVE_UP]: '' };
    const left = record.metadata.annotations?.[LEFT_BEHIND] ?? '';
    return this.writer.hold(volume, own, {
      term,
      lineage,
      least: beyond(term),
      isQuiet: true,
      isUnfenced: isUnfenced(record),
      links: othersIn(links, volume),
      notes: { ...cleared, [LEFT_BEHIND]: left, [TORN_FROM]: tornFrom },
    });
  }
}

/** Unlike `Promise.all`, it leaves no work running when it rejects. */
export async function allEnded(work: readonly Promise<unknown>[]): Promise<void> {
  await Promise.allSettled(work);
  await Promise.all(work);
}
