/** Pure: the devices picked for a claim as its `status.allocation`. */
import type { NodeSelector, NodeSelectorRequirement } from '../../../api/types/core-v1.js';
import type {
  AllocationResult,
  DeviceAllocationConfiguration,
  DeviceClass,
  DeviceRequestAllocationResult,
  ResourceClaim,
} from '../../../api/types/resource-v1.js';
import type { Pick } from './allocator.js';

export interface ResultContext {
  readonly nodeName: string;
  /** RFC 3339 */
  readonly now: string;
  readonly classOf: (name: string) => DeviceClass | undefined;
  readonly newId: () => string;
}

export function allocationOf(claim: ResourceClaim, all: readonly Pick[], context: ResultContext): AllocationResult {
  const picks = all.filter(({ request }) => request.claim === claim);
  const results = picks.map((pick) => resultOf(pick, context));
  const config = configurationOf(claim, picks, context);
  const nodeSelector = nodeSelectorOf(picks, context.nodeName);
  return {
    devices: { ...(results.length > 0 ? { results } : {}), ...(config.length > 0 ? { config } : {}) },
    ...(nodeSelector ? { nodeSelector } : {}),
    allocationTimestamp: context.now,
  };
}

function resultOf({ device, shares, alternative }: Pick, { newId }: ResultContext): DeviceRequestAllocationResult {
  const { adminAccess, tolerations } = alternative.request;
  const { name, allowMultipleAllocations, bindingConditions, bindingFailureConditions } = device.spec;
  const consumedCapacity = Object.fromEntries(shares.map((share) => [share.name, share.amount.toString()]));
  return {
    request: alternative.name,
    driver: device.driver,
    pool: device.pool.name,
    device: name,
    ...(adminAccess ? { adminAccess } : {}),
    ...(tolerations?.length ? { tolerations } : {}),
    ...(bindingConditions?.length && bindingFailureConditions ? { bindingConditions, bindingFailureConditions } : {}),
    ...(allowMultipleAllocations ? { shareID: newId() } : {}),
    ...(shares.length > 0 ? { consumedCapacity } : {}),
  };
}

/** The classes' first: drivers let later entries override earlier ones. */
function configurationOf(claim: ResourceClaim, picks: readonly Pick[], { classOf }: ResultContext) {
  const byClass = new Map<string, Set<string>>();
  for (const { alternative } of picks) {
    const { deviceClassName } = alternative.request;
    byClass.set(deviceClassName, (byClass.get(deviceClassName) ?? new Set<string>()).add(alternative.name));
  }
  const chosen = new Set(picks.flatMap(({ request, alternative }) => [request.name, alternative.name]));
  const own = (claim.spec?.devices?.config ?? []).filter(
    ({ requests = [] }) => requests.length === 0 || requests.some((name) => chosen.has(name)),
  );
  return [
    ...[...byClass].flatMap(([name, requests]) =>
      (classOf(name)?.spec?.config ?? []).map((one): DeviceAllocationConfiguration => ({
        source: 'FromClass',
        requests: [...requests],
        ...one,
      })),
    ),
    ...own.map((one): DeviceAllocationConfiguration => ({ source: 'FromClaim', ...one })),
  ];
}

/** The nodes that reach all of the devices; undefined for every node. */
function nodeSelectorOf(picks: readonly Pick[], nodeName: string): NodeSelector | undefined {
  const selectors = picks.flatMap(({ device }) => device.nodeSelector ?? []);
  // Selectors of several terms have no short intersection.
  const isLocal =
    picks.some(({ device }) => device.nodeName || device.spec.bindsToNode) ||
    selectors.some(({ nodeSelectorTerms }) => nodeSelectorTerms.length > 1);
  if (isLocal)
    return { nodeSelectorTerms: [{ matchFields: [{ key: 'metadata.name', operator: 'In', values: [nodeName] }] }] };
  if (selectors.length === 0) return undefined;
  const merged = (key: 'matchExpressions' | 'matchFields') => {
    const all = selectors.flatMap(
      ({ nodeSelectorTerms }): NodeSelectorRequirement[] => nodeSelectorTerms[0]?.[key] ?? [],
    );
    return all.length > 0 ? { [key]: [...new Map(all.map((one) => [JSON.stringify(one), one])).values()] } : {};
  };
  return { nodeSelectorTerms: [{ ...merged('matchExpressions'), ...merged('matchFields') }] };
}
