/** The kinds' policies on a witness. */
import { KindRegistry } from '../../api/schema/registry.js';
import type { KindPolicies } from '../../store/kind-policy.js';
import { createKindPolicies } from '../kind-policies.js';

/**
 * Returns the same policies as on every peer, except that each Secret, being sealed here, is a single value. Only
 * merges need the kinds themselves, and other peers perform those.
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
