/** The HTTPS server of this peer: the Kubernetes API, with skein's own routes and those of the features beside it. */
import { warningTexts } from '../api/problems/peer.js';
import { processHarm } from '../admin/chaos.js';
import { ClusterMetrics } from '../admin/cluster-metrics.js';
import { clientPeers, dashboardOf } from '../admin/dashboard.js';
import { removeMachine, joinEndpoints, isFullPeerIn } from '../admin/join-endpoints.js';
import { PeerForwarder } from '../admin/peer-forwarding.js';
import { createAdminApi, type AdminDeps } from '../admin/routes.js';
import { describeStatus } from '../admin/status.js';
import { Upgrades } from '../admin/upgrades.js';
import { NODES } from '../api/resource.js';
import { checkLockRead } from '../cluster/lock-reads.js';
import { ApiServer } from '../control/apiserver/http/server.js';
import type { PeerFeatures } from './features.js';
import type { Peer } from './peer.js';

export function createApiServer(peer: Peer, features: PeerFeatures, importImage: AdminDeps['importImage']): ApiServer {
  const { config, api, replica, certificates, audit } = peer;
  const { clock, metrics, tracer } = peer.base;
  const figures = new ClusterMetrics(clock, replica, peer.registry);
  return new ApiServer(
    {
      ...api.server,
      ...(audit ? { audit: audit.log } : {}),
      checkRead: (read) => checkLockRead(replica, read),
      health: [{ name: 'store', live: false, check: () => (replica.view ? undefined : 'no sequencer is reachable') }],
      metrics,
      peers: () => clientPeers(peer.identity.clusterId, peer.mesh.membership),
      ...(tracer ? { tracer } : {}),
      metricsText: async () => figures.text() + features.metrics() + (await metrics.render()),
      nodes: api.nodes,
      resourceMetrics: api.resourceMetrics,
      extension: createAdminApi(
        { ...adminDeps(peer, features), importImage },
        { routes: features.routes, upgrade: features.upgrade },
      ),
    },
    {
      port: config.apiPort,
      host: config.listenAddress ?? '0.0.0.0',
      tls: certificates.tls,
      renewals: certificates,
      corsAllowedOrigins: config.corsAllowedOrigins,
    },
  );
}

function adminDeps(peer: Peer, features: PeerFeatures): Omit<AdminDeps, 'importImage'> {
  const { base, config, identity, keyring, address, mesh, sites, replica, registry, api } = peer;
  const { client, sessions, oidc } = api;
  const { clock } = base;
  const { membership } = mesh;
  const { servers } = sites;
  const fresh = () => api.reads.fresh(undefined);
  const nodes = () => replica.list(NODES);
  const joining = { ...base, ...features.joins, client, replica, keyring, mesh, address };
  return {
    ...joinEndpoints({ ...joining, tls: () => peer.certificates.tls }, config),
    removePeer: (name, force) => fresh().then(() => removeMachine(joining, name, force)),
    caPem: () => keyring.ca.bundlePem,
    status: () => ({
      ...describeStatus(identity.clusterId, replica, mesh, clock.monotonicMs(), warningTexts(features.warnings())),
      ...features.status(),
    }),
    problems: features.problems,
    history: { registry, past: (key) => replica.past(key), deletedIn: (...args) => replica.deletedIn(...args), fresh },
    logs: { clock, nodes, open: (node, path, signal) => api.nodes.open(node, path, signal) },
    conflicts: { registry, conflicts: () => replica.conflicts, fresh },
    upgrades: new Upgrades({
      calls: servers.calls,
      isFullPeer: (name) => isFullPeerIn(replica, name),
      level: () => replica.level,
    }),
    network: (test) => sites.reports.collect(test),
    forwarder: new PeerForwarder({ clock, ca: () => keyring.ca, mesh: mesh.peerMesh, replica, servers }),
    sessions,
    oidc,
    dashboard: dashboardOf(peer.identity.clusterId, membership, replica),
    chaos: {
      ...base,
      enabled: config.chaos,
      living: () => membership.members().filter(({ liveness }) => liveness !== 'dead').length,
      harm: processHarm((seconds) => mesh.isolate(seconds)),
    },
  };
}
