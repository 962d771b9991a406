/** Whether a node is large enough for pods, even if it had no others. Pure. */
import { controllerOf } from '../object.js';
import { addTo, amountsOf, raiseTo, sortedNames, type Amounts, type QuantityMap } from '../quota/amounts.js';
import { podRequests } from '../quota/pod-resources.js';
import type { Quantity } from '../quantity.js';
import type { Node, Pod } from '../types/core-v1.js';

const isExtended = (resource: string) => resource.includes('/');

/** What a pod needs of a node's own resources. A ResourceClaim may provide its extended ones. */
export function needsOf({ spec, status }: Pod): Amounts {
  const requests = podRequests(spec);
  return status?.extendedResourceClaimStatus ? new Map([...requests].filter(([name]) => !isExtended(name))) : requests;
}

/** The name that the pods of all revisions of a workload share. Undefined for a pod that nothing keeps running. */
function workloadOf(pod: Pod): string | undefined {
  const { kind, name = '' } = controllerOf(pod) ?? {};
  if (kind === undefined || kind === 'Job') return undefined;
  const suffix = `-${pod.metadata.labels?.['pod-template-hash']}`;
  return `${kind}/${name.endsWith(suffix) ? name.slice(0, -suffix.length) : name}`;
}

/**
 * What a node needs to take these pods over. One pod of each workload counts, so that a rollout changes nothing. Pods
 * that end can take turns.
 */
export function commonNeedsOf(pods: readonly Pod[]): Amounts {
  const byWorkload = new Map<string | undefined, Map<string, Quantity>>();
  for (const pod of pods) {
    const most = byWorkload.get(workloadOf(pod)) ?? new Map<string, Quantity>();
    raiseTo(most, needsOf(pod));
    byWorkload.set(workloadOf(pod), most);
  }
  const total = new Map<string, Quantity>();
  for (const [workload, needs] of byWorkload) if (workload !== undefined) addTo(total, needs);
  raiseTo(total, byWorkload.get(undefined) ?? new Map());
  return total;
}

/** The resources of which the node has too little. None if it has not reported its size. */
export function lackingOn({ status }: Node, needs: Amounts): string[] {
  const reported = status?.allocatable ?? status?.capacity;
  if (!reported || needs.size === 0) return [];
  const allocatable = amountsOf(reported as QuantityMap);
  const capacity = amountsOf(status?.capacity as QuantityMap);
  return sortedNames(needs.keys()).filter((name) => {
    // A device is not allocatable while its plugin restarts.
    const has = (isExtended(name) ? capacity.get(name) : undefined) ?? allocatable.get(name);
    const wanted = needs.get(name);
    return wanted !== undefined && !wanted.isZero && (has === undefined || wanted.compare(has) > 0);
  });
}
