/** Whether NetworkPolicies apply to a pod. Pure. */
import { labelMatcher } from './selectors/label.js';
import type { Stored } from './object.js';
import type { Pod } from './types/core-v1.js';
import type { NetworkPolicy } from './types/networking-v1.js';

/** The first of its namespace's policies that selects the pod. None applies to a pod on the host's network. */
export function policySelecting(
  { metadata, spec }: Pod,
  policies: readonly Stored<NetworkPolicy>[],
): Stored<NetworkPolicy> | undefined {
  if (spec?.hostNetwork === true) return undefined;
  return policies.find((policy) => labelMatcher(policy.spec?.podSelector ?? {}).matches(metadata.labels ?? {}));
}
