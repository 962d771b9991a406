/** Which snapshot may be saved in place of a volume that this machine does not have. Pure. */
import type { Lease } from '../../../api/types/coordination-v1.js';
import { finalSnapshotOf } from '../replicated/lease-plan.js';
import { compareNumbers, newestOf, type SnapshotNumber } from '../replicated/snapshot-number.js';

/** The final copy of a volume that nobody holds has all of its data. Any other is used only if the caller accepts that. */
export function copyToSave(
  lease: Lease | undefined,
  here: readonly SnapshotNumber[],
  orOutdated: boolean,
): SnapshotNumber | undefined {
  const final = lease && !lease.spec?.holderIdentity ? finalSnapshotOf(lease) : undefined;
  return here.find((one) => final && compareNumbers(one, final) === 0) ?? (orOutdated ? newestOf(here) : undefined);
}
