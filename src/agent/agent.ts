/**
 * The composition root: one machine's agent. Configuration in, ordered start, ordered stop; the only place that joins the
 * store to the mesh.
 *
 * ```
 * identity -> mesh (membership, transport) -> replica -> API server -> roles (by the view), node
 * ```
 */
import '../base/polyfill.js';
import { lookup } from 'node:dns/promises';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { CAPABILITIES } from '../api/capabilities.js';
import { systemClock } from '../base/clock.js';
import { ServiceGroup, type Service } from '../base/lifecycle.js';
import { errorText } from '../base/log.js';
import { systemRandom } from '../base/random.js';
import { KindRegistry } from '../api/schema/registry.js';
import type { Node } from '../api/types/core-v1.js';
import { createLogger } from '../observability/log.js';
import { PrometheusMetrics } from '../observability/metrics.js';
import { OtlpTracer } from '../observability/tracing.js';
import { VERSION } from '../control/apiserver/http/path-handler.js';
import { LevelDisk } from '../store/level-disk.js';
import type { Replica } from '../store/replication/replica.js';
import { SealedDisk } from '../store/sealed-disk.js';
import { MachineResolver } from '../node/dns/resolv-conf.js';
import { ADDRESSES_AND_ROUTES, KernelEvents } from '../node/network/kernel-events.js';
import { createApi } from './api.js';
import { createBackups } from '../backups/feature.js';
import type { AgentBase } from './base.js';
import type { AgentConfig } from './config.js';
import { runsPods } from './config-values.js';
import { createContainment, failStopClock, type WatchdogHandle } from './containment.js';
import { createControlPlane } from './control-plane.js';
import { PeerAllowlist, PeerAllowlistEnforcer, registeredNames } from '../cluster/peer-allowlist.js';
import { Certificates } from '../security/identity/certificates.js';
import { Keyring } from '../security/identity/keyring.js';
import { ClusterIpv6Setting } from '../cluster/cluster-ipv6.js';
import { enrol, type Enrolment, type MachineNames } from './identity.js';
import { createKeyRotation } from '../rotation/feature.js';
import { MachineAddress } from '../host/machine-address.js';
import { listenHostOf, machineNames } from './machine-names.js';
import { createFederation } from '../federation/feature.js';
import { createMesh, type Mesh, type MeshView } from './mesh.js';
import { createNode, vacateNode } from './node.js';
import { NodeNameClaim } from '../cluster/node-name-claim.js';
import { PeerSearch } from '../cluster/peer-search.js';
import { secondInstanceGuard } from '../cluster/second-instance.js';
import { raisePriority } from '../host/priority.js';
import { preflight } from '../installation/preflight.js';
import { createSites } from './sites.js';
import { createStore } from './store.js';
import { StoreConditions } from '../cluster/store-damage.js';
import { readNextStoreKey, storeKeyFor } from '../security/identity/store-key.js';
import { WitnessSeal } from '../cluster/witness/witness-seal.js';
import type { NodeSettings } from './node-settings.js';
import type { RunOptions } from './run-options.js';
import { createRegistry } from '../registry/feature.js';
import { kubernetesIp } from './service-addresses.js';
import { plainStartError, surviveUncaughtErrors } from './start-errors.js';
import { createWorkers, workerAddresses } from '../workers/feature.js';
import { WorkerDirectory } from '../workers/peer/directory.js';

/**
 * Runs an agent until the signal aborts, then stops it cleanly; containers keep running. Throws with one clear line when
 * it cannot start, or when its disk fails while it runs.
 */
