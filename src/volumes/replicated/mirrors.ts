/**
 * Groups in the layout of {@link isPreviousLayout}. The Lease of each member mirrors the owner and the term of the
 * record, and has the member's lineage. It becomes the record if that is deleted. Pure.
 */
import { groupNotes, isPreviousLayout, linksOf } from '../../api/previous-release.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import type { Group } from './group.js';
import {
  FINAL_SNAPSHOT,
  INCOMPLETE,
  LAST_HOLDER,
  lastHolderOf,
  LINEAGE,
  lineageOf,
  stateOf,
  termOf,
  viewOf,
} from './lease-plan.js';

const othersIn = ({ volumes }: Group, volume: string) => volumes.filter((one) => one !== volume).join();

const ownershipOf = (lease: Lease | undefined) => [stateOf(lease), lastHolderOf(lease), termOf(lease)].join();

/** The members whose Leases say something else than the record about who owns them, or who belongs to the group. */
export const unmirrored = (group: Group): string[] =>
  (isPreviousLayout(group.lease) ? group.volumes.slice(1) : []).filter((volume) => {
    const own = group.leases.get(volume);
    return ownershipOf(own) !== ownershipOf(group.lease) || linksOf(own).join() !== othersIn(group, volume);
  });

/** The members that link only to their former record. They leave the group if that is deleted, without any write. */
export const indirectIn = ({ name, leases, volumes }: Group): string[] =>
  volumes.slice(1).filter((one) => isPreviousLayout(leases.get(one)) && !linksOf(leases.get(one)).includes(name));

/** The record as it applies to a member. One that has just come along with its former record has that one's lineage. */
export function mirroredView(group: Group, volume: string): Lease | undefined {
  const own = group.leases.get(volume);
  const first = linksOf(own).find((one) => one < volume && group.volumes.includes(one));
  const record = first === undefined ? group.lease : mirroredView(group, first);
  return record && own ? viewOf(record, lineageOf(own), termOf(own)) : record;
}

/** A member's own Lease after the release of its group's record. */
export function releasedMirror(group: Group, volume: string, own: Lease): Lease {
  const record = mirroredView(group, volume);
  const copied = [LAST_HOLDER, FINAL_SNAPSHOT, LINEAGE, INCOMPLETE];
  const notes = Object.entries(record?.metadata.annotations ?? {}).filter(([name]) => copied.includes(name));
  const annotations = { ...Object.fromEntries(notes), ...groupNotes(othersIn(group, volume), own.spec?.renewTime) };
  const spec = { ...own.spec, holderIdentity: '', leaseTransitions: termOf(record) };
  return { ...own, metadata: { ...own.metadata, annotations }, spec };
}
