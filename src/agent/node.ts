/**
 * What this machine runs as a node. Each part is created from those above it, and they start in the order listed at the
 * end.
 */
import { join } from 'node:path';
import { diskProbe } from '../platform/host/disk-probe.js';
import type { Pod } from '../api/types/core-v1.js';
import { NodeFaults } from '../node/kubelet/node-faults.js';
import { createNodeFeatures } from '../features/node-feature.js';
import { dnsIp } from '../api/service-addresses.js';
import { createNodeBuilds } from '../features/builds/node-feature.js';
import { createNodeCompose } from '../features/compose/node-feature.js';
import { createNodeFederation } from '../features/federation/node-feature.js';
import { createNodeShutdown } from '../features/shutdown/node-feature.js';
import { createNodeReboots } from '../features/reboots/node-feature.js';
import { createNodeSleep } from '../features/sleep/node-feature.js';
import { launchedCommand } from '../platform/host/launcher.js';
import { ServiceGroup, type Service, subscription } from '../base/lifecycle.js';
import { NODES } from '../api/resource.js';
import { Informer } from '../client/informer.js';
import { createEventRecorder, nodeReference } from '../client/event-recorder.js';
import { AddressHolder } from '../node/addresses/address-holder.js';
import { removeNetwork, type NodeNetwork } from '../node/network/network.js';
import { podNetworkAddress } from '../node/network/paths/status.js';
import { guarded } from '../node/policy/guarded-runtime.js';
import type { Runtime } from '../node/runtime/runtime.js';
import { runsPods } from './config-values.js';
import { type NodeDeps } from '../node/kubelet/node-kubelet.js';
import { readMachineFacts } from '../platform/host/machine-facts.js';
import { leaveFormerRuntime } from '../node/runtime/previous-runtime.js';
import { endPods } from '../node/runtime/leftover-pods.js';
import type { LocalNode } from '../cluster/node-name-claim.js';
import { createPolicies, removePolicies } from '../node/policy/node-policies.js';
import { createPodLogs } from './pod-logs.js';
import { runtimeService } from '../node/runtime/runtime-service.js';
import { killFencedWriters } from '../platform/host/writer-guard.js';
import { ProcessLimits, limitsOfRunningPods } from '../node/runtime/process-limits.js';
import { ScopeMemory } from '../node/runtime/scope-memory.js';
import { measuredRuntime } from '../node/runtime/measured-runtime.js';
import { createNodeVolumes } from '../volumes/node-volumes.js';
import { EventEmitter } from 'node:events';
import type { NodeSettings } from './node-settings.js';
import { createNodeNetworking, type NodeNetworking } from './node-networking.js';
import { createRuntime } from './runtime.js';
import { createKubeletServer } from './kubelet-server.js';
import { createPodManagement } from './pod-management.js';
import { withExecGate } from '../node/runtime/overriding.js';
import { createNodeUsage } from '../features/usage/node-feature.js';

/** The features that run on every node. They are listed here, so that no kind of node can be wired without them. */
const nodeFeatures = (
  { config, clusterCidr, serviceCidr, sites }: NodeSettings,
  { network, ruleEvents }: NodeNetworking,
  ingress: Parameters<typeof createNodeUsage>[0],
) => [
  createNodeCompose(network, dnsIp(serviceCidr), { clusterCidr, serviceCidr }, sites.servers.calls),
  createNodeFederation,
  createNodeBuilds(config),
  createNodeReboots(config),
  createNodeSleep(ruleEvents),
  createNodeUsage(ingress),
];

/** A worker knows nothing of the peers. */
const peersOf = ({ registeredPeers, hasMajority, majorityView }: NodeSettings) => ({
  registeredPeers: registeredPeers ?? (() => undefined),
  hasMajority: hasMajority ?? (() => true),
  majorityView: majorityView ?? (() => undefined),
});

