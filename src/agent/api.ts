/** The API of this peer: the Kubernetes API server, skein's own paths beside it, and the client of local components. */
import { Agent as HttpsAgent, request as httpsRequest } from 'node:https';
import { rfc3339 } from '../base/clock.js';
import { noMetrics, type Metrics } from '../base/metrics.js';
import type { VersionRange } from '../base/version-range.js';
import { uuid, type Random } from '../base/random.js';
import { ServiceGroup, type Service } from '../base/lifecycle.js';
import { ApiError, badRequest, type Status } from '../api/errors.js';
import type { KindRegistry } from '../api/schema/registry.js';
import type { Node } from '../api/types/core-v1.js';
import { InProcessClient } from '../control/apiserver/client.js';
import type { PathExtension } from '../control/apiserver/http/routes.js';
import { ApiServer } from '../control/apiserver/http/server.js';
import { createApiPipeline, type ApiPipeline } from '../control/apiserver/pipeline.js';
import { NodeProxy } from '../control/apiserver/proxy/node-proxy.js';
import { MetricsApis } from '../control/apiserver/resourcemetrics/metrics-apis.js';
import { registerMetricsKinds } from '../control/apiserver/resourcemetrics/kinds.js';
import { ResourceMetrics } from '../control/apiserver/resourcemetrics/resource-metrics.js';
import { DEFAULT_SAMPLER, UsageSampler, type SamplerOptions } from '../control/apiserver/resourcemetrics/sampler.js';
import type { ObjectReads } from '../control/apiserver/reads/object-reads.js';
import type { Authenticator } from '../security/authn/authenticator.js';
import type { Authorizer } from '../security/authz/authorizer.js';
import { meshKeysOf } from '../p2p/libp2p/identity.js';
import type { PeerId } from '../p2p/transport.js';
import { handleJoin } from '../security/ca/join-server.js';
import { createToken, parseToken } from '../security/ca/token.js';
import type { ServiceAccounts } from '../security/serviceaccounts/service-accounts.js';
import type { ObjectStore } from '../store/object-store.js';
import { KubernetesRelease } from '../cluster/kubernetes-release.js';
import { FIRST_FORMAT, FORMATS, formatRefusal } from '../store/formats.js';
import type { Replica } from '../store/replication/replica.js';
import type { AgentBase } from './base.js';
import type { Certificates } from '../security/identity/certificates.js';
import type { Keyring } from '../security/identity/keyring.js';
import type { KeyRotation } from '../rotation/feature.js';
import { Upgrades } from '../admin/upgrades.js';
import type { AgentConfig } from './config.js';
import type { Audit } from './audit.js';
import { ClusterMetrics } from '../admin/cluster-metrics.js';
import { processHarm } from '../admin/chaos.js';
import { Dashboard, dashboardPeers } from '../admin/dashboard.js';
import { fencedStore } from '../cluster/fencing.js';
import type { Enrolment } from './identity.js';
import { createNodeHeartbeats } from '../cluster/liveness.js';
import { verifiedAs } from '../cluster/network/node-addresses.js';
import type { PeerRemoval } from '../cluster/peer-removal.js';
import type { MachineAddress } from '../host/machine-address.js';
import type { HistoryDeps } from '../admin/history-endpoint.js';
import type { LogsDeps } from '../admin/logs-endpoint.js';
import type { Federation } from '../federation/feature.js';
import { Joins } from './joins.js';
import type { Mesh } from './mesh.js';
import type { Sites } from './sites.js';
import type { Store } from './store.js';
import { createAdminApi, type AdminDeps } from '../admin/routes.js';
import { PeerForwarder } from '../admin/peer-forwarding.js';
import { backupHealth, backupWarningsIn } from '../backups/peer/health.js';
import { describeStatus } from '../admin/status.js';
import { storeWarnings } from '../cluster/store-damage.js';
import { createTokenStore } from '../admin/tokens.js';
import { tracedStore } from '../cluster/write-tracing.js';
import { isUpstreamKubelet } from '../api/node-kinds.js';
import { nodeRangeWarnings } from './pod-range.js';
import { kubernetesIp } from './service-addresses.js';
import type { Workers } from '../workers/feature.js';
import type { UserInfo } from '../security/authn/user.js';
import { NODES } from '../api/resource.js';
import { workerIdOf } from '../api/workers/nodes.js';

