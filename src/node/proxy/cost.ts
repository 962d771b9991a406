/** What Services and host ports cost the proxy of a node, in rules, estimated before any rule is made. Pure. */
import type { Budget } from '../../api/skein/namespace-budget.js';
import type { Pod } from '../../api/types/core-v1.js';
import { MAX_SERVICE_SIZE, sizeOf, type ServiceDimensions } from './model.js';

/** The budget for each address family. */
export const PROXY_BUDGET: Budget = { name: 'Service rules', limit: 150_000 };

/**
 * A rule in a chain that all Services share counts for more: new connections pass it, and it is rewritten when any
 * Service is added.
 */
const SHARED_RULE = 5;
const RULES_PER_HOST_PORT = 3;

/** Nothing for a Service that is too large to be served at all. */
export function serviceCost(dimensions: ServiceDimensions): number {
  const { ports, addresses, sourceRanges, endpoints } = dimensions;
  return sizeOf(dimensions) > MAX_SERVICE_SIZE ? 0 : ports * (SHARED_RULE * addresses + sourceRanges + endpoints);
}

export function hostPortCost({ spec, status }: Pod): number {
  if (spec?.hostNetwork || status?.phase === 'Succeeded' || status?.phase === 'Failed') return 0;
  let count = 0;
  for (const { ports = [] } of [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])]) {
    for (const { hostPort } of ports) if (hostPort) count += 1;
  }
  return count * RULES_PER_HOST_PORT * SHARED_RULE;
}
