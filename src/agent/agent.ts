/**
 * The composition root: one machine's agent. Configuration in, ordered start, ordered stop; the only place that joins
 * the store to the mesh.
 *
 * ```
 * identity -> mesh (membership, transport) -> replica -> API server -> roles (by the view), node
 * ```
 */
import { majorityState, majorityView } from '../cluster/majority-state.js';
import { lookup } from 'node:dns/promises';
import { hostname } from 'node:os';
import { systemClock } from '../base/clock.js';
import { ServiceGroup, type Service, subscription } from '../base/lifecycle.js';
import { errorText } from '../base/log.js';
import { systemRandom } from '../base/random.js';
import type { MeshView } from '../cluster/mesh.js';
import { PrometheusMetrics } from '../platform/observability/metrics.js';
import { OtlpTracer } from '../platform/observability/tracing.js';
import { VERSION } from '../control/apiserver/http/path-handler.js';
import { MachineResolver } from '../node/dns/resolv-conf.js';
import { ADDRESSES_AND_ROUTES, KernelEvents } from '../node/network/kernel-events.js';
import { createApiServer } from './api-server.js';
import type { AgentConfig } from './config.js';
import { runsPods } from './config-values.js';
import type { WatchdogHandle } from '../cluster/quarantine/containment.js';
import { createControlPlane } from './control-plane.js';
import { PeerAllowlistEnforcer, registeredNames, removedText } from '../cluster/peer-allowlist.js';
import { RemovedError } from '../platform/host/removed.js';
import { RemovalGuard } from '../cluster/removal-guard.js';
import { isBeingDemoted } from '../features/workers/feature.js';
import { ClusterIpv6Setting } from '../cluster/cluster-ipv6.js';
import { enrol, type Enrolment } from '../cluster/joining/enrolment.js';
import { MachineAddress } from '../platform/host/machine-address.js';
import { listenHostOf, machineNames } from '../cluster/joining/machine-names.js';
import { createFeatures, type PeerFeatures } from './features.js';
import { createNode, vacateNode } from './node.js';
import { NodeNameClaim } from '../cluster/node-name-claim.js';
import { PeerSearch } from '../cluster/peer-search.js';
import { secondInstanceGuard } from '../cluster/second-instance.js';
import { raisePriority } from '../platform/host/priority.js';
import { preflight } from '../installation/preflight.js';
import { createPeer, type Peer } from './peer.js';
import { aborted, surviveUncaughtErrors, logOf, plainStartError, type AgentBase } from './process.js';
import { StoreConditions } from '../cluster/store-damage.js';
import type { NodeSettings } from './node-settings.js';
import { isMachineShutdown, type RunOptions } from '../platform/host/run-options.js';

/**
 * Runs an agent until the signal aborts, then stops it cleanly; containers keep running unless the machine shuts down.
 * Throws with one clear line when it cannot start, or when its disk fails while it runs.
 */
export async function runAgent(
  config: AgentConfig,
  { signal, onProgress, onReady }: RunOptions,
  watchdog: WatchdogHandle,
): Promise<void> {
  const log = logOf(config);
  const metrics = new PrometheusMetrics();
  metrics.collectProcess(systemClock);
  const tools = { clock: systemClock, random: systemRandom, log, metrics };
  const tracing = createTracing(tools, config);
  const base: AgentBase = { ...tools, ...(tracing ? { tracer: tracing } : {}) };
  surviveUncaughtErrors(base);
  if (config.safeMode) log.warn('safe mode: only the store and the API are started');
  const unraised = runsPods(config) ? raisePriority(config.niceness) : undefined;
  if (unraised !== undefined) log.debug('cannot raise the CPU priority', { error: errorText(unraised) });
  const kernelEvents = new KernelEvents(base, ADDRESSES_AND_ROUTES);
  const address = await MachineAddress.find({ ...base, events: kernelEvents }, config);
  const resolver = new MachineResolver(systemClock);
  const names = () => machineNames(config, address, { name: hostname(), searches: resolver.settings.searches });
  await preflight(config, listenHostOf(config, address));
  const enrolment = await enrol(base, config, names());
  await address.prefer(enrolment.joinedFrom);
  onProgress?.();
  const failure = new AbortController();
  const place = { address, names, kernelEvents };
  const peer = await createPeer(base, config, place, enrolment, watchdog);
  const { services, node } = servicesOf(peer, enrolment, (error) => failure.abort(error));
  const agent = new ServiceGroup('agent', services, log);
  const stopped = aborted(signal).then(() => (isMachineShutdown(signal) ? node.shutDown() : undefined));
  // This applies during startup too, because some components send requests to the sequencer to start.
  const ending = Promise.race([aborted(failure.signal), stopped]).then(() => peer.replica.windDown());
  onProgress?.();
  await tracing?.start();
  try {
    await agent.start(onProgress);
  } catch (error) {
    failure.signal.throwIfAborted();
    throw plainStartError(error);
  }
  log.info('ready', {
    node: enrolment.identity.nodeName,
    api: `https://${address.current}:${config.apiPort}`,
    cluster: enrolment.identity.clusterId,
  });
  onReady?.();
  try {
    await ending;
    failure.signal.throwIfAborted();
  } finally {
    await agent.stop();
    await tracing?.stop();
    log.info('stopped');
  }
}

