/** The kinds' policies on a witness. */
import { KindRegistry } from '../../api/schema/registry.js';
import type { KindPolicies } from '../../store/kind-policy.js';
import { createKindPolicies } from '../kind-policies.js';

/**
 * As every peer's, but that Secrets, which are sealed here, are one value each. The kinds themselves are asked for by
 * merges alone, which others do.
 */
export function witnessPolicies(): KindPolicies {
  const policies = createKindPolicies({ all: () => KindRegistry.load().all() });
  return {
    ...policies,
    policyOf(group, resource) {
      const policy = policies.policyOf(group, resource);
      return group === '' && resource === 'secrets' ? { ...policies.policyOf('', 'pods'), tombstones: true } : policy;
    },
  };
}
