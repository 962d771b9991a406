/** What a peer remembers of a deleted namespace, and where the data of its claims is now. Pure. */
import { isReclaimedByDeletion } from '../storage/reclaim.js';
import type { TrashRecord } from '../storage/trash.js';
import type { Stored } from '../object.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../types/core-v1.js';

export const DELETED_NAMESPACES_PATH = '/skein/v1/deleted-namespaces/';

/** On a namespace that `skein undelete` created: the uid of the deleted one. */
export const UNDELETED = 'skein.dev/undeleted';

export interface DeletedNamespace {
  /** The revision at which the deletion began. The objects were still whole then. */
  readonly revision: number;
  readonly objects: readonly { readonly group: string; readonly resource: string; readonly name: string }[];
}

export type ClaimSource<Entry> =
  | { readonly type: 'unbound' | 'reclaiming' | 'missing' }
  | { readonly type: 'retained'; readonly volume: Stored<PersistentVolume> }
  | { readonly type: 'trash'; readonly entry: Entry };

/** Data is matched by the claim's uid, because its name may have been used before and since. */
export function sourceOf<Entry extends TrashRecord>(
  { metadata, spec }: PersistentVolumeClaim,
  volumes: readonly Stored<PersistentVolume>[],
  trash: readonly Entry[],
): ClaimSource<Entry> {
  if (!spec?.volumeName) return { type: 'unbound' };
  const volume = volumes.find(
    (one) => one.metadata.name === spec.volumeName && one.spec?.claimRef?.uid === metadata.uid,
  );
  if (volume) {
    const isGoing =
      volume.metadata.deletionTimestamp || (isReclaimedByDeletion(volume) && volume.status?.phase !== 'Failed');
    return isGoing ? { type: 'reclaiming' } : { type: 'retained', volume };
  }
  const entries = trash.filter(
    ({ claim, cause, volume: name }) => cause === 'deleted' && claim?.uid === metadata.uid && name === spec.volumeName,
  );
  // Only a copy has a note, which says that it may lack the last writes.
  const entry = entries.find(({ note }) => note === undefined) ?? entries[0];
  return entry ? { type: 'trash', entry } : { type: 'missing' };
}
