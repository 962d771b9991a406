/** The clients that may use a Service's load balancer. */
import type { DeepReadonly } from './object.js';
import type { Service } from './types/core-v1.js';

export const SOURCE_RANGES_ANNOTATION = 'service.beta.kubernetes.io/load-balancer-source-ranges';

/** The CIDRs of the field or, without any, of the older annotation; trimmed but not parsed. Empty means everybody. */
export function sourceRangesOf({ metadata, spec }: DeepReadonly<Service>): readonly string[] {
  const listed = spec?.loadBalancerSourceRanges ?? [];
  const annotated = metadata?.annotations?.[SOURCE_RANGES_ANNOTATION]?.trim();
  return (listed.length > 0 || !annotated ? listed : annotated.split(',')).map((range) => range.trim());
}
