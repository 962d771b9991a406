/** The optional features of a full peer (ADR 54). Those that run on every node are listed in `node.ts`. */
import { createPeerProblems } from '../admin/peer-problems.js';
import type { PeerWarnings } from '../api/problems/peer.js';
import { storeWarnings } from '../cluster/store-damage.js';
import { nodeRangeWarnings } from '../cluster/joining/pod-range.js';
import { createAlerts } from '../features/alerts/feature.js';
import { NODES } from '../api/resource.js';
import type { Node } from '../api/types/core-v1.js';
import { createBackups } from '../features/backups/feature.js';
import { createProjects } from '../features/compose/projects/feature.js';
import { createBuilds } from '../features/builds/feature.js';
import { combineFeatures } from '../features/feature.js';
import { createFederation } from '../features/federation/feature.js';
import { apiAddresses } from '../cluster/joining/joins.js';
import { projectDataRoutes } from '../volumes/points/route/routes.js';
import { createReboots } from '../features/reboots/feature.js';
import { createRebalancing } from '../features/rebalancing/feature.js';
import { createRegistry } from '../features/registry/feature.js';
import { createKeyRotation } from '../features/rotation/feature.js';
import { createShutdown } from '../features/shutdown/feature.js';
import { createWorkers } from '../features/workers/feature.js';
import { createMigrations } from '../features/levels/feature.js';
import type { Peer } from './peer.js';
import { createJobs } from '../features/jobs/feature.js';
import { createUsage } from '../features/usage/feature.js';
import { createImages } from '../features/images/feature.js';
import { dashboardUrl } from '../admin/dashboard.js';

export type PeerFeatures = ReturnType<typeof createFeatures>;

/** `onFailure` ends the agent. */
export function createFeatures(peer: Peer, onFailure: (error: unknown) => void) {
  const { supervised: base, nodeDeps, config, identity, keyring, certificates, mesh, replica, api, sites } = peer;
  const { directory, gate, disk, request, peerServers, isCurrent } = peer;
  const { client, reads, serviceAccounts } = api;
  const { nodeName, clusterId } = identity;
  const { dataDir } = config;
  const { servers } = sites;
  const common = { keyring, certificates, mesh, replica };

  const rotation = createKeyRotation(base, { ...common, dataDir, request, gate, disk, client, serviceAccounts });
  const workers = createWorkers(base, config, {
    ...common,
    identity,
    ca: () => keyring.ca,
    rotation,
    api,
    directory,
    onFailure,
  });
  const registry = createRegistry(nodeDeps, { config, nodeName, calls: servers.calls, peerServers, isCurrent });
  const backups = createBackups(
    { ...base, client, replica, reads, servers, registry: registry.parts, keyring, rotation },
    identity,
    dataDir,
  );
  const federation = createFederation(nodeDeps, {
    nodeName,
    clusterId,
    mesh: mesh.peerMesh,
    tls: () => certificates.tls,
    addresses: (first) => apiAddresses(peer, config, first),
    calls: servers.calls,
    registry: registry.own,
    hosts: sites.addresses,
    ownNode: () => replica.get({ group: '', resource: 'nodes', namespace: '', name: nodeName }) as Node | undefined,
  });
  const rebalancing = createRebalancing({ ...base, client, replica, newCluster: peer.newCluster });
  const shutdown = createShutdown(base, { mesh, replica });
  const reboots = createReboots({ ...base, replica, calls: servers.calls });
  const server = `https://${config.listenAddress ?? '127.0.0.1'}:${config.apiPort}`;
  const { connectAs, ...projects } = createProjects({ ...base, client, replica, server, keyring });
  const warnings = (): PeerWarnings[] => [...coreWarnings(peer), ...all.warnings()];
  const { problems, ...noticed } = createPeerProblems(base, peer, warnings);
  const origin = { nodeName, clusterId, dashboard: () => dashboardUrl(mesh.membership) };
  const alerts = createAlerts({ ...base, ...origin, replica, problems, fresh: () => reads.fresh(undefined) });
  const builds = createBuilds(servers.calls, replica, { ...base, connectAs, dataDir });
  const migrations = createMigrations({ ...base, client, replica, dataDir, isNew: peer.newCluster !== undefined });
  const parts = { ...base, client, servers, calls: servers.calls, connectAs };
  const ofProjects = [{ routes: projectDataRoutes(parts) }, createJobs(parts), createImages(parts), createUsage(parts)];
  const upkeep = [migrations, shutdown, reboots, alerts, rebalancing, ...ofProjects];
  const all = combineFeatures([rotation, workers, registry, builds, backups, projects, federation, ...upkeep, noticed]);

  return {
    ...all,
    warnings,
    problems,
    /** What a join depends on. */
    joins: { rotation, workers: { refusal: () => workers.refusal() } },
    /** What this peer's node depends on. */
    node: { peerMesh: workers.pathMesh, registry, roles: shutdown.roles },
  };
}

const coreWarnings = ({ config, identity, replica, sites, containment, mesh, quota }: Peer): PeerWarnings[] => [
  storeWarnings(config.dataDir, replica),
  quota.warnings(),
  {
    PodsUnreachable: sites.warnings(),
    PodRangeOverlap: nodeRangeWarnings(identity.clusterCidr, replica.list(NODES)),
    WorkQuarantined: containment.warnings(),
    PeerUnconnected: mesh.warnings(),
  },
];
