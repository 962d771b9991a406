/**
 * A node's part in making a volume larger, as it shows on the claim. A driver's resizer begins no further expansion
 * before that is over. Pure.
 */
import { parseQuantity } from '../../api/quantity.js';
import { capacityOf, grantedOf } from '../../api/storage/claims.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../api/types/core-v1.js';

const CONDITIONS = new Set(['FileSystemResizePending', 'Resizing', 'ControllerResizeError', 'NodeResizeError']);
/** Resizers of Kubernetes 1.32 and later say so, beside the condition (KEP-1790). */
const NODES_TURN = new Set(['NodeResizePending', 'NodeResizeInProgress']);

/** The claim's status once the file system has the volume's size; undefined when it is not the node's turn. */
export function statusWhenExpanded(
  claim: PersistentVolumeClaim,
  volume: PersistentVolume,
): PersistentVolumeClaim['status'] {
  const { allocatedResourceStatuses = {}, conditions = [], ...status } = claim.status ?? {};
  const { storage: turn = '', ...others } = allocatedResourceStatuses;
  const size = capacityOf(volume);
  // The volume may have been read before it grew.
  const isDue = NODES_TURN.has(turn)
    ? size.compare(parseQuantity(status.allocatedResources?.['storage'] ?? 0)) >= 0
    : conditions.some(({ type }) => type === 'FileSystemResizePending') && grantedOf(claim).compare(size) < 0;
  if (!isDue) return undefined;
  return {
    ...status,
    ...(Object.keys(others).length > 0 ? { allocatedResourceStatuses: others } : {}),
    capacity: { ...status.capacity, storage: size.toString() },
    conditions: conditions.filter(({ type }) => !CONDITIONS.has(type)),
  };
}
