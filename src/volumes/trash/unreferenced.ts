/**
 * Finds the volumes of this machine that have data but no object: the losing side of a claim that was provisioned
 * twice, a volume whose PersistentVolume only removed peers knew, or a retained one whose PersistentVolume was deleted.
 *
 * They are only reported. The objects here may be outdated, so nothing is moved or erased unless an administrator asks.
 */
import { ANNOTATION, annotationOf, nodesOfVolume, SKEIN_DRIVER } from '../../api/storage/claims.js';
import { isStaged } from '../../api/storage/staging.js';
import { isTrashId } from '../../api/storage/trash.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../api/types/core-v1.js';
import type { Lister } from '../../client/informer.js';
import { originOf } from './origin.js';
import type { Entry } from './purge-plan.js';
import type { TrashDisk } from './trash-disk.js';
import { isScratch } from './trash.js';

export const UNREFERENCED = 'Unreferenced';

type Cache<T extends PersistentVolume | PersistentVolumeClaim> = Lister<T> & { readonly hasSynced: boolean };

export interface UnreferencedDeps {
  readonly disk: TrashDisk;
  readonly volumes: Cache<PersistentVolume>;
  readonly claims: Cache<PersistentVolumeClaim>;
}

/** Each is described as an entry that was set aside, with the name of its volume as its id. */
export async function findUnreferenced(deps: UnreferencedDeps, node: string): Promise<Entry[]> {
  const { disk, volumes, claims } = deps;
  if (!volumes.hasSynced || !claims.hasSynced) return [];
  const names = await disk.volumes();
  if (names.length === 0) return [];
  const referenced = referencedOn(node, deps);
  const entries: Entry[] = [];
  for (const volume of names) {
    if (referenced.has(volume) || isScratch(volume) || !isTrashId(volume)) continue;
    const found = await disk.inspect(volume);
    if (!found || found.isEmpty) continue;
    const namesake = volumes.get('', volume);
    const claim = originOf(namesake, claims);
    const note = namesake
      ? `The PersistentVolume of this name has its data on ${nodesOfVolume(namesake).join(' and ') || 'another system'}.`
      : isStaged(volume)
        ? 'A restore has staged it. It is not needed once no restore is unfinished.'
        : 'No PersistentVolume refers to it.';
    const why = { cause: 'set-aside', reason: UNREFERENCED, note, ...(claim ? { claim } : {}) } as const;
    entries.push({ id: volume, area: found.area, volume, ...why, trashedAt: '', agedMs: 0 });
  }
  return entries;
}

function referencedOn(node: string, { volumes, claims }: UnreferencedDeps): Set<string> {
  const names = new Set<string>();
  for (const volume of volumes.list()) {
    const { csi } = volume.spec ?? {};
    const homes = nodesOfVolume(volume);
    if (csi?.driver === SKEIN_DRIVER && (homes.length === 0 || homes.includes(node))) names.add(csi.volumeHandle);
  }
  // The data is made before its PersistentVolume.
  for (const claim of claims.list()) {
    const name = `pvc-${claim.metadata.uid}`;
    const isWaiting = claim.status?.phase !== 'Lost' && !volumes.get('', name);
    if (isWaiting && annotationOf(claim, ANNOTATION.selectedNode) === node) names.add(name);
  }
  return names;
}
