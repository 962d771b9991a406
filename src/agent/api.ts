/** The API of this peer as its own components use it. `api-server.ts` serves it to others. */
import { request as httpsRequest } from 'node:https';
import { noMetrics, type Metrics } from '../base/metrics.js';
import type { Random } from '../base/random.js';
import { ServiceGroup } from '../base/lifecycle.js';
import type { KindRegistry } from '../api/schema/registry.js';
import type { Mesh } from '../cluster/mesh.js';
import { InProcessClient } from '../control/apiserver/client.js';
import { OverloadControl } from '../control/apiserver/fairness/overload.js';
import { createApiPipeline, type ApiPipeline } from '../control/apiserver/pipeline.js';
import { NodeProxy } from '../control/apiserver/proxy/node-proxy.js';
import { MetricsApis } from '../control/apiserver/resourcemetrics/metrics-apis.js';
import { registerMetricsKinds } from '../control/apiserver/resourcemetrics/kinds.js';
import { ResourceMetrics } from '../control/apiserver/resourcemetrics/resource-metrics.js';
import { DEFAULT_SAMPLER, UsageSampler, type SamplerOptions } from '../control/apiserver/resourcemetrics/sampler.js';
import type { ObjectStore } from '../store/object-store.js';
import type { Certificates } from '../security/identity/certificates.js';
import type { Keyring } from '../security/identity/keyring.js';
import type { AgentConfig } from './config.js';
import type { Audit } from './audit.js';
import { fencedStore } from '../cluster/fencing.js';
import { createNodeHeartbeats } from '../cluster/liveness.js';
import { nodeConnectionPool, verifiedAs } from '../cluster/network/node-addresses.js';
import type { Sites } from '../cluster/network/sites.js';
import type { AgentBase } from './process.js';
import type { Store } from './store.js';
import { tracedStore } from '../cluster/write-tracing.js';
import { isUpstreamKubelet } from '../api/skein/node-kinds.js';
import type { UserInfo } from '../security/authn/user.js';

/** Sockets to one kubelet at most; each open log or exec takes one. */
const SOCKETS_PER_NODE = 256;

export type Api = ReturnType<typeof createApi>;

export interface ApiParts extends Store {
  readonly keyring: Keyring;
  readonly certificates: Certificates;
  readonly mesh: Mesh;
  readonly sites: Sites;
  readonly registry: KindRegistry;
  readonly audit: Audit | undefined;
}

export function createApi(base: AgentBase, config: AgentConfig, parts: ApiParts) {
  const { keyring, certificates, mesh, sites, replica, writes, registry, audit } = parts;
  const { clock, random, metrics } = base;
  const rolesLagMs = () => mesh.membership.lagOf(Object.values(replica.view?.roles ?? {}).map(({ holder }) => holder));
  const pipeline = createApiPipeline(
    {
      ...base,
      registry,
      store: base.tracer ? tracedStore(replica) : replica,
      writes,
      clusterSecret: keyring.secrets,
      heartbeats: createNodeHeartbeats(mesh.membership, clock, mesh.renewals),
      overload: new OverloadControl({ ...base, load: mesh.load, rolesLagMs }),
      endpointHost: (node, host) => sites.addresses.endpointHost(node, host),
    },
    { clusterDomain: config.clusterDomain },
  );
  const { reads } = pipeline;
  const pool = nodeConnectionPool({ keepAlive: true, maxSockets: SOCKETS_PER_NODE });
  const unpooled = nodeConnectionPool({ keepAlive: false, maxSockets: SOCKETS_PER_NODE });
  const tlsFor = (name: string) =>
    isUpstreamKubelet(replica.get({ group: '', resource: 'nodes', namespace: '', name })?.metadata.labels)
      ? certificates.kubeletClientTls
      : certificates.tls;
  registerMetricsKinds(registry);
  const nodes = new NodeProxy({
    clock,
    store: replica,
    reads,
    random,
    addresses: sites.addresses,
    dialer: {
      request: ({ node, pooled, ...options }) =>
        httpsRequest({ ...options, agent: pooled ? pool : unpooled, ...tlsFor(node), ...verifiedAs(node) }),
    },
  });
  const sampler = new UsageSampler({ clock, kubelets: nodes }, samplerOptions(config));
  const resourceMetrics = new ResourceMetrics({ reads, clock, sampler });
  return {
    ...pipeline,
    nodes,
    resourceMetrics,
    metricsApis: new MetricsApis({ ...pipeline, registry, resourceMetrics }),
    followers: audit
      ? new ServiceGroup('apiserver-parts', [pipeline.followers, audit.file], base.log)
      : pipeline.followers,
    clientFor: fencedClients(replica, pipeline, random, metrics),
    /** A client whose writes pass admission as that user's. */
    clientOf: (user: UserInfo) => new InProcessClient({ store: pipeline.server.store, reads, random }, { user }),
  };
}

/** Clients for terms of roles, whose writes are refused once the role has another holder. */
export function fencedClients(store: ObjectStore, pipeline: ApiPipeline, random: Random, metrics: Metrics = noMetrics) {
  const { reads } = pipeline;
  return (role: string, epoch: number) =>
    new InProcessClient({
      store: pipeline.admitting(fencedStore(store, { role, epoch })),
      reads,
      random,
      metrics,
    });
}

const samplerOptions = (config: AgentConfig): SamplerOptions => ({
  ...DEFAULT_SAMPLER,
  maxAgeMs: config.metricsAgeSeconds * 1000,
  timeoutMs: config.metricsTimeoutSeconds * 1000,
  maxBytes: config.metricsMegabytes * 1024 * 1024,
  concurrency: config.metricsNodesAtOnce,
});
