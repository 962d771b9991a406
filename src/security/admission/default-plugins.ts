/**
 * The plugins of a cluster, in upstream's order.
 *
 * Subresources: an object written through one reaches the plugins as an UPDATE with `subresource` set. Those that judge
 * what users ask for let `status`, `scale`, `finalize` and the like pass: only PodSecurity looks at
 * `pods/ephemeralcontainers`. An eviction reaches them as the DELETE of its pod, a binding does not reach them.
 */
import type { Random } from '../../base/random.js';
import { AdmissionChain, type AdmissionPlugin } from './admission.js';
import { authenticationConfiguration } from './authentication-configuration.js';
import { certificateRequestAdmission } from './certificates.js';
import { defaultIngressClass } from './default-ingress-class.js';
import { defaultTolerationSeconds, type DefaultTolerationOptions } from './default-toleration-seconds.js';
import { drainAdmission } from './drains.js';
import { externalIps } from './external-ips.js';
import { hostNames } from './host-names.js';
import { limitRanger } from './limit-ranger.js';
import { localhostPorts } from './localhost-ports.js';
import { namespaceLifecycle } from './namespace-lifecycle.js';
import { nodeRestriction } from './node-restriction.js';
import { rbacEscalation } from './rbac-escalation.js';
import { serviceAccountAdmission, serviceAccountWarnings } from './service-account.js';
import { podNode } from './pod-node.js';
import { podSecurity } from './pod-security/plugin.js';
import { priorityAdmission } from './priority.js';
import { resourceClaimAdmission } from './resource-claims.js';
import { ResourceQuotaAdmission } from './resource-quota.js';
import { runtimeClass } from './runtime-class.js';
import { DEFAULT_SERVICE_ALLOCATION, ServiceAllocation, type ServiceAllocationOptions } from './service-allocation.js';
import { sharedNetworkAdmission } from './shared-networks.js';
import {
  defaultStorageClass,
  ownVolumeAttributes,
  persistentVolumeClaimResize,
  storageObjectInUseProtection,
} from './storage.js';
import { taintNodesByCondition } from './taint-nodes.js';
import { cloudNodes } from './cloud-nodes.js';
import { upstreamKubelets } from './upstream-kubelets.js';
import { NO_WORKERS, type WorkerGuards } from './worker-guards.js';
import { backendTlsWarning } from './backend-tls.js';
import { traefikAnnotationWarning } from './traefik-annotations.js';

export interface AdmissionOptions {
  readonly services: ServiceAllocationOptions;
  readonly tolerations: DefaultTolerationOptions;
  readonly workers: WorkerGuards;
}

export const DEFAULT_ADMISSION: AdmissionOptions = Object.freeze({
  services: DEFAULT_SERVICE_ALLOCATION,
  tolerations: Object.freeze({ notReadySeconds: 5, unreachableSeconds: 5 }),
  workers: NO_WORKERS,
});

export interface DefaultAdmission {
  readonly chain: AdmissionChain;
  /** Wants to hear of Service changes; see {@link ServiceAllocation.observe}. */
  readonly services: ServiceAllocation;
}

/** `more` run where upstream's webhooks do: after the built-in plugins, before the quota. */
export function createDefaultAdmission(
  deps: { readonly random: Random },
  options: AdmissionOptions = DEFAULT_ADMISSION,
  more: readonly AdmissionPlugin[] = [],
): DefaultAdmission {
  const services = new ServiceAllocation(deps, options.services);
  const chain = new AdmissionChain([
    namespaceLifecycle,
    limitRanger,
    serviceAccountAdmission(deps),
    serviceAccountWarnings,
    {
      ...nodeRestriction,
      admit: (attributes, lookups) =>
        options.workers.takesOver(attributes) ? undefined : nodeRestriction.admit?.(attributes, lookups),
    },
    options.workers.admission,
    taintNodesByCondition,
    cloudNodes,
    upstreamKubelets,
    podSecurity,
    priorityAdmission,
    defaultTolerationSeconds(options.tolerations),
    defaultStorageClass,
    storageObjectInUseProtection,
    persistentVolumeClaimResize,
    ownVolumeAttributes,
    runtimeClass,
    podNode,
    certificateRequestAdmission,
    defaultIngressClass,
    backendTlsWarning,
    traefikAnnotationWarning,
    ...more,
    drainAdmission,
    localhostPorts,
    // Upstream allocates while it stores, so after all that may change a Service.
    services,
    externalIps,
    hostNames,
    // Upstream asks while it stores as well.
    rbacEscalation,
    sharedNetworkAdmission,
    resourceClaimAdmission,
    authenticationConfiguration,
    // Last: what is refused is not charged.
    new ResourceQuotaAdmission(),
  ]);
  return { chain, services };
}
