/**
 * Which volumes have one owner (ADR 74). The Lease of the first by name is their group's record: it lists the others,
 * and it alone says who owns them. The Lease of each other member only names that record. Pure.
 */
import type { DeepReadonly } from '../object.js';
import { linksOf } from '../previous-release.js';
import type { Lease } from '../types/coordination-v1.js';
import { INSTANCE, MAX_GROUP, MEMBERS, RECORD } from './lease-notes.js';

type Noted = DeepReadonly<Lease> | undefined;
type LeaseOf = (volume: string) => Noted;

/** Resolving a group asks each of its Leases many times. */
const parsed = new WeakMap<object, { readonly members: readonly string[]; readonly records: readonly string[] }>();

/** By member, the text of its lineage. */
export function memberLineagesOf(lease: Noted): ReadonlyMap<string, string> {
  const entries = lease?.metadata.annotations?.[MEMBERS]?.split(' ', MAX_GROUP).filter(Boolean) ?? [];
  return new Map(entries.map((entry) => entry.split('=', 2)).map(([volume = '', lineage = '']) => [volume, lineage]));
}

function namesIn(lease: Noted) {
  if (!lease || parsed.has(lease)) return lease && parsed.get(lease);
  const links = linksOf(lease);
  const records = lease.metadata.annotations?.[RECORD]?.split(',', MAX_GROUP).filter(Boolean).sort() ?? links;
  const names = { members: links.length > 0 ? links : [...memberLineagesOf(lease).keys()].sort(), records };
  parsed.set(lease, names);
  return names;
}

/** The volumes that a Lease lists, sorted. */
export const membersOf = (lease: Noted): readonly string[] => namesIn(lease)?.members ?? [];

/** The volumes whose records a Lease names, sorted. There are several only while a group is being split. */
export const recordsOf = (lease: Noted): readonly string[] => namesIn(lease)?.records ?? [];

/** Whether a Lease names a record and has no holder, term or lineage of its own. */
export const isPointer = (lease: Noted): boolean =>
  lease?.metadata.annotations?.[RECORD] !== undefined && lease.metadata.annotations[INSTANCE] === undefined;

/**
 * The volume whose Lease says who owns this one. A volume belongs to the record that it names if that lists it, so
 * nobody gains a say over a volume by naming it. A record that has joined another takes its members along.
 */
export function recordNameOf(volume: string, leaseOf: LeaseOf): string {
  if (recordsOf(leaseOf(volume)).every((one) => one > volume)) return volume;
  const records = new Map<string, string>();
  const resolve = (name: string): string => {
    const known = records.get(name);
    // Only forged notes lead through more Leases.
    if (known !== undefined || records.size > 2 * MAX_GROUP) return known ?? name;
    records.set(name, name);
    const lists = (one: string) => membersOf(leaseOf(one)).includes(name);
    const first = recordsOf(leaseOf(name)).find((one) => one < name && lists(one) && lists(resolve(one)));
    const record = first === undefined ? name : resolve(first);
    records.set(name, record);
    return record;
  };
  return resolve(volume);
}

/** All volumes of this one's group, sorted, so that the first has the record. */
export function groupOf(volume: string, leaseOf: LeaseOf): [string, ...string[]] {
  const name = recordNameOf(volume, leaseOf);
  return [name, ...membersOf(leaseOf(name)).filter((one) => one !== name && recordNameOf(one, leaseOf) === name)];
}

/** Whether the garbage collector has kept a record for its other members, although its own volume is deleted. */
export function outlivesVolume(lease: Noted, volume: string): boolean {
  const owners = lease?.metadata.ownerReferences ?? [];
  return owners.length > 0 && owners.every(({ name }) => name !== volume);
}
