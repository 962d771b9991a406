/**
 * Forms and dissolves groups, and keeps the members' Leases in step with the record (ADR 74). An agent
 * can die between any two of them: each volume is then either a member or on its own, and has the same holder.
 *
 * A mirror is quiet and names a snapshot that no machine has. So a volume that has left its group is taken only after a
 * challenge, and only from a copy that was made since.
 */
import {
  COPIED_AT,
  FOLLOWERS,
  GIVE_UP,
  GROUP,
  groupOf,
  isMemberOf,
  LEFT_BEHIND,
  markOf,
  UNCHANGED,
} from '../../../api/storage/lease-notes.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import { VolumeError } from '../volume-error.js';
import { viewOf, type Group } from './groups.js';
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

const ownershipOf = (lease: Lease | undefined) =>
  [stateOf(lease), lastHolderOf(lease), termOf(lease), groupOf(lease).length > 0].join();

/** The members whose Leases say something else than the record about who owns them. */
export const unmirrored = ({ volumes, leases, lease }: Group): string[] =>
  volumes.slice(1).filter((volume) => ownershipOf(leases.get(volume)) !== ownershipOf(lease));

export class GroupWriter {
  constructor(private readonly writer: LeaseWriter) {}

  /** The record lists the members first, and each then joins by a write to its own Lease. */
  async form(
    singles: readonly Group[],
    disks: ReadonlyMap<string, Disk>,
    { id, ...terms }: { term: number; id: string; least: SnapshotNumber; isUnfenced: boolean },
  ): Promise<void> {
    const [first, ...rest] = singles;
    if (!first) return;
    const volumes = singles.map(({ name }) => name);
    const record = await this.writer.hold(first.name, first.lease, {
      ...terms,
      lineage: lineageFrom(disks.get(first.name), terms.term, id),
      mark: `${first.name} ${terms.term}`,
      notes: { [GROUP]: othersIn(volumes, first.name), [FOLLOWERS]: '' },
    });
    if (!record) return;
    await allEnded(rest.map(({ name, lease }) => this.hold(name, lease, record, volumes, disks.get(name))));
  }

  /**
   * The mirrors get the newest head, and one write to the record then ends the group. Unless it is final, the Leases
   * go on naming each other, so that they are copied together and grouped again even after a crash.
   */
  async dissolve(group: Group, staysUnfenced: boolean, isFinal: boolean): Promise<void> {
    const { name, lease, volumes } = group;
    if (!lease) return;
    const siblings = isFinal ? [] : volumes;
    await allEnded(
      volumes.slice(1).map((one) => this.rewrite(group, one, (own) => this.hold(one, own, lease, siblings))),
    );
    const terms = {
      term: termOf(lease),
      lineage: lineageOf(lease),
      least: beyond(termOf(lease)),
      isUnfenced: staysUnfenced,
    };
    await this.writer.hold(name, lease, { ...terms, notes: { [GROUP]: othersIn(siblings, name) } });
  }

  /** Resolves with the group once all its Leases agree. A held record of a new term needs the disks. */
  async mirror(group: Group, disks?: ReadonlyMap<string, Disk>): Promise<Group> {
    const { lease: record, volumes } = group;
    if (!record) return group;
    const leases = new Map(group.leases);
    const write = async (volume: string) => {
      const written = await this.rewrite(group, volume, (own) =>
        record.spec?.holderIdentity
          ? this.hold(volume, own, record, volumes, disks?.get(volume))
          : this.writer.release(volume, releasedMirror(own, viewOf(record, own), othersIn(volumes, volume))),
      );
      leases.set(volume, written);
    };
    await allEnded(unmirrored(group).map(write));
    return { ...group, leases };
  }

  private async rewrite(group: Group, volume: string, write: (own: Lease) => Promise<Lease | undefined>) {
    for (let tries = 0; tries < TRIES; tries++) {
      const own = tries === 0 ? group.leases.get(volume) : await this.writer.read(volume);
      if (!own || !isMemberOf(volume, own, group.lease) || termOf(own) > termOf(group.lease)) break;
      const written = await write(own);
      if (written) return written;
    }
    throw new VolumeError(`the write lease of volume ${volume} was changed meanwhile`);
  }

  private hold(volume: string, own: Lease | undefined, record: Lease, volumes: readonly string[], disk?: Disk) {
    const term = termOf(record);
    const id = lineageOf(record).at(-1)?.id ?? '';
    const cleared = { [COPIED_AT]: '', [UNCHANGED]: '', [FOLLOWERS]: '', [GIVE_UP]: '' };
    const left = record.metadata.annotations?.[LEFT_BEHIND] ?? '';
    return this.writer.hold(volume, own, {
      term,
      lineage: disk && termOf(own) < term ? lineageFrom(disk, term, id) : lineageOf(viewOf(record, own)),
      least: beyond(term),
      isQuiet: true,
      isUnfenced: isUnfenced(record),
      mark: markOf(record),
      notes: { ...cleared, [GROUP]: othersIn(volumes, volume), [LEFT_BEHIND]: left },
    });
  }
}

/** Unlike `Promise.all`, it leaves no work running when it rejects. */
export async function allEnded(work: readonly Promise<unknown>[]): Promise<void> {
  await Promise.allSettled(work);
  await Promise.all(work);
}
