/**
 * Makes the record of each group of volumes the only one. It gets the list of its members with their lineages, and
 * their Leases, which mirrored it, become pointers. The notes of every held Lease lose their times.
 *
 * Holders go on meanwhile: a write from here fails if they have written since, and they read the Lease again if theirs
 * fails. The record comes first. Until it is written, another node could take it without a member that has just joined.
 */
import type { Stored } from '../api/object.js';
import { LEASES } from '../api/resource.js';
import type { Lease } from '../api/types/coordination-v1.js';
import type { Change, ObjectPart } from './migration.js';

type Leases = ReadonlyMap<string, Stored<Lease>>;

const PREFIX = 'volume-';
const MAX_TERMS = 16;
const key = (note: string) => `volumes.skein.dev/${note}`;
const noteOf = (lease: Lease | undefined, note: string) => lease?.metadata.annotations?.[key(note)];
const termOf = (lease: Lease | undefined) => lease?.spec?.leaseTransitions ?? 0;

const isDue = (lease: Lease | undefined) =>
  noteOf(lease, 'links') !== undefined || noteOf(lease, 'instance')?.includes(' ') === true;

const linksOf = (lease: Lease | undefined) => noteOf(lease, 'links')?.split(' ')[1]?.split(',').sort() ?? [];
const listedBy = (lease: Lease | undefined) =>
  noteOf(lease, 'members')
    ?.split(' ')
    .map((entry) => entry.split('=')[0]) ?? linksOf(lease);
const namedBy = (lease: Lease | undefined) => noteOf(lease, 'record')?.split(',').sort() ?? linksOf(lease);

/** By volume, the volume with its record. A volume names only volumes before it. */
function recordsIn(leases: Leases): Map<string, string> {
  const records = new Map<string, string>();
  for (const volume of [...leases.keys()].sort()) {
    const lists = (one = '') => listedBy(leases.get(one)).includes(volume);
    const first = namedBy(leases.get(volume)).find((one) => one < volume && lists(one) && lists(records.get(one)));
    records.set(volume, records.get(first ?? '') ?? volume);
  }
  return records;
}

function termsOf(lease: Lease | undefined): string[] {
  const terms = noteOf(lease, 'lineage')?.split(',') ?? [];
  return Number.parseInt(terms.at(-1) ?? '') === termOf(lease) ? terms : [];
}

/** A mirror has the lineage up to its own term, and the first Lease that it links to has the rest. */
function lineageOf(volume: string, group: readonly string[], leases: Leases): string[] {
  const own = leases.get(volume);
  const first = linksOf(own).find((one) => one < volume && group.includes(one));
  if (first === undefined) return termsOf(own);
  const before = lineageOf(first, group, leases);
  const common = before.filter((term) => Number.parseInt(term) >= termOf(own));
  return common.length > 0 ? [...termsOf(own).slice(0, -1), ...common].slice(-MAX_TERMS) : before;
}

function asRecord(lease: Stored<Lease>, group: readonly string[], leases: Leases): Lease {
  const [quiet, unfenced] = [noteOf(lease, 'quiet'), noteOf(lease, 'unfenced')];
  const notes = {
    links: '',
    group: '',
    followers: '',
    instance: noteOf(lease, 'instance')?.split(' ')[0],
    quiet: quiet !== undefined && 'true',
    unfenced: unfenced !== undefined && 'true',
    // Beside these marks, the note itself named a snapshot that no machine has.
    'least-snapshot': quiet?.split(' ')[1] ?? unfenced ?? noteOf(lease, 'least-snapshot'),
    members: group
      .slice(1)
      .map((one) => `${one}=${lineageOf(one, group, leases).join()}`)
      .join(' '),
  };
  const annotations = { ...lease.metadata.annotations };
  for (const [note, value] of Object.entries(notes))
    if (value) annotations[key(note)] = value;
    else delete annotations[key(note)];
  const owners = group.flatMap((one) => leases.get(one)?.metadata.ownerReferences ?? []);
  // A record that has no owner of its own would pass for that of a deleted volume.
  const ownerReferences = lease.metadata.ownerReferences?.length ? { ownerReferences: owners } : {};
  return { ...lease, metadata: { ...lease.metadata, annotations, ...ownerReferences } };
}

function asPointer(lease: Stored<Lease>, record: string): Lease {
  const giveUp = noteOf(lease, 'give-up');
  const annotations = { [key('record')]: record, ...(giveUp !== undefined && { [key('give-up')]: giveUp }) };
  return { ...lease, metadata: { ...lease.metadata, annotations }, spec: {} };
}

export const objects: ObjectPart = {
  reads: [{ resource: LEASES, namespace: 'kube-system' }],
  plan(found) {
    const own = found(LEASES).filter(({ metadata }) => metadata.name.startsWith(PREFIX));
    const leases = new Map(own.map((lease) => [lease.metadata.name.slice(PREFIX.length), lease]));
    const records = recordsIn(leases);
    const groups = Map.groupBy(records.keys(), (volume) => records.get(volume) ?? volume);
    // A member that links only to its former record needs that one's list until it is a pointer itself.
    return [...groups].flatMap(([name, group]) =>
      [name, ...group.slice(1).reverse()].flatMap((volume): Change[] => {
        const lease = leases.get(volume);
        if (!lease || !isDue(lease)) return [];
        const object = volume === name ? asRecord(lease, group, leases) : asPointer(lease, name);
        return [{ verb: 'update', resource: LEASES, object }];
      }),
    );
  },
};
