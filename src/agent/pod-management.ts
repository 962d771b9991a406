/** Wires what runs pods on this node: the kubelet, its images, node registration and node-pressure eviction. */
import { join } from 'node:path';
import { nodeReference, createEventRecorder } from '../client/event-recorder.js';
import { buildCacheDirectory } from '../features/builds/node-feature.js';
import { launchedCommand } from '../platform/host/launcher.js';
import type { Stored } from '../api/object.js';
import type { Node, Pod } from '../api/types/core-v1.js';
import type { Informer } from '../client/informer.js';
import { NodeDevices } from '../node/devices/node-devices.js';
import { parseOffer } from '../node/devices/offers.js';
import { CDI_DIRECTORIES } from '../node/devices/settings.js';
import { HttpPeerImages, peerLabel } from '../node/images/peer-images.js';
import { kubeletViewOf } from '../volumes/mounts/kubelet-view.js';
import { EndpointDrain } from '../node/kubelet/endpoint-drain.js';
import type { MachineFacts } from '../platform/host/machine-facts.js';
import { capacityOptionsOf } from '../node/kubelet/node-capacity.js';
import { nodeOptionsOf } from '../node/kubelet/node-options.js';
import { hasAppArmor } from '../node/kubelet/node-security.js';
import type { Runtime } from '../node/runtime/runtime.js';
import { createEviction, type KeptLogs } from '../node/kubelet/eviction/node-eviction.js';
import { createKubelet, type NodeDeps } from '../node/kubelet/node-kubelet.js';
import { runsPods } from './config-values.js';
import type { NodeSettings } from './node-settings.js';
import { type NodeNetworking } from './node-networking.js';
import type { NodeVolumes } from '../volumes/node-volumes.js';
import { dnsIp } from '../api/service-addresses.js';

export interface PodManagementParts {
  readonly nodes: Informer<Node>;
  readonly runtime: Runtime;
  readonly volumes: Pick<NodeVolumes, 'claims' | 'keepData'>;
  readonly networking: NodeNetworking;
  readonly logs: KeptLogs;
  readonly facts: Omit<MachineFacts, 'pressure'>;
  /** Something that the Node's status reports has changed. */
  readonly onStatusChange: () => void;
}

export function createPodManagement(deps: NodeDeps, parts: PodManagementParts, settings: NodeSettings) {
  const { nodes, runtime, volumes, facts, logs } = parts;
  const { network, proxy, resolver } = parts.networking;
  const { config, nodeName, address } = settings;
  const clusterDns = [dnsIp(settings.serviceCidr)];
  const peers = new HttpPeerImages(
    {
      platform: `linux/${facts.architecture}`,
      peers: () => settings.peerServers().map(peerLabel),
      calls: settings.sites.servers.calls,
    },
    deps,
  );
  const eviction = createEviction(
    deps,
    {
      runtime,
      command: launchedCommand,
      peers,
      logs,
      onChange: parts.onStatusChange,
      isWorker: settings.isWorker === true,
    },
    {
      config,
      nodeName,
      caches: [join(config.dataDir, 'backups', 'cache'), buildCacheDirectory(config.dataDir)],
      ownsMachine: runsPods(config),
      server: () => peerLabel({ name: nodeName, server: `${address.current}:${config.kubeletPort}` }),
    },
  );
  const machine = { ...facts, pressure: eviction.pressure };
  const pods = (): Stored<Pod>[] => kubelet.running().map(({ pod }) => pod);
  const devices = createDevices(deps, { bootId: facts.bootId, pods, onStatusChange: parts.onStatusChange }, settings);
  const { images, kubelet, registration } = createKubelet(
    {
      ...deps,
      runtime,
      machine,
      nodes,
      peers,
      cluster: settings.registry.images,
      managed: eviction.managed,
      refusal: (pod) => eviction.manager.refusal(pod),
      claims: volumes.claims,
      keepData: runtime.ownVolumes && volumes.keepData,
      view: runsPods(config) ? kubeletViewOf({ log: deps.log, command: launchedCommand }, config) : undefined,
      ...(settings.isWorker ? { watchedNode: () => nodes.get('', nodeName) } : {}),
      ...(devices ? { devices } : {}),
      ...(proxy.slices ? { endpointDrain: new EndpointDrain(deps.clock, proxy.slices) } : {}),
      ...(network ? { networkProblem: () => (network.ready ? undefined : 'the pod network is not ready') } : {}),
    },
    {
      nodeName,
      get address() {
        return address.current;
      },
      get address6() {
        return network?.address6;
      },
      kubeletPort: config.kubeletPort,
      node: nodeOptionsOf(config, address, settings.isWorker ? undefined : config),
      capacity: capacityOptionsOf(config, settings.isWorker),
      root: config.dataDir,
      tmpfs: process.getuid?.() === 0,
      get clusterDns() {
        return { servers: network ? clusterDns : resolver.settings.servers, domain: config.clusterDomain };
      },
      get hostDns() {
        return network ? resolver.forPods(clusterDns) : resolver.settings;
      },
      isCurrent: settings.isCurrent,
      groupsPods: (config.podPidsLimit ?? 0) > 0,
      security: { appArmor: hasAppArmor(), allowedUnsafeSysctls: words(config.allowedUnsafeSysctls) },
    },
  );
  eviction.manage(kubelet, { images, nodes });
  parts.networking.dns.identifyBy(kubelet);
  return { images, kubelet, registration, eviction, devices };
}

const words = (list: string) => list.split(/[\s,]+/).filter((word) => word !== '');

interface DeviceParts {
  readonly bootId: string;
  readonly pods: () => readonly Stored<Pod>[];
  readonly onStatusChange: () => void;
}

/**
 * Undefined where pods are not real containers: such agents share their machine, and must not take its kubelet's
 * sockets.
 */
function createDevices(
  deps: NodeDeps,
  { bootId, ...parts }: DeviceParts,
  { config, nodeName }: NodeSettings,
): NodeDevices | undefined {
  if (!runsPods(config)) return undefined;
  const events = createEventRecorder(deps, { component: 'kubelet', host: nodeName });
  const nodeEvent = (reason: string, message: string) =>
    events.event(nodeReference(nodeName), 'Warning', reason, message);
  return new NodeDevices(
    { ...deps, ...parts, nodeEvent },
    {
      nodeName,
      bootId,
      ledgerFile: join(config.dataDir, 'devices.json'),
      kubeletDir: config.kubeletDir,
      offers: config.devices.map(parseOffer).filter((offer) => typeof offer !== 'string'),
      cdiDirectories: CDI_DIRECTORIES,
      offersCdi: config.offerCdiDevices,
    },
  );
}
