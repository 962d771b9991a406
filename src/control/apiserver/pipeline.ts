/**
 * An API server put together, in two halves: what the sequencer runs for every write, which the store is made with, and
 * what a peer answers requests with, which is made with the store. Whoever serves the API (the agent, tests,
 * measurements) serves this one.
 */
import type { Clock } from '../../base/clock.js';
import type { SecretSource } from '../../base/derived-keys.js';
import { ServiceGroup, type Service } from '../../base/lifecycle.js';
import type { Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import type { Random } from '../../base/random.js';
import { AUTHENTICATION_NAMESPACE } from '../../api/authentication/login.js';
import { CONFIGMAPS } from '../../api/resource.js';
import type { ConfigMap, Node } from '../../api/types/core-v1.js';
import type { KindRegistry } from '../../api/schema/registry.js';
import type { AdmissionChain } from '../../security/admission/admission.js';
import {
  createDefaultAdmission,
  DEFAULT_ADMISSION,
  type AdmissionOptions,
} from '../../security/admission/default-plugins.js';
import type { ServiceAllocation } from '../../security/admission/service-allocation.js';
import type { WorkerGuards } from '../../security/admission/worker-guards.js';
import { Authenticator } from '../../security/authn/authenticator.js';
import { Oidc } from '../../security/authn/oidc/oidc.js';
import { Sessions } from '../../security/authn/sessions.js';
import { NO_OPINION, type Authorizer } from '../../security/authz/authorizer.js';
import { createClusterAuthorization, type WorkerAuthorization } from '../../security/authz/cluster-authorizer.js';
import { FrontProxy } from '../../security/ca/front-proxy.js';
import { createServiceAccounts, type ServiceAccounts } from '../../security/serviceaccounts/service-accounts.js';
import { ResourceObserver, type ObservedResource } from '../../store/resource-observer.js';
import { revokedPeerKey } from '../../store/replication/revoked-peer.js';
import type { ObjectStore, WriteExecutor } from '../../store/object-store.js';
import { Aggregation } from './aggregation/aggregation.js';
import { InProcessClient } from './client.js';
import { createKindObserver } from './customresources/kind-observer.js';
import { WebhookConversions } from './customresources/webhook-conversions.js';
import { DEFAULT_FAIRNESS, Fairness } from './fairness/fairness.js';
import type { OverloadControl } from './fairness/overload.js';
import type { ApiServerDeps } from './http/server.js';
import type { ResolverDeps } from './proxy/service-resolver.js';
import type { NodeHeartbeats } from './reads/node-leases.js';
import { ObjectReads } from './reads/object-reads.js';
import { createPolicyPlugins, createWebhooks } from './webhooks/index.js';
import { createWriteExecutor } from './writes/executor.js';
import { bootstrapTokenAuthenticator } from '../../security/authn/bootstrap-tokens.js';

const NOBODY: Authorizer = { authorize: () => NO_OPINION };

export interface WritePipeline {
  /** What the store runs for every `WriteRequest`. */
  readonly executor: WriteExecutor;
  /** Must be called when the sequencer changes: another one may have made allocations that are not applied here yet. */
  reset(): void;
  /** The chain for rehearsals of writes, which must not change the state of the sequencer's plugins. */
  readonly rehearsal: AdmissionChain;
  readonly followed: readonly ObservedResource[];
  /** Sets the authorizer for checks in admission policy expressions; until then, nothing is allowed. */
  useAuthorizer(authorizer: Authorizer): void;
  readonly workers: WorkerGuards;
}

export function createWritePipeline(
  deps: { readonly registry: KindRegistry; readonly random: Random },
  options: AdmissionOptions = DEFAULT_ADMISSION,
): WritePipeline {
  let authorizer = NOBODY;
  const policies = createPolicyPlugins(deps.registry, () => authorizer);
  const admission = createDefaultAdmission(deps, options, policies);
  const rehearsal = createDefaultAdmission(deps, options, policies);
  const allocations = [admission.services, rehearsal.services];
  return {
    executor: createWriteExecutor({ ...deps, admission: admission.chain }),
    reset: () => {
      for (const allocation of allocations) allocation.observe(undefined);
    },
    rehearsal: rehearsal.chain,
    workers: options.workers,
    followed: allocations.map(servicesFor),
    useAuthorizer: (given) => {
      authorizer = given;
    },
  };
}

/** Tells an allocator of Services that other sequencers wrote, so that it need not list them for every allocation. */
const servicesFor = (allocation: ServiceAllocation): ObservedResource => ({
  group: '',
  resource: 'services',
  reset: () => allocation.observe(undefined),
  changed: ({ type, object }) => {
    if (type !== 'DELETED') allocation.observe(object);
  },
});

export interface ApiPipelineDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly registry: KindRegistry;
  /** Made with the executor of `writes`. */
  readonly store: ObjectStore;
  readonly writes: WritePipeline;
  /** What keys of service account tokens and of the front proxy are derived from; the same on every peer. */
  readonly clusterSecret: SecretSource;
  readonly heartbeats?: NodeHeartbeats;
  readonly endpointHost?: ResolverDeps['endpointHost'];
  readonly overload?: OverloadControl;
}

