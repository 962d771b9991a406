/** Every row that has an implementation. A row that is not here is reported as not yet. */
import type { Rows } from './framework/context.js';
import { rows as aggregator } from './agg/aggregator.js';
import { rows as chunking } from './api/chunking.js';
import { rows as core } from './api/core.js';
import { rows as discovery } from './api/discovery.js';
import { rows as events } from './api/events.js';
import { rows as fieldValidation } from './api/field-validation.js';
import { rows as kinds } from './api/kinds.js';
import { rows as kubectl } from './api/kubectl.js';
import { rows as watch } from './api/watch.js';
import { rows as mountedTokens } from './auth/mounted-tokens.js';
import { rows as serviceAccounts } from './auth/service-accounts.js';
import { rows as tokenVolumes } from './auth/token-volumes.js';
import { rows as policies } from './cel/policies.js';
import { rows as podCertificates } from './cert/pod-certificates.js';
import { rows as customFieldValidation } from './crd/field-validation.js';
import { rows as definitions } from './crd/lifecycle.js';
import { rows as customOpenapi } from './crd/openapi.js';
import { rows as cronJobs } from './ctrl/cronjobs.js';
import { rows as daemonSets } from './ctrl/daemonsets.js';
import { rows as disruption } from './ctrl/disruption.js';
import { rows as garbageCollection } from './ctrl/garbage-collection.js';
import { rows as jobs } from './ctrl/jobs.js';
import { rows as kubectlOnControllers } from './ctrl/kubectl.js';
import { rows as replicas } from './ctrl/replicas.js';
import { rows as statefulSets } from './ctrl/statefulsets.js';
import { rows as gatewayExtensions } from './gateway/extended.js';
import { rows as gatewayListeners } from './gateway/listeners.js';
import { rows as gatewayRoutes } from './gateway/routes.js';
import { rows as askedWebhooks } from './hook/admission.js';
import { rows as fieldSelectors } from './hook/field-selectors.js';
import { rows as webhooks } from './hook/webhooks.js';
import { rows as apiProxy } from './net/api-proxy.js';
import { rows as dns } from './net/dns.js';
import { rows as podNetwork } from './net/pods.js';
import { rows as servedServices } from './net/services.js';
import { rows as servingWorkloads } from './net/workloads.js';
import { rows as networkPolicies } from './netpol/policies.js';
import { rows as containers } from './node/containers.js';
import { rows as environment } from './node/environment.js';
import { rows as hooks } from './node/hooks.js';
import { rows as initContainers } from './node/init.js';
import { rows as kubectlOnPods } from './node/kubectl.js';
import { rows as runningPods } from './node/pods.js';
import { rows as probes } from './node/probes.js';
import { rows as securityContext } from './node/security.js';
import { rows as streams } from './node/streams.js';
import { rows as ephemeralContainers } from './nodex/ephemeral-containers.js';
import { rows as generation } from './nodex/generation.js';
import { rows as imageVolume } from './nodex/image-volume.js';
import { rows as resize } from './nodex/resize.js';
import { rows as namespaces } from './nslife/namespaces.js';
import { rows as limits } from './quota/admission.js';
import { rows as quota } from './quota/quota.js';
import { rows as eviction } from './sched/eviction.js';
import { rows as preemption } from './sched/preemption.js';
import { rows as scheduling } from './sched/scheduling.js';
import { rows as endpoints } from './svcapi/endpoints.js';
import { rows as services } from './svcapi/services.js';
import { rows as downward } from './vol/downward.js';
import { rows as emptyDir } from './vol/empty-dir.js';
import { rows as files } from './vol/files.js';
import { rows as subPath } from './vol/sub-path.js';

export const ALL: Rows = {
  ...aggregator,
  ...apiProxy,
  ...askedWebhooks,
  ...chunking,
  ...containers,
  ...core,
  ...cronJobs,
  ...customFieldValidation,
  ...customOpenapi,
  ...daemonSets,
  ...definitions,
  ...discovery,
  ...disruption,
  ...dns,
  ...downward,
  ...emptyDir,
  ...endpoints,
  ...environment,
  ...ephemeralContainers,
  ...events,
  ...eviction,
  ...fieldSelectors,
  ...fieldValidation,
  ...files,
  ...garbageCollection,
  ...gatewayExtensions,
  ...gatewayListeners,
  ...gatewayRoutes,
  ...generation,
  ...hooks,
  ...imageVolume,
  ...initContainers,
  ...jobs,
  ...kinds,
  ...kubectl,
  ...kubectlOnControllers,
  ...kubectlOnPods,
  ...limits,
  ...mountedTokens,
  ...namespaces,
  ...networkPolicies,
  ...podCertificates,
  ...podNetwork,
  ...policies,
  ...preemption,
  ...probes,
  ...quota,
  ...replicas,
  ...resize,
  ...runningPods,
  ...scheduling,
  ...securityContext,
  ...servedServices,
  ...serviceAccounts,
  ...services,
  ...servingWorkloads,
  ...statefulSets,
  ...streams,
  ...subPath,
  ...tokenVolumes,
  ...watch,
  ...webhooks,
};
