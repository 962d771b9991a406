/** What this machine runs as a node. Each part is created from those above it, and they start in the order listed at the end. */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { launchedCommand } from '../host/launcher.js';
import { ServiceGroup, type Service } from '../base/lifecycle.js';
import { NODES } from '../api/resource.js';
import type { Node } from '../api/types/core-v1.js';
import { Informer } from '../client/informer.js';
import { createEventRecorder } from '../client/event-recorder.js';
import { AddressHolder } from '../node/addresses/address-holder.js';
import { NodeNetwork } from '../node/network/network.js';
import type { Runtime } from '../node/runtime/runtime.js';
import { runsPods } from './config-values.js';
import { nodeReference } from './eviction.js';
import { type NodeDeps } from './kubelet.js';
import { readMachineFacts } from '../host/machine-facts.js';
import { leaveFormerRuntime } from '../node/runtime/previous-runtime.js';
import { endPods } from '../node/runtime/leftover-pods.js';
import type { LocalNode } from '../cluster/node-name-claim.js';
import { createPolicies, guarded, removePolicies } from './policy.js';
import { createPodLogs } from './pod-logs.js';
import { measuredRuntime } from '../node/runtime/measured-runtime.js';
import { createNodeVolumes } from './volumes.js';
import { EventEmitter } from 'node:events';
import { lazyHandlers } from '../client/node-calls/calls.js';
import type { NodeSettings } from './node-settings.js';
import { createNodeNetworking } from './node-networking.js';
import { createRuntime } from './runtime.js';
import { createKubeletServer } from './kubelet-server.js';
import { createFence } from './fence.js';
import { createPodManagement } from './pod-management.js';

export async function createNode(deps: NodeDeps, settings: NodeSettings): Promise<LocalNode> {
  const { config, nodeName, registeredPeers = () => undefined } = settings;
  const { addresses: hosts, servers } = settings.sites;
  const facts = await readMachineFacts(config.dataDir);
  const nodes = new Informer<Node>(deps, NODES);
  // Parts that are created before the node's registration tell it of changes through this.
  const status = new EventEmitter<{ change: [] }>();
  const onStatusChange = () => void status.emit('change');

  const routing = config.ingress ? await import('./ingress.js') : undefined;
  const ingress = await routing?.createIngress(deps, { config, nodeName, command: launchedCommand, nodes, hosts });
  const servedPorts = async () => (await ingress?.ports()) ?? [];
  const networking = createNodeNetworking({ ...deps, nodes, servedPorts, onReady: onStatusChange }, settings);
  const { network, ruleEvents, dns, proxy } = networking;
  const engine = measuredRuntime(await createRuntime(deps, config, nodeName, network), deps);
  const policies =
    network &&
    createPolicies({ ...deps, ...settings, nodes, network, calls: servers.calls, runtime: engine }, nodeName);
  const hasPods = (namespace: string): boolean =>
    kubelet.running().some(({ pod }) => pod.metadata.namespace === namespace);
  // Inside: the permit is checked after all waiting for policies.
  const fence = createFence({ ...deps, runtime: engine, hasPods }, { nodeName, dataDir: config.dataDir });
  const runtime = policies ? guarded(fence.runtime, policies) : fence.runtime;
  const volumes = createNodeVolumes({ ...deps, nodes, calls: servers.calls, registeredPeers }, { ...config, nodeName });
  const { images, kubelet, registration, eviction, devices } = createPodManagement(
    deps,
    { nodes, runtime, volumes: { claims: fence.excusing(volumes.claims) }, networking, facts, onStatusChange },
    settings,
  );
  status.on('change', () => registration.refresh());
  const podLogs = createPodLogs(
    { ...deps, runtime },
    config,
    nodeName,
    (namespace, name) => kubelet.find(namespace, name)?.pod,
  );
  const prefetch = lazyHandlers('linkedImages', async () =>
    (await import('../federation/images/node-pulls.js')).pullHandlers(images),
  );
  const handlers = {
    ...volumes.handlers,
    ...settings.handlers,
    ...policies?.handlers,
    ...podLogs.handlers,
    ...prefetch,
  };
  const server = createKubeletServer(
    deps,
    { kubelet, runtime, images, facts, volumeUse: volumes.use, handlers },
    settings,
  );

  const group = new ServiceGroup(
    'node',
    [
      // Whoever asks for the log of a pod need not wait for the rest.
      kubelet.knownPods,
      server,
      formerRuntime(deps, settings),
      { name: 'runtime', start: () => runtime.start(), stop: () => runtime.stop() },
      nodes,
      ...(ruleEvents ? [ruleEvents] : []),
      ...(network ? [network, networkLeftovers(network, runtime)] : []),
      ...(network ? [settings.sites.forNode({ ...deps, nodes }, network)] : []),
      ...(policies ? [policies.enforcer] : []),
      dns,
      ...volumes.services,
      ...(devices ? [devices] : []),
      fence.service,
      kubelet,
      podLogs.service,
      registration,
      addressWatch(settings, onStatusChange),
      proxy,
      poolAddresses(deps, settings),
      ...(ingress ? [ingress] : []),
      eviction.manager,
      eviction.collector,
    ],
    deps.log,
  );
  return {
    name: 'node',
    start: () => group.start(),
    stop: () => group.stop(),
    importImage: (archive) => images.importArchive(archive),
  };
}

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

/** Publishes a new address of this machine at once: other nodes route to its pods by it. */
function addressWatch({ address }: NodeSettings, onChange: () => void): Service {
  let forgetAddress: () => void = () => undefined;
  return {
    name: 'node-address',
    start: () => {
      forgetAddress = address.onChange(onChange);
      return Promise.resolve();
    },
    stop: () => {
      forgetAddress();
      return Promise.resolve();
    },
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

/** Leaves nothing of a node on this machine: its pods end, its network goes. To be called while there is no {@link LocalNode}. */
export async function vacateNode(deps: NodeDeps, { config, nodeName, clusterCidr }: NodeSettings): Promise<void> {
  await endPods(await createRuntime(deps, config, nodeName, undefined));
  if (!runsPods(config)) return;
  await removePolicies();
  const stateDir = join(config.dataDir, 'network');
  const nodes = new Informer<Node>(deps, NODES);
  await new NodeNetwork({ ...deps, command: launchedCommand, nodes }, { nodeName, clusterCidr, stateDir }).cleanup();
  await rm(stateDir, { recursive: true, force: true });
}