export interface ApiPipelineOptions {
  /** The cluster's DNS domain; `cluster.local` by default. */
  readonly clusterDomain?: string;
}

export interface ApiPipeline {
  readonly reads: ObjectReads;
  /** The client of components in this process. */
  readonly client: InProcessClient;
  readonly serviceAccounts: ServiceAccounts;
  readonly sessions: Sessions;
  readonly oidc: Oidc;
  readonly authenticator: Authenticator;
  readonly authorizer: Authorizer;
  readonly workerAuthorizer: WorkerAuthorization;
  readonly aggregation: Aggregation;
  /** The identity by which aggregated servers recognize this server. */
  readonly frontProxy: FrontProxy;
  /** What an `ApiServer` cannot do without, and what keeps it from being overrun. */
  readonly server: Omit<ApiServerDeps, 'health' | 'metricsText' | 'nodes' | 'resourceMetrics' | 'audit' | 'extension'>;
  /** Keeps kinds and indexes current: to be started when the store has, before requests are served. */
  readonly followers: Service;
  /** The store, or another view of it, for components: their writes pass webhooks and overload control. */
  admitting(store: ObjectStore): ObjectStore;
}

export function createApiPipeline(deps: ApiPipelineDeps, options: ApiPipelineOptions = {}): ApiPipeline {
  const { clock, random, log, metrics, registry, store, writes } = deps;
  const conversions = new WebhookConversions({ ...deps, webhooks: { post: (call) => webhooks.client.post(call) } });
  const { heartbeats, overload } = deps;
  const reads = new ObjectReads({ store, clock, conversions, ...(heartbeats ? { heartbeats } : {}) });
  const lookups = {
    get: (group: string, resource: string, namespace: string, name: string) =>
      store.get({ group, resource, namespace, name }),
    fresh: () => reads.fresh(undefined),
  };
  const serviceAccounts = createServiceAccounts({ ...deps, lookups }, options);
  const isRevoked = (peer: string) => store.get(revokedPeerKey(peer)) !== undefined;
  const sessions = new Sessions({ clock, clusterSecret: deps.clusterSecret, isRevoked });
  const configMaps = {
    get: (name: string) => lookups.get('', 'configmaps', AUTHENTICATION_NAMESPACE, name) as ConfigMap | undefined,
    write: (map: ConfigMap): Promise<unknown> =>
      map.metadata.resourceVersion ? client.update(CONFIGMAPS, map) : client.create(CONFIGMAPS, map),
  };
  const oidc = new Oidc({ clock, log, configMaps }, serviceAccounts.audiences);
  const authenticator = new Authenticator(
    [serviceAccounts.authenticator, sessions, bootstrapTokenAuthenticator({ clock, ...lookups }), oidc],
    isRevoked,
    (name) => lookups.get('', 'nodes', '', name) as Node | undefined,
  );
  const { authorizer, followed, workers } = createClusterAuthorization(store, writes.workers.authorizer);
  writes.useAuthorizer(authorizer);
  const webhooks = createWebhooks({
    clock,
    random,
    log,
    registry,
    store,
    admission: writes.rehearsal,
    endpointHost: deps.endpointHost,
    authorizer,
    converted: (remote, objects) => reads.converted(remote, objects),
  });
  const fairness = new Fairness(clock, DEFAULT_FAIRNESS, metrics);
  const frontProxy = new FrontProxy({ clock, random }, deps.clusterSecret);
  const aggregation = new Aggregation({
    clock,
    random,
    log,
    metrics,
    registry,
    objects: store,
    endpointHost: deps.endpointHost,
    frontProxy,
    fresh: () => reads.fresh(undefined),
  });
  const admitting = (view: ObjectStore) => webhooks.stage.wrap(overload?.paced(view) ?? view);
  const indexes = [aggregation.followed, ...fairness.followed(), ...followed, ...webhooks.followed, ...writes.followed];
  const client = new InProcessClient({
    store: admitting(store),
    reads,
    random,
    serviceAccounts,
    metrics,
  });
  return {
    reads,
    client,
    serviceAccounts,
    sessions,
    oidc,
    authenticator,
    authorizer,
    workerAuthorizer: workers,
    aggregation,
    frontProxy,
    server: {
      clock,
      random,
      log,
      registry,
      store: webhooks.stage.wrap(store),
      reads,
      admission: webhooks.stage,
      authenticator,
      serviceAccounts,
      authorizer,
      fairness,
      overload,
      aggregation,
    },
    followers: new ServiceGroup(
      'apiserver-followers',
      [
        createKindObserver(store, registry, log),
        new ResourceObserver('apiserver-indexes', store, indexes, log),
        webhooks.client,
        aggregation,
        ...(overload ? [overload] : []),
      ],
      log,
    ),
    admitting,
  };
}
