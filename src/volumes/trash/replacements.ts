/** Which entries of the trash wait for the data that is to replace them. Those are not erased for room. Pure. */
import { isFullyBound, nodesOfVolume, soundHomesOf } from '../../api/storage/claims.js';
import { reportsOf } from '../../api/storage/holder-reports.js';
import type { TrashOrigin, TrashRecord } from '../../api/storage/trash.js';
import type { PersistentVolume } from '../../api/types/core-v1.js';
import type { UnreferencedDeps } from './unreferenced.js';

type Caches = Pick<UnreferencedDeps, 'claims' | 'volumes'>;

export function awaitsReplacement(entry: TrashRecord, { claims, volumes }: Caches, node: string): boolean {
  if (entry.awaitsSuccessor && entry.claim) return !claims.hasSynced || !hasSuccessor(entry.claim, claims);
  if (entry.cause !== 'set-aside') return false;
  const volume = volumes.get('', entry.volume);
  return !volumes.hasSynced || (volume !== undefined && isUnderRepair(volume, node));
}

/** The claims of one restore count together, because a part of the old data is of no use with the rest of the new. */
function hasSuccessor({ namespace, name, uid }: TrashOrigin, claims: Caches['claims']): boolean {
  const successor = claims.get(namespace, name);
  const source = successor?.spec?.dataSourceRef;
  if (!source || successor.metadata.uid === uid) return false;
  return claims
    .list()
    .filter(({ metadata, spec }) => metadata.namespace === namespace && spec?.dataSourceRef?.name === source.name)
    .every(isFullyBound);
}

/** After a failover or a repair, this machine lacks its new copy, or a machine that should have the data lacks it. */
function isUnderRepair(volume: PersistentVolume, node: string): boolean {
  const homes = nodesOfVolume(volume);
  if (homes.includes(node) && !soundHomesOf(volume).includes(node)) return true;
  return homes.some((home) => reportsOf(volume).get(home)?.fault !== undefined);
}
