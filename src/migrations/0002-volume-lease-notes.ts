/**
 * Volume Leases as 0.3.0 and its predecessors left them.
 *
 * A release that did not know a note kept it when it renewed the Lease. Such notes name another `renewTime`, and go.
 *
 * 0.3.0 gave each volume of a pod a Lease of its own. A copy could take one while the last holder goes on with another,
 * so those that were never released are marked as torn: they wait for that holder, who removes the mark, or for a user.
 */
import type { Stored } from '../api/object.js';
import { LEASES } from '../api/resource.js';
import type { Lease } from '../api/types/coordination-v1.js';
import type { Change, ObjectPart, Objects } from './migration.js';

const PREFIX = 'volume-';
const key = (note: string) => `volumes.skein.dev/${note}`;
const noteOf = (lease: Lease | undefined, note: string) => lease?.metadata.annotations?.[key(note)];
const listOf = (lease: Lease | undefined, note: string) => noteOf(lease, note)?.split(',') ?? [];

const lastHolderOf = (lease: Lease | undefined) => lease?.spec?.holderIdentity || noteOf(lease, 'last-holder');
const isOpen = (lease: Lease | undefined) =>
  Boolean(lease?.spec?.holderIdentity) || noteOf(lease, 'incomplete') === 'true';

/** Each note, with the note and the word that have its time. */
const TIMED = [
  ['instance', 'instance', 1],
  ['unfenced', 'instance', 1],
  ['quiet', 'quiet', 0],
  ['links', 'links', 0],
] as const;

function staleNotesOf(lease: Lease): string[] {
  // An instance without a time is of level 2.
  if (noteOf(lease, 'instance')?.includes(' ') === false) return [];
  const renewedMs = Date.parse(lease.spec?.renewTime ?? '');
  return TIMED.flatMap(([note, timed, word]) =>
    noteOf(lease, note) === undefined || Date.parse(noteOf(lease, timed)?.split(' ')[word] ?? '') === renewedMs
      ? []
      : note,
  );
}

const hasLinks = (lease: Lease) => noteOf(lease, 'links') !== undefined && !staleNotesOf(lease).includes('links');

const leasesOf = (objects: Objects) =>
  new Map(
    objects(LEASES)
      .filter(({ metadata }) => metadata.name.startsWith(PREFIX))
      .map((lease) => [lease.metadata.name.slice(PREFIX.length), lease]),
  );

/** The volumes that belong with this one, and have no record in common with it. */
const siblingsOf = (volume: string, leases: ReadonlyMap<string, Lease>) =>
  listOf(leases.get(volume), 'group').filter((other) => {
    const [own, theirs] = [leases.get(volume), leases.get(other)];
    return own && theirs && listOf(theirs, 'group').includes(volume) && !(hasLinks(own) && hasLinks(theirs));
  });

/** Whether a node has taken the one in a failover that the other has yet to follow. */
const awaits = (taken: Lease | undefined, volume: string, lease: Lease | undefined) =>
  listOf(taken, 'followers').includes(volume) && lastHolderOf(taken) !== lastHolderOf(lease);

function migrated(volume: string, lease: Stored<Lease>, leases: ReadonlyMap<string, Lease>): Change[] {
  const stale = staleNotesOf(lease).map(key);
  const apart = siblingsOf(volume, leases).filter((other) => isOpen(leases.get(other)));
  const isTorn = isOpen(lease) && apart.length > 0 && noteOf(lease, 'torn-from') === undefined;
  if (stale.length === 0 && !isTorn) return [];
  const kept = Object.entries(lease.metadata.annotations ?? {}).filter(([name]) => !stale.includes(name));
  const annotations = { ...Object.fromEntries(kept), ...(isTorn && { [key('torn-from')]: apart.join() }) };
  return [{ verb: 'update', resource: LEASES, object: { ...lease, metadata: { ...lease.metadata, annotations } } }];
}

export const objects: ObjectPart = {
  reads: [{ resource: LEASES, namespace: 'kube-system' }],
  plan(found) {
    const leases = leasesOf(found);
    return [...leases].flatMap(([volume, lease]) => migrated(volume, lease, leases));
  },
  obstacles(found) {
    const leases = leasesOf(found);
    return [...leases].flatMap(([volume, lease]) =>
      siblingsOf(volume, leases)
        .filter((other) => awaits(leases.get(other), volume, lease))
        .map(
          (other) =>
            `volume ${volume} has yet to follow volume ${other} to node ${lastHolderOf(leases.get(other))}: start that node and their pod, or delete their claims`,
        ),
    );
  },
};
