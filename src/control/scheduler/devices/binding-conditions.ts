/** Pure: whether the devices of a claim are ready for their pod to be bound (KEP-5007). */
import { resultsOf } from '../../../api/devices/claims.js';
import type { ResourceClaim } from '../../../api/types/resource-v1.js';
import { shareIdOf } from '../../../api/validation/devices/claim-status.js';

/** Counted from the allocation, as upstream's default. */
export const BINDING_TIMEOUT_MS = 600_000;

export function bindingStateOf(claim: ResourceClaim, nowMs: number): 'ready' | 'waiting' | 'failed' {
  let waits = false;
  for (const result of resultsOf(claim)) {
    const { conditions = [] } = claim.status?.devices?.find((device) => shareIdOf(device) === shareIdOf(result)) ?? {};
    const isTrue = (type: string) => conditions.some((one) => one.type === type && one.status === 'True');
    if (result.bindingFailureConditions?.some(isTrue)) return 'failed';
    waits ||= !(result.bindingConditions ?? []).every(isTrue);
  }
  if (!waits) return 'ready';
  return nowMs - Date.parse(claim.status?.allocation?.allocationTimestamp ?? '') >= BINDING_TIMEOUT_MS
    ? 'failed'
    : 'waiting';
}