export async function runAgent(
  config: AgentConfig,
  { signal, onProgress, onReady }: RunOptions,
  watchdog: WatchdogHandle,
): Promise<void> {
  const log = createLogger({ level: config.logLevel, format: config.logFormat, nowMs: () => systemClock.nowMs() });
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
  const { agent, replica } = await assemble(base, config, place, enrolment, watchdog, (error) => failure.abort(error));
  // Also while it starts: some parts do that by asking the sequencer.
  const ending = Promise.race([aborted(failure.signal), aborted(signal)]).then(() => replica.windDown());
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

const removedText = (dataDir: string) =>
  `this machine was removed from the cluster; to bring it back, empty ${dataDir} and join with a new token`;

const aborted = (signal: AbortSignal) =>
  new Promise<void>((resolve) => {
    if (signal.aborted) resolve();
    signal.addEventListener('abort', () => resolve(), { once: true });
  });

/** Where this machine is, and how that is noticed to change. */
interface Place {
  readonly address: MachineAddress;
  readonly names: () => MachineNames;
  readonly kernelEvents: Service & Pick<KernelEvents<string>, 'onChange'>;
}

async function assemble(
  base: AgentBase,
  config: AgentConfig,
  { address, names, kernelEvents }: Place,
  enrolment: Enrolment,
  watchdog: WatchdogHandle,
  onFailure: (error: unknown) => void,
): Promise<{ readonly agent: ServiceGroup; readonly replica: Replica }> {
  const { identity } = enrolment;
  const keyring = new Keyring(base, identity, enrolment.ca);
  const registry = KindRegistry.load();
  const gate = new PeerAllowlist();
  const listenHost = listenHostOf(config, address);
  const mesh = createMesh(base, config, address, listenHost, enrolment, gate, {
    apiPort: config.apiPort,
    kubeletPort: config.kubeletPort,
    version: VERSION.gitVersion,
    ...(config.safeMode ? { safeMode: true } : {}),
  });
  // Before it connects: an agent without this attribute is taken for a release that cannot encrypt.
  mesh.peerMesh.setAttribute(CAPABILITIES.encryptedPaths, config.podNetwork);
  const disk = new SealedDisk(
    new LevelDisk(join(config.dataDir, 'store')),
    await storeKeyFor(config.dataDir),
    await readNextStoreKey(config.dataDir),
  );
  const seal = new WitnessSeal(keyring.secrets);
  const storeBase = { ...base, clock: failStopClock(base.clock, watchdog) };
  const store = createStore(storeBase, config, enrolment, mesh, registry, disk, seal);
  const { replica } = store;
  mesh.gossipState(replica);
  const directory = new WorkerDirectory();
  const lifeMs = config.certificateHours * 3_600_000;
  const request = () => {
    const { addresses: own, dnsNames } = names();
    const serviceIp = kubernetesIp(identity.serviceCidr);
    return { addresses: [...own, ...workerAddresses(directory)], dnsNames, serviceIp, lifeMs };
  };
  const certificates = new Certificates(base, keyring, {
    dataDir: config.dataDir,
    apiUrl: () => `https://${config.listenAddress ?? address.own}:${config.apiPort}`,
    request,
    lifeMs,
  });
  // Loaded on demand: the policy's schema costs memory.
  const audit =
    config.auditPolicyFile === undefined ? undefined : (await import('./audit.js')).createAudit(base, config);
  const sites = createSites(
    base,
    { mesh, objects: replica, certificates, address, workers: directory },
    config,
    listenHost,
  );
  const { addresses } = sites;
  const api = createApi(
    base,
    config,
    address,
    { ...enrolment, certificates, keyring },
    mesh,
    sites,
    store,
    registry,
    audit,
  );
  const { client, serviceAccounts } = api;
  const rotation = createKeyRotation(base, {
    dataDir: config.dataDir,
    request,
    keyring,
    certificates,
    mesh,
    gate,
    replica,
    disk,
    client,
    serviceAccounts,
  });
  const { nodeName, peerId } = identity;
  const workers = createWorkers(base, config, {
    identity,
    ca: () => keyring.ca,
    rotation,
    certificates,
    mesh,
    replica,
    api,
    directory,
    onFailure,
  });
  const apiDeps = { ...base, client: api.client };
  const containment = createContainment(
    { ...apiDeps, membership: mesh.membership, keyring, renewals: certificates, watchdog, addresses },
    config,
  );
  const supervised = { ...base, supervisor: containment.supervisor };
  const tokenKeys = {
    isCurrent: (token: string) => serviceAccounts.keys.isCurrent(token),
    onChange: (listener: () => void) => keyring.onKeysChange(listener),
  };
  const nodeDeps = { ...supervised, client: api.client, tokenKeys };
  const ipv6 = new ClusterIpv6Setting(apiDeps, { prefix: config.ipv6Prefix, clusterId: identity.clusterId });
  const peerServers = () =>
    mesh.membership
      .members()
      .filter(({ liveness, id, witness }) => liveness !== 'dead' && id !== mesh.transport.self.id && !witness)
      .map(({ name, attributes }) => ({
        name,
        server: `${String(attributes['address'])}:${String(attributes['kubeletPort'])}`,
      }));
  const isCurrent = () => replica.view !== undefined;
  const images = createRegistry(nodeDeps, { config, nodeName, sites, peerServers, isCurrent });
  const backups = createBackups(
    { ...apiDeps, replica, reads: api.reads, servers: sites.servers, registry: images.parts, keyring, rotation },
    identity,
    config.dataDir,
  );
  const nodeSettings: NodeSettings = {
    config,
    nodeName,
    address,
    listenHost,
    kernelEvents,
    clusterCidr: identity.clusterCidr,
    serviceCidr: identity.serviceCidr,
    ipv6,
    certificates,
    peerMesh: workers.pathMesh,
    sites,
    peerServers,
    isCurrent,
    registeredPeers: () => registeredNames(replica.registry, mesh.transport),
    registry: images,
    handlers: { ...images.blobHandlers, ...backups.handlers },
    access: api,
  };
  const node = new NodeNameClaim(
    {
      ...base,
      registry: () => replica.registry,
      isCurrent: () => replica.view !== undefined,
      create: () => createNode(nodeDeps, nodeSettings),
      endPods: () => vacateNode(nodeDeps, nodeSettings),
      tell: (displaced) => mesh.describe({ displaced }),
    },
    { id: peerId, name: nodeName },
    config.dataDir,
  );
  const federation = createFederation(nodeDeps, {
    config,
    nodeName,
    clusterId: identity.clusterId,
    mesh: mesh.peerMesh,
    tls: () => certificates.tls,
    calls: sites.servers.calls,
    registry: images.own,
    hosts: addresses,
    ownNode: () => replica.get({ group: '', resource: 'nodes', namespace: '', name: nodeName }) as Node | undefined,
  });
  const server = api.createServer(
    {
      importImage: (archive) => node.importImage(archive),
      registry: images.handlers,
      backup: backups.store,
      workers,
      rotation,
      links: federation.routes,
    },
    () => [...containment.warnings(), ...federation.warnings()],
  );
  const gatekeeper = new PeerAllowlistEnforcer(base, gate, mesh, replica, () =>
    onFailure(new Error(removedText(config.dataDir))),
  );
  const meshView: MeshView = { ...mesh, podAnswers: (pod) => mesh.podAnswers(addresses.reachablePod(pod)) };
  const control = createControlPlane(
    supervised,
    config,
    { identity, keyring, ipv6 },
    meshView,
    store,
    { ...api, whileElected: federation.whileElected, backups: backups.controllers },
    registry,
    onFailure,
  );
  const damage = new StoreConditions({ ...base, client: api.client, replica }, config.dataDir, identity.nodeName);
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
  const move = followAddress(address, certificates, mesh);
  const onlyInstance = secondInstanceGuard(
    { ...base, transport: mesh.transport, replica, endPods: () => vacateNode(nodeDeps, nodeSettings), onFailure },
    nodeName,
    config.dataDir,
  );
  const services = [
    onlyInstance,
    kernelEvents,
    address,
    sites.reports,
    rotation.service.early,
    ...mesh.services,
    replica,
    api.release,
    search,
    gatekeeper,
    unlessRemoved(() => gate.isRevoked(peerId), config.dataDir),
    certificates,
    move,
    api.followers,
    workers.service,
    server,
    ...containment.services,
    rotation.service,
    ...(config.safeMode ? control : [ipv6, ...control, damage, images.service, federation.service, node]),
  ];
  return { agent: new ServiceGroup('agent', services, base.log), replica };
}

/** A machine that knows of its removal from an earlier run starts nothing more: its pods run elsewhere by now. */
function unlessRemoved(isRemoved: () => boolean, dataDir: string): Service {
  return {
    name: 'not-removed',
    start: () => (isRemoved() ? Promise.reject(new Error(removedText(dataDir))) : Promise.resolve()),
    stop: () => Promise.resolve(),
  };
}

/** What a new address of this machine leads to; its Node object follows by itself. */
function followAddress(address: MachineAddress, certificates: Certificates, mesh: Mesh): Service {
  let ignore: () => void = () => undefined;
  return {
    name: 'new-addresses',
    start: () => {
      // The certificate first: whoever hears of the address may come at once.
      ignore = address.onChange(() => void certificates.refresh().then(() => mesh.announce()));
      return Promise.resolve();
    },
    stop: () => {
      ignore();
      return Promise.resolve();
    },
  };
}
