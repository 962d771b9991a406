/** Which machine holds data that no other machine has. Pure. */
import type { DeepReadonly } from '../object.js';
import type { PersistentVolume } from '../types/core-v1.js';
import { SKEIN_DRIVER, usableCopies } from './claims.js';
import { isBeingReclaimed } from './reclaim.js';

/**
 * The node with the only current copy of one of skein's volumes; undefined if there are several, and for other volumes.
 */
export function soleHolderOf(volume: DeepReadonly<PersistentVolume>): string | undefined {
  if (volume.spec?.csi?.driver !== SKEIN_DRIVER || isBeingReclaimed(volume)) return undefined;
  const current = usableCopies(volume, () => true);
  return current.length === 1 ? current[0] : undefined;
}
