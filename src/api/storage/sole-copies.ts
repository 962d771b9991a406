/** Which machine holds data that no other machine has. Pure. */
import type { DeepReadonly } from '../object.js';
import type { PersistentVolume } from '../types/core-v1.js';
import { annotationOf, BEHIND, nodesOfVolume, SKEIN_DRIVER } from './claims.js';
import { isBeingReclaimed } from './reclaim.js';

/**
 * The node with the only current copy of one of skein's volumes; undefined if there are several, and for other volumes.
 */
export function soleHolderOf(volume: DeepReadonly<PersistentVolume>): string | undefined {
  if (volume.spec?.csi?.driver !== SKEIN_DRIVER || isBeingReclaimed(volume)) return undefined;
  const behind = new Set(annotationOf(volume, BEHIND)?.split(','));
  const current = nodesOfVolume(volume).filter((node) => !behind.has(node));
  return current.length === 1 ? current[0] : undefined;
}