/** Sockets to one kubelet at most; each open log or exec takes one. */
const SOCKETS_PER_NODE = 256;

type Keys = Enrolment & { readonly certificates: Certificates; readonly keyring: Keyring };
/** What skein's own routes need of parts that are created after the API. */
type LaterParts = Pick<AdminDeps, 'importImage' | 'registry' | 'backup'> & {
  readonly workers: Workers;
  readonly links: Federation['routes'];
  readonly rotation: KeyRotation;
};

export interface Api {
  readonly workerScopes: ApiPipeline['workerScopes'];
  /** A client whose writes pass admission as that user's. */
  clientOf(user: UserInfo): InProcessClient;
  readonly reads: ObjectReads;
  readonly client: InProcessClient;
  readonly serviceAccounts: ServiceAccounts;
  readonly authenticator: Authenticator;
  readonly authorizer: Authorizer;
  readonly aggregation: ApiPipeline['aggregation'];
  readonly frontProxy: ApiPipeline['frontProxy'];
  /** What autoscalers go by. */
  readonly metricsApis: MetricsApis;
  /** What keeps the server's indexes current; to be started before it. */
  readonly followers: Service;
  /** Follows the Kubernetes release that all peers have; to be started right after the store. */
  readonly release: KubernetesRelease;
  /** A client whose writes are refused once the role has another holder. */
  clientFor(role: string, epoch: number): InProcessClient;
  /** The HTTPS server. `warnings` are added to those of `skein status`. */
  createServer(parts: LaterParts, warnings: () => readonly string[]): ApiServer;
}

