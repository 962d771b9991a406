/** How much longer than usual a peer's event loop may stand, because collecting a large heap takes longer. */
import { getHeapStatistics } from 'node:v8';

/** About what 3,000 pods with their Events take. */
const SMALL_HEAP_MIB = 150;
/** A collection takes about a quarter of this on an idle core, and a busy machine gives the agent less than one. */
const MS_PER_MIB = 12;

/** All peers hold the same objects, so this one's heap stands for the others'. */
export const heapPauseMs = (heapBytes = getHeapStatistics().used_heap_size): number =>
  Math.max(0, Math.round((heapBytes / 2 ** 20 - SMALL_HEAP_MIB) * MS_PER_MIB));