export async function createNode(base: NodeDeps, settings: NodeSettings): Promise<LocalNode> {
  const { config, nodeName, roles } = settings;
  const { addresses: hosts, servers } = settings.sites;
  const facts = await readMachineFacts(config.dataDir);
  const nodes = new Informer(base, NODES);
  // Components that are created before the node's registration notify it of changes through this emitter.
  const status = new EventEmitter<{ change: [] }>();
  const onStatusChange = () => void status.emit('change');
  const deps = { ...base, faults: new NodeFaults(onStatusChange) };

  const routing = config.ingress ? await import('./ingress.js') : undefined;
  const ingress = await routing?.createIngress(deps, { config, nodeName, command: launchedCommand, nodes, hosts });
  const servedPorts = async () => (await ingress?.ports()) ?? [];
  const networking = createNodeNetworking(
    { ...deps, nodes, servedPorts, ingressClaims: ingress, onReady: onStatusChange },
    settings,
  );
  const { network, ruleEvents, dns, proxy } = networking;
  const processLimits = runsPods(config) ? new ProcessLimits({ ...deps, command: launchedCommand }, config) : undefined;
  const engine = measuredRuntime(await createRuntime({ ...deps, processLimits }, config, nodeName, network), deps);
  const policies =
    network &&
    createPolicies({ ...deps, ...settings, nodes, network, calls: servers.calls, runtime: engine }, nodeName);
  const runningPods = (): Pod[] => kubelet.running().map(({ pod }) => pod);
  const volumes = createNodeVolumes(
    { ...deps, ...peersOf(settings), nodes, calls: servers.calls, podNetworkAddress, runningPods },
    { ...config, nodeName },
  );
  // The features are inside the wait for policies, so that a permit to start is checked last.
  const inputs = { ...deps, runtime: withExecGate(engine, volumes.freezes), claims: volumes.claims };
  const features = createNodeFeatures(nodeFeatures(settings, networking, ingress), inputs, { ...config, nodeName });
  const runtime = policies ? guarded(features.runtime, policies) : features.runtime;
  const findPod = (namespace: string, name: string): Pod | undefined => kubelet.find(namespace, name)?.pod;
  const { service: logs, handlers: logHandlers } = createPodLogs({ ...deps, runtime }, config, nodeName, findPod);
  const { images, kubelet, registration, eviction, devices } = createPodManagement(
    deps,
    { nodes, runtime, volumes: { ...volumes, claims: features.claims }, networking, logs, facts, onStatusChange },
    settings,
  );
  const attached = features.attach({ kubelet, images, volumes, memory: eviction.memory });
  const shutdown = createNodeShutdown(deps, { kubelet, registration, nodes, volumes, roles }, { ...config, nodeName });
  status.on('change', () => registration.refresh());
  const handlers = {
    ...volumes.handlers,
    ...settings.handlers,
    ...policies?.handlers,
    ...logHandlers,
    ...attached.handlers,
  };
  const server = createKubeletServer(
    deps,
    { kubelet, runtime, images, facts, volumeUse: volumes.use, importFiles: volumes.importFiles, handlers },
    settings,
  );

  const group = new ServiceGroup(
    'node',
    [
      // A request for a pod's log need not wait for the rest.
      kubelet.knownPods,
      server,
      formerRuntime(deps, settings),
      runtimeService(deps, runtime, () => killFencedWriters(config.dataDir)),
      nodes,
      ...(ruleEvents ? [ruleEvents] : []),
      ...(network ? [network, networkLeftovers(network, runtime)] : []),
      ...(processLimits ? [limitsOfRunningPods(processLimits, runtime), new ScopeMemory(deps)] : []),
      ...(network ? [settings.sites.forNode({ ...deps, nodes }, network)] : []),
      ...(policies ? [policies.enforcer] : []),
      dns,
      ...volumes.services,
      ...(devices ? [devices] : []),
      ...attached.services,
      kubelet,
      logs,
      registration,
      // Other nodes route to this one's pods by its address.
      subscription('node-address', () => settings.address.onChange(onStatusChange)),
      proxy,
      poolAddresses(deps, settings),
      ...(ingress ? [ingress] : []),
      ...workerDiskProbe(deps, settings),
      ...eviction.services,
      shutdown,
    ],
    deps.log,
  );
  return {
    name: 'node',
    start: () => group.start(),
    stop: () => group.stop(),
    importImage: (archive) => images.importArchive(archive),
    shutDown: () => shutdown.run(),
  };
}

/** A peer reports its disk through the mesh instead. */
const workerDiskProbe = ({ clock, faults }: NodeDeps, { isWorker, config }: NodeSettings): Service[] =>
  isWorker ? [diskProbe(clock, config.dataDir, (cause) => faults?.set('DiskUnusable', cause))] : [];

/** Ends the pods of the runtime that this machine used before its `runtime` setting changed. */
function formerRuntime(deps: NodeDeps, { config, nodeName }: NodeSettings): Service {
  return leaveFormerRuntime(
    join(config.dataDir, 'runtime'),
    config.runtime,
    (name) => createRuntime(deps, { ...config, runtime: name }, nodeName, undefined),
    deps.log,
  );
}

/** Releases the addresses of lost sandboxes before pods ask for new ones. */
function networkLeftovers(network: NodeNetwork, runtime: Runtime): Service {
  return {
    name: 'network-leftovers',
    start: async () => network.retain((await runtime.list()).sandboxes.map(({ id }) => id)),
    stop: () => Promise.resolve(),
  };
}

function poolAddresses(deps: NodeDeps, { nodeName, address }: NodeSettings): Service {
  const events = createEventRecorder(deps, { component: 'skein', host: nodeName });
  return new AddressHolder(
    {
      ...deps,
      command: launchedCommand,
      nodeEvent: (reason, message) => events.event(nodeReference(nodeName), 'Warning', reason, message),
    },
    { nodeName, address: () => address.current },
  );
}

/** Removes the node's pods and network from this machine. Call it only while there is no {@link LocalNode}. */
export async function vacateNode(deps: NodeDeps, { config, nodeName, clusterCidr }: NodeSettings): Promise<void> {
  await endPods(await createRuntime(deps, config, nodeName, undefined));
  if (!runsPods(config)) return;
  await removePolicies();
  const stateDir = join(config.dataDir, 'network');
  const nodes = new Informer(deps, NODES);
  await removeNetwork({ ...deps, command: launchedCommand, nodes }, { nodeName, clusterCidr, stateDir });
}
