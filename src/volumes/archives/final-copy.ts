/** Which snapshot may be saved in place of a volume that this machine does not have. Pure. */
import type { Lease } from '../../api/types/coordination-v1.js';
import { handedOverAt, lineageOf } from '../replicated/lease-plan.js';
import { isOfOtherTerm, positionOf, type Lineage } from '../replicated/lineage.js';
import { compareNumbers, newestOf, type SnapshotNumber } from '../replicated/snapshot-number.js';

/** Any copy but the final one is used only if the caller accepts that. */
export function copyToSave(
  lease: Lease | undefined,
  here: { readonly snapshots: readonly SnapshotNumber[]; readonly lineage: Lineage },
  orOutdated: boolean,
): SnapshotNumber | undefined {
  const isFinal = (number: SnapshotNumber) => lease !== undefined && hasAllData(lease, number, here.lineage);
  return here.snapshots.find(isFinal) ?? (orOutdated ? newestOf(here.snapshots) : undefined);
}

/**
 * Returns false if the volume was released because its pool failed, or if the number belongs to other data on this
 * disk.
 */
function hasAllData(lease: Lease, number: SnapshotNumber, onDisk: Lineage): boolean {
  const final = handedOverAt(lease);
  if (!final || compareNumbers(number, final) !== 0) return false;
  return !isOfOtherTerm(lineageOf(lease), positionOf(onDisk, number));
}