export function createApi(
  base: AgentBase,
  config: AgentConfig,
  address: Pick<MachineAddress, 'current' | 'all' | 'prefer'>,
  enrolment: Keys,
  mesh: Mesh,
  sites: Sites,
  { replica, writes }: Store,
  registry: KindRegistry,
  audit: Audit | undefined,
): Api {
  const { clock, random, metrics } = base;
  const pipeline = createApiPipeline(
    {
      ...base,
      registry,
      store: base.tracer ? tracedStore(replica) : replica,
      writes,
      clusterSecret: enrolment.keyring.secrets,
      heartbeats: createNodeHeartbeats(mesh.membership, clock),
      endpointHost: (node, host) => sites.addresses.endpointHost(node, host),
    },
    { clusterDomain: config.clusterDomain },
  );
  const { reads, client } = pipeline;
  const { certificates } = enrolment;
  const [pool, unpooled] = [true, false].map(
    (keepAlive) => new HttpsAgent({ keepAlive, maxSockets: SOCKETS_PER_NODE }),
  );
  const tlsFor = (name: string) =>
    isUpstreamKubelet(replica.get({ group: '', resource: 'nodes', namespace: '', name })?.metadata.labels)
      ? certificates.kubeletClientTls
      : certificates.tls;
  registerMetricsKinds(registry);
  const nodes = new NodeProxy({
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
  const figures = new ClusterMetrics(clock, replica, registry);
  const { membership } = mesh;
  const release = new KubernetesRelease({ log: base.log, kinds: registry, membership, store: replica, client });
  return {
    ...pipeline,
    release,
    metricsApis: new MetricsApis({ ...pipeline, registry, resourceMetrics }),
    followers: audit
      ? new ServiceGroup('apiserver-parts', [pipeline.followers, audit.file], base.log)
      : pipeline.followers,
    clientFor: fencedClients(replica, pipeline, random, metrics),
    clientOf: (user) => new InProcessClient({ store: pipeline.server.store, reads, random }, { user }),
    createServer: (parts, warnings) =>
      new ApiServer(
        {
          ...pipeline.server,
          ...(audit ? { audit: audit.log } : {}),
          health: [
            { name: 'store', live: false, check: () => (replica.view ? undefined : 'no sequencer is reachable') },
          ],
          metrics,
          ...(base.tracer ? { tracer: base.tracer } : {}),
          metricsText: async () => figures.text() + (await metrics.render()),
          nodes,
          resourceMetrics,
          extension: createExtension(
            base,
            config,
            address,
            enrolment,
            mesh,
            sites,
            replica,
            release,
            client,
            parts,
            warnings,
            {
              registry,
              past: (key) => replica.past(key),
              fresh: () => reads.fresh(undefined),
              sessions: pipeline.sessions,
              oidc: pipeline.oidc,
            },
            {
              clock,
              nodes: () => replica.list('', 'nodes') as readonly Node[],
              open: (node, path, signal) => nodes.open(node, path, signal),
            },
          ),
        },
        {
          port: config.apiPort,
          host: config.listenAddress ?? '0.0.0.0',
          tls: certificates.tls,
          renewals: certificates,
          corsAllowedOrigins: config.corsAllowedOrigins,
        },
      ),
  };
}

/** Clients for terms of roles: see {@link Api.clientFor}. */
export function fencedClients(
  store: ObjectStore,
  pipeline: ApiPipeline,
  random: Random,
  metrics: Metrics = noMetrics,
): Api['clientFor'] {
  const { reads } = pipeline;
  return (role, epoch) =>
    new InProcessClient({
      store: pipeline.admitting(fencedStore(store, { role, epoch })),
      reads,
      random,
      metrics,
      features: pipeline.client.features,
    });
}

const samplerOptions = (config: AgentConfig): SamplerOptions => ({
  ...DEFAULT_SAMPLER,
  maxAgeMs: config.metricsAgeSeconds * 1000,
  timeoutMs: config.metricsTimeoutSeconds * 1000,
  maxBytes: config.metricsMegabytes * 1024 * 1024,
  concurrency: config.metricsNodesAtOnce,
});

function createExtension(
  base: AgentBase,
  config: AgentConfig,
  address: Pick<MachineAddress, 'current' | 'all' | 'prefer'>,
  { identity, keyring, certificates }: Keys,
  mesh: Mesh,
  sites: Sites,
  replica: Replica,
  release: KubernetesRelease,
  client: InProcessClient,
  { workers, links, ...parts }: LaterParts,
  warnings: () => readonly string[],
  { sessions, oidc, ...history }: HistoryDeps & Pick<ApiPipeline, 'sessions' | 'oidc'>,
  logs: LogsDeps,
): PathExtension {
  const { clock, random } = base;
  const { clusterId, clusterCidr, serviceCidr } = identity;
  const { membership } = mesh;
  const tokens = createTokenStore(client);
  const isWorker = (name: string) =>
    workerIdOf(replica.get({ group: '', resource: 'nodes', namespace: '', name })) !== undefined;
  const { rotation } = parts;
  // Read together, so that a join that spans a switch of keys gets one set.
  const joinKeys = ({ ca, identity: { clusterSecret, caChain, formerCaHashes } } = keyring) => ({
    ca,
    clusterSecret,
    caChain,
    formerCaHashes,
    handshakeKeys: () => meshKeysOf(clusterSecret),
    closed: rotation.closedFor('a join'),
  });
  const joinDeps = {
    isWorker,
    hasWorkers: () => workers.list().length > 0,
    ...base,
    tokens,
    facts: { clusterId, clusterCidr, serviceCidr },
    serviceIp: kubernetesIp(serviceCidr),
    certificateLifeMs: config.certificateHours * 3_600_000,
    holdersOf: (name: string) =>
      membership
        .members()
        .filter((member) => member.name === name)
        .map(({ id, liveness, witness }) => ({ peerId: id, alive: liveness !== 'dead', witness: witness === true }))
        .concat(
          // Registered peers that were not heard from since this one started.
          (replica.registry?.peers ?? [])
            .filter((peer) => peer.name === name)
            .map(({ id, witness }) => ({ peerId: id as PeerId, alive: false, witness: witness === true })),
        ),
    unfit: (formats: VersionRange) =>
      formatRefusal({ formats: FORMATS, level: replica.level }, { formats, level: FIRST_FORMAT }),
    outdated: (kubernetes: number | undefined) => release.joinRefusal(kubernetes),
    peers: () => joins.peers(),
  };
  const joins: Joins = new Joins(
    {
      ...base,
      mesh,
      address,
      tls: () => certificates.tls,
      handle: (body, witness) => handleJoin({ ...joinDeps, ...joinKeys() }, body, witness),
      isAlone: () => replica.registry?.peers.length === 1,
    },
    config,
  );
  joins.listen();
  return createAdminApi({
    caPem: () => keyring.ca.certPem,
    status: () => ({
      ...describeStatus(clusterId, replica, mesh, clock.monotonicMs(), [
        ...storeWarnings(config.dataDir, replica),
        ...sites.warnings(),
        ...nodeRangeWarnings(clusterCidr, replica.list('', 'nodes') as readonly Node[]),
        ...warnings(),
        ...mesh.warnings(),
        ...release.warnings(),
        ...backupWarningsIn(replica, clock.nowMs()),
        ...workers.warnings(),
        ...rotation.warnings(),
      ]),
      kubernetes: release.state,
      backups: backupHealth(replica),
      workers: workers.list(),
    }),
    join: (body, witness, localAddress) => joins.atApi(body, witness, localAddress),
    tokens: {
      create: async (ttlSeconds, { witness, worker, node }, { address: named, dial }) => {
        rotation.refuseWhileRunning('a join token');
        const refusal = worker ? workers.refusal() : undefined;
        if (refusal !== undefined) throw badRequest(refusal);
        const target = dial === undefined ? undefined : joins.dialTarget(dial);
        const ttlMs = ttlSeconds * 1000;
        const request = {
          addresses: joins.addresses(named),
          caHash: keyring.ca.hash,
          ...(keyring.identity.caChain ? { clusterId } : {}),
          ttlMs,
          witness,
          worker,
          ...(node === undefined ? {} : { node }),
          dials: target !== undefined,
        };
        const token = await createToken({ clock, random, store: tokens }, request);
        const { id, expiresMs } = parseToken(token, clock.nowMs());
        if (target) joins.dial(id, target, ttlMs);
        return {
          token,
          id,
          expires: rfc3339(expiresMs),
          address: named,
          dial,
          ...(witness ? { witness } : {}),
          ...(worker ? { worker } : {}),
        };
      },
      list: async () =>
        (await tokens.list()).map(({ id, expiresMs, witness, worker }) => ({
          id,
          expires: rfc3339(expiresMs),
          ...(witness ? { witness } : {}),
          ...(worker ? { worker } : {}),
        })),
      revoke: (id) => {
        joins.revoked(id);
        return tokens.revoke(id);
      },
    },
    removePeer: async (name, force) => {
      await history.fresh();
      if (isWorker(name) && !replica.registry?.peers.some((peer) => peer.name === name)) {
        await client.delete(NODES, '', name);
        return { worker: name };
      }
      const request: PeerRemoval = { removePeer: { name, force } };
      const { code, body } = await replica.write(uuid(random), request);
      if (code >= 300) throw ApiError.fromStatus(body as Partial<Status>);
      return body;
    },
    ...parts,
    workers: workers.handlers,
    demote: (token) => workers.demote(token),
    history,
    logs,
    links: links((first) => joins.addresses(first)),
    conflicts: { registry: history.registry, conflicts: () => replica.conflicts, fresh: () => history.fresh() },
    upgrades: new Upgrades({ calls: sites.servers.calls }),
    network: (test) => sites.reports.collect(test),
    forwarder: new PeerForwarder({
      clock,
      ca: () => keyring.ca,
      // A worker's API port leads to a peer.
      servers: { api: (name) => (isWorker(name) ? sites.servers.kubelet(name) : sites.servers.api(name)) },
    }),
    sessions,
    oidc,
    dashboard: new Dashboard({ self: membership.self.name, peers: () => dashboardPeers(membership) }),
    chaos: {
      ...base,
      enabled: config.chaos,
      living: () => membership.members().filter(({ liveness }) => liveness !== 'dead').length,
      harm: processHarm((seconds) => mesh.isolate(seconds)),
    },
  });
}