function createTracing(tools: AgentBase, config: AgentConfig): OtlpTracer | undefined {
  const { tracingEndpoint: endpoint, tracingSamplesPerMillion: samplesPerMillion } = config;
  if (endpoint === undefined) return undefined;
  const resource = { 'service.name': 'skein', 'service.version': VERSION.gitVersion, 'k8s.node.name': config.name };
  return new OtlpTracer(tools, { endpoint, samplesPerMillion, resource });
}

/** Returns the services in start order, and the node among them. `onFailure` ends the agent. */
function servicesOf(peer: Peer, enrolment: Enrolment, onFailure: (error: unknown) => void) {
  const { base, config, identity, keyring, certificates, address, gate, mesh, sites, replica, api } = peer;
  const { nodeName, peerId } = identity;
  const { dataDir } = config;
  const apiDeps = { ...base, client: api.client };
  const features = createFeatures(peer, onFailure);
  const ipv6 = new ClusterIpv6Setting(apiDeps, { prefix: config.ipv6Prefix, clusterId: identity.clusterId });
  const nodeSettings = nodeSettingsOf(peer, features, ipv6);
  const endPods = () => vacateNode(peer.nodeDeps, nodeSettings);
  const removal = new RemovalGuard(
    {
      ...base,
      transport: mesh.transport,
      replica,
      isRevoked: () => gate.isRevoked(peerId),
      // A demoted peer keeps its pods for its start as a worker.
      endPods: () => (isBeingDemoted(dataDir) ? Promise.resolve() : endPods()),
      onFailure,
    },
    peerId,
    dataDir,
  );
  const node = new NodeNameClaim(
    {
      ...base,
      registry: () => replica.registry,
      isCurrent: peer.isCurrent,
      create: () => removal.check().then(() => createNode(peer.nodeDeps, nodeSettings)),
      endPods,
      tell: (displaced) => mesh.describe({ displaced }),
    },
    { id: peerId, name: nodeName },
    dataDir,
  );
  const server = createApiServer(peer, features, (archive) => node.importImage(archive));
  const gatekeeper = new PeerAllowlistEnforcer(base, gate, mesh, replica, () =>
    onFailure(new RemovedError(removedText(dataDir))),
  );
  const meshView: MeshView = { ...mesh, podAnswers: (pod) => mesh.podAnswers(sites.addresses.reachablePod(pod)) };
  const control = createControlPlane(
    peer.supervised,
    config,
    { identity, keyring, ipv6 },
    meshView,
    peer,
    { ...api, features },
    peer.registry,
    onFailure,
  );
  const damage = new StoreConditions({ ...apiDeps, replica }, dataDir, nodeName);
  const search = new PeerSearch(
    {
      ...base,
      transport: mesh.transport,
      registered: () => replica.registry?.peers ?? [],
      resolve: async (name) => (await lookup(name, { family: 4, all: true })).map(({ address: ip }) => ip),
      ...(enrolment.askToken ? { askToken: enrolment.askToken } : {}),
    },
    config.p2pPort,
  );
  const services: Service[] = [
    secondInstanceGuard({ ...base, transport: mesh.transport, replica, endPods, onFailure }, nodeName, dataDir),
    removal,
    subscription('store-trouble', () =>
      replica.subscribe({ onDiskTrouble: (storeTrouble) => mesh.describe({ storeTrouble: storeTrouble ?? '' }) }),
    ),
    peer.kernelEvents,
    address,
    sites.reports,
    ...features.services('beforeMesh'),
    ...mesh.services,
    replica,
    peer.quota,
    search,
    gatekeeper,
    removal.checkpoint,
    certificates,
    // The certificate is refreshed first, because a peer that learns of a new address may connect at once.
    subscription('new-addresses', () =>
      address.onChange(() => void certificates.refresh().then(() => mesh.announce())),
    ),
    api.followers,
    ...features.services('beforeApi'),
    server,
    ...peer.containment.services,
    ...features.services('afterApi'),
    ...(config.safeMode ? control : [ipv6, ...control, damage, ...features.services('beforeNode'), node]),
  ];
  return { services, node };
}

function nodeSettingsOf(peer: Peer, features: PeerFeatures, ipv6: ClusterIpv6Setting): NodeSettings {
  const { config, address, listenHost, kernelEvents, certificates, sites, peerServers, isCurrent } = peer;
  const { nodeName, clusterCidr, serviceCidr } = peer.identity;
  const machine = { config, nodeName, address, listenHost, kernelEvents, certificates };
  const cluster = { clusterCidr, serviceCidr, ipv6, sites, peerServers, isCurrent };
  return {
    ...machine,
    ...cluster,
    ...features.node,
    registeredPeers: () => registeredNames(peer.replica.registry, peer.mesh.transport),
    hasMajority: () => majorityState(peer.replica.registry, peer.replica.view?.voters ?? []).held,
    majorityView: () => majorityView(peer.replica.registry, peer.replica.view),
    handlers: features.nodeHandlers,
    access: peer.api,
  };
}
