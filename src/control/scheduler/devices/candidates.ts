/** Pure: for each request of a pod's claims, the devices of one node that could serve it, one by one. */
import type { CostBudget } from '../../../api/cel/evaluation.js';
import { tolerates } from '../../../api/devices/claims.js';
import { keyOf } from '../../../api/object.js';
import type { DeviceClass, ExactDeviceRequest, ResourceClaim } from '../../../api/types/resource-v1.js';
import { sharesOf, type Share } from './capacity.js';
import type { DeviceMatcher } from './device-matcher.js';
import type { DeviceUsage } from './device-usage.js';
import type { PoolDevice } from './pools.js';

export interface AllocationContext {
  readonly classOf: (name: string) => DeviceClass | undefined;
  readonly matcher: DeviceMatcher;
  readonly usage: DeviceUsage;
  /** The budgets that all nodes of one decision share: CEL's cost, and the steps of the search. */
  readonly celBudget: CostBudget;
  readonly steps: { left: number };
}

export interface Candidate {
  readonly device: PoolDevice;
  readonly shares: readonly Share[];
}

/** A request, or one subrequest of it. */
export interface Alternative {
  /** `request` or `request/subrequest` */
  readonly name: string;
  readonly request: ExactDeviceRequest;
  readonly count: number;
  readonly candidates: readonly Candidate[];
}

export interface Request {
  readonly claim: ResourceClaim;
  readonly name: string;
  /** The preferred first. */
  readonly alternatives: readonly Alternative[];
}

/** Allocation cannot go on, for a reason that the pod's owner should read. */
export class AllocationError extends Error {
  readonly code = 'ERR_ALLOCATION';
}

/** A selector is wrong. As in Kubernetes, the pod then goes to no node, even if another one has a matching device. */
export class SelectorError extends AllocationError {}

/** Steps that parsing one quantity counts as. */
const QUANTITY_STEPS = 4;

export const GAVE_UP = 'gave up trying to allocate devices: too many combinations';

export function spend({ steps }: AllocationContext, count: number): void {
  steps.left -= count;
  if (steps.left < 0) throw new AllocationError(GAVE_UP);
}

/** Throws {@link AllocationError}. */
export function requestsOf(
  claim: ResourceClaim,
  devices: readonly PoolDevice[],
  context: AllocationContext,
): Request[] {
  return (claim.spec?.devices?.requests ?? []).map(({ name, exactly, firstAvailable = [] }) => {
    const named = exactly
      ? [[name, exactly] as const]
      : firstAvailable.map((one) => [`${name}/${one.name}`, one] as const);
    const alternatives = named.map(([own, request]) => alternativeOf(claim, own, request, devices, context));
    return { claim, name, alternatives };
  });
}

function alternativeOf(
  claim: ResourceClaim,
  name: string,
  request: ExactDeviceRequest,
  devices: readonly PoolDevice[],
  context: AllocationContext,
): Alternative {
  const { matcher, usage, celBudget } = context;
  const fail = (why: string, Kind = AllocationError) => new Kind(`claim ${keyOf(claim)}, request ${name}: ${why}`);
  const deviceClass = context.classOf(request.deviceClassName);
  if (!deviceClass) throw fail(`device class ${request.deviceClassName} does not exist`);
  const selectors = [...(deviceClass.spec?.selectors ?? []), ...(request.selectors ?? [])];
  const wantsAll = request.allocationMode === 'All';
  const isSelected = (device: PoolDevice) =>
    selectors.every(({ cel }) => {
      spend(context, 1);
      const verdict = matcher.matches(cel?.expression ?? '', device, celBudget);
      // A spent budget is not the selector's fault, so the nodes that were found until then still count.
      if (typeof verdict === 'string') throw fail(verdict, celBudget.spent ? AllocationError : SelectorError);
      return verdict;
    });
  const isFree = ({ id, spec }: PoolDevice) =>
    request.adminAccess === true || !(spec.allowMultipleAllocations ? usage.isTakenWhole(id) : usage.isAllocated(id));
  const isTolerated = ({ spec: { taints = [] } }: PoolDevice) =>
    taints.every(
      (taint) =>
        !['NoSchedule', 'NoExecute'].includes(taint.effect) ||
        request.tolerations?.some((one) => tolerates(one, taint)),
    );
  const asked = Object.keys(request.capacity?.requests ?? {}).length;
  const paidShares = (device: PoolDevice) => {
    spend(context, QUANTITY_STEPS * (asked + Object.keys(device.spec.capacity ?? {}).length));
    return sharesOf(device, request.capacity);
  };
  spend(context, 1 + selectors.length + asked + devices.length);
  const fitting = devices.flatMap((device) => {
    const { problem, name: pool } = device.pool;
    if (!wantsAll && (problem !== undefined || !isFree(device))) return [];
    const shares = isSelected(device) ? paidShares(device) : undefined;
    if (shares && problem !== undefined) throw fail(`asks for all devices, but resource pool ${pool} ${problem}`);
    return shares ? { device, shares } : [];
  });
  const candidates = fitting.filter(({ device }) => isFree(device) && isTolerated(device));
  return { name, request, candidates, count: wantsAll ? Math.max(1, fitting.length) : Number(request.count ?? 1) };
}
