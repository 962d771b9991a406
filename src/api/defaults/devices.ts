/** Defaults of `resource.k8s.io`. */
import type { ResourceClaim, ResourceClaimSpec, ResourceClaimTemplate } from '../types/resource-v1.js';

function defaultSpec(spec: ResourceClaimSpec | undefined): void {
  for (const { exactly, firstAvailable = [] } of spec?.devices?.requests ?? []) {
    for (const request of [...(exactly ? [exactly] : []), ...firstAvailable]) {
      request.allocationMode ||= 'ExactCount';
      if (request.allocationMode === 'ExactCount') request.count ||= 1;
      for (const toleration of request.tolerations ?? []) toleration.operator ||= 'Equal';
    }
  }
}

export function defaultResourceClaim({ spec, status }: ResourceClaim): void {
  defaultSpec(spec);
  for (const { tolerations = [] } of status?.allocation?.devices?.results ?? []) {
    for (const toleration of tolerations) toleration.operator ||= 'Equal';
  }
}

export function defaultResourceClaimTemplate({ spec }: Partial<ResourceClaimTemplate>): void {
  defaultSpec(spec?.spec);
}
