/** What this machine runs as a node: runtime, images, pod network, kubelet and its servers, proxy, DNS. */
import { request as httpsRequest } from 'node:https';
import type { IncomingMessage } from 'node:http';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Clock } from '../base/clock.js';
import { launchedCommand } from '../host/launcher.js';
import { ServiceGroup, type Service } from '../base/lifecycle.js';
import { NODES } from '../api/resource.js';
import type { Node } from '../api/types/core-v1.js';
import { Informer } from '../client/informer.js';
import { MachineResolver } from '../node/dns/resolv-conf.js';
import { createEventRecorder } from '../client/event-recorder.js';
import { AddressHolder } from '../node/addresses/address-holder.js';
import { ImageServer } from '../node/images/image-server.js';
import { HttpPeerImages, STATUS_PATH } from '../node/images/peer-images.js';
import { Farewell } from '../node/kubelet/farewell.js';
import type { MachineFacts } from '../host/machine-facts.js';
import { hasAppArmor } from '../node/kubelet/node-security.js';
import { KubeletServer } from '../node/kubelet/server/kubelet-server.js';
import { KernelEvents, RULES } from '../node/network/kernel-events.js';
import { NetlinkRelay } from '../node/network/netlink/relay.js';
import { NodeNetwork } from '../node/network/network.js';
import { createProxy } from '../node/proxy/proxy.js';
import { SignOfLife } from '../node/proxy/sign-of-life.js';
import { ContainerdRuntime } from '../node/runtime/containerd/containerd-runtime.js';
import { DockerRuntime } from '../node/runtime/docker/docker-runtime.js';
import { FakeRuntime } from '../node/runtime/fake/fake-runtime.js';
import { shellProgram } from '../node/runtime/fake/shell-program.js';
import { ProcessRuntime } from '../node/runtime/process/process-runtime.js';
import type { PodNetwork, Runtime } from '../node/runtime/runtime.js';
import type { Certificates } from '../security/identity/certificates.js';
import type { ClusterIpv6Setting } from '../cluster/cluster-ipv6.js';
import { runsPods, type AgentConfig } from './config.js';
import { buildInfo } from '../admin/cluster-metrics.js';
import { createEviction, nodeReference } from './eviction.js';
import { dnsIp } from './identity.js';
import { createIngress } from './ingress.js';
import { createKubelet, type NodeDeps } from './kubelet.js';
import { certificateLife, isKubeletMetric, kubeletConfiguration } from './kubelet-configuration.js';
import { kubeletAuthorization, type KubeletAccess } from '../security/authz/kubelet-access.js';
import { serveArchive } from '../admin/upgrades.js';
import { readMachineFacts } from '../host/machine-facts.js';
import { leaveFormerRuntime } from './former-runtime.js';
import { endPods } from '../node/runtime/leftover-pods.js';
import type { MachineAddress } from '../host/machine-address.js';
import type { LocalNode } from '../cluster/node-name-claim.js';
import { NodeDns } from '../node/dns/node-dns.js';
import { createPolicies, guarded, removePolicies } from './policy.js';
import { createPodLogs } from './pod-logs.js';
import { measuredRuntime } from '../node/runtime/measured-runtime.js';
import { PrometheusMetrics } from '../observability/metrics.js';
import { HealthSlis } from '../control/apiserver/http/health-slis.js';
import { createNodeVolumes } from './volumes.js';

export interface NodeSettings {
  readonly config: AgentConfig;
  readonly nodeName: string;
  readonly address: Pick<MachineAddress, 'current' | 'own' | 'onChange'>;
  /** Where the kubelet's server listens. */
  readonly listenHost: string;
  readonly kernelEvents: Pick<KernelEvents<string>, 'onChange'>;
  readonly clusterCidr: string;
  readonly serviceCidr: string;
  readonly ipv6: ClusterIpv6Setting;
  readonly certificates: Pick<Certificates, 'tls' | 'onRenewal'>;
  /** `host:port` of the other live peers' node servers. */
  readonly peerServers: () => readonly string[];
  /** True once the local copy of the cluster's state is as new as the group's. */
  readonly isCurrent: () => boolean;
  /** Who a caller of the kubelet is, and what it may. */
  readonly access: KubeletAccess;
}

const IMAGE_REQUEST_TIMEOUT_MS = 10_000;

export async function createNode(deps: NodeDeps, settings: NodeSettings): Promise<LocalNode> {
  const { config, nodeName, address } = settings;
  const nodes = new Informer<Node>(deps, NODES);
  const resolver = new MachineResolver(deps.clock);
  const signOfLife = new SignOfLife({ ...deps, command: launchedCommand }, dnsIp(settings.serviceCidr));
  const dns = new NodeDns(
    { ...deps, signOfLife },
    {
      nodeName,
      clusterDomain: config.clusterDomain,
      resolvers: () => resolver.settings.servers,
    },
  );
  const onNetworkReady = (gateway: string) => {
    dns.serveAt(gateway);
    // The node may call itself ready now.
    registration.refresh();
  };
  const ruleEvents = runsPods(config) ? new KernelEvents(deps, RULES) : undefined;
  const network = ruleEvents
    ? new NodeNetwork(
        {
          ...deps,
          command: launchedCommand,
          openNetlink: (path) => NetlinkRelay.open(path, deps.clock),
          nodes,
          onReady: (gateway) => onNetworkReady(gateway),
          events: [settings.kernelEvents, ruleEvents],
          ipv6: settings.ipv6,
          ownAddress: () => address.own,
          servedPorts: async () => (await ingress?.ports()) ?? [],
        },
        {
          nodeName,
          clusterCidr: settings.clusterCidr,
          stateDir: join(config.dataDir, 'network'),
          hostPorts: [config.apiPort, config.kubeletPort],
          openPorts: [config.apiPort, config.p2pPort, config.kubeletPort],
        },
      )
    : undefined;
  const clusterDns = [dnsIp(settings.serviceCidr)];
  const engine = measuredRuntime(createRuntime(deps, config, nodeName, network), deps);
  const policies = network && createPolicies({ ...deps, ...settings, nodes, network, runtime: engine }, nodeName);
  const runtime = policies ? guarded(engine, policies) : engine;
  const volumes = createNodeVolumes({ ...deps, nodes, certificates: settings.certificates }, { ...config, nodeName });
  const facts = await readMachineFacts(config.dataDir);
  const peers = new HttpPeerImages(peerImageClient(settings, `linux/${facts.architecture}`, deps.clock), deps);
  const eviction = createEviction(
    deps,
    { runtime, command: launchedCommand, peers, kubelet: () => kubelet, onChange: () => registration.refresh() },
    { config, nodeName, server: () => `${address.current}:${config.kubeletPort}` },
  );
  const machine = { ...facts, pressure: eviction.pressure };
  const proxy = createProxy(
    { ...deps, command: launchedCommand, ipv6: settings.ipv6, rules: ruleEvents, place: address, signOfLife },
    { mode: config.proxyMode, nodeName, clusterCidr: settings.clusterCidr },
  );
  const { images, kubelet, registration } = createKubelet(
    {
      ...deps,
      runtime,
      machine,
      nodes,
      peers,
      brought: eviction.brought,
      refusal: (pod) => eviction.manager.refusal(pod),
      claims: volumes.claims,
      ...(proxy.slices ? { farewell: new Farewell(deps.clock, proxy.slices) } : {}),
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
      root: config.dataDir,
      tmpfs: process.getuid?.() === 0,
      get clusterDns() {
        return { servers: network ? clusterDns : resolver.settings.servers, domain: config.clusterDomain };
      },
      get hostDns() {
        return network ? resolver.forPods(clusterDns) : resolver.settings;
      },
      isCurrent: settings.isCurrent,
      security: { appArmor: hasAppArmor(), allowedUnsafeSysctls: words(config.allowedUnsafeSysctls) },
    },
  );
  const imageServer = new ImageServer(runtime, deps.log);
  const podLogs = createPodLogs(
    { ...deps, runtime },
    config,
    nodeName,
    (namespace, name) => kubelet.find(namespace, name)?.pod,
  );
  const { metrics } = deps;
  const slis = new HealthSlis([], 'healthz');
  const server = new KubeletServer(
    {
      ...deps,
      pods: kubelet,
      runtime,
      nodeName,
      machineSpec: () => machineSpec(machine),
      configuration: () => kubeletConfiguration(config, clusterDns),
      root: config.dataDir,
      volumeUse: volumes.use,
      slisText: () => slis.text(),
      ...(metrics instanceof PrometheusMetrics
        ? {
            metricsText: async () =>
              buildInfo() +
              certificateLife(settings.certificates, deps.clock) +
              (await metrics.render(isKubeletMetric)),
          }
        : {}),
    },
    {
      host: settings.listenHost,
      port: config.kubeletPort,
      ...(config.readOnlyPort === 0 ? {} : { readOnlyPort: config.readOnlyPort }),
      readOnlyDetails: config.readOnlyDetails,
      tls: { ...settings.certificates.tls, requestCert: true, rejectUnauthorized: false },
      renewals: settings.certificates,
      authorize: kubeletAuthorization(settings.access, nodeName),
      extra: [
        serveArchive,
        volumes.handler,
        ...(policies ? [policies.handler] : []),
        podLogs.handler,
        (request, response) => {
          if (!request.url?.startsWith(STATUS_PATH)) return false;
          void imageServer.handle(request, response);
          return true;
        },
      ],
    },
  );
  // Told to the others at once, by which they find the way to this node's pods.
  let forgetAddress: () => void = () => undefined;
  const addressWatch: Service = {
    name: 'node-address',
    start: () => {
      forgetAddress = address.onChange(() => registration.refresh());
      return Promise.resolve();
    },
    stop: () => {
      forgetAddress();
      return Promise.resolve();
    },
  };
  const events = createEventRecorder(deps, { component: 'skein', host: nodeName });
  const addresses = new AddressHolder(
    {
      ...deps,
      command: launchedCommand,
      nodeEvent: (reason, message) => events.event(nodeReference(nodeName), 'Warning', reason, message),
    },
    { nodeName, address: () => address.current },
  );
  const ingress = await createIngress(deps, { config, nodeName, command: launchedCommand, nodes });
  const former = leaveFormerRuntime(
    join(config.dataDir, 'runtime'),
    config.runtime,
    (name) => createRuntime(deps, { ...config, runtime: name }, nodeName, undefined),
    deps.log,
  );
  const runtimeService: Service = { name: 'runtime', start: () => runtime.start(), stop: () => runtime.stop() };
  // The node's network is told of lost sandboxes before pods ask it for addresses.
  const leftovers: Service = {
    name: 'network-leftovers',
    start: async () => network?.retain((await runtime.list()).sandboxes.map(({ id }) => id)),
    stop: () => Promise.resolve(),
  };
  const group = new ServiceGroup(
    'node',
    [
      // Whoever asks for the log of a pod need not wait for the rest.
      kubelet.knownPods,
      server,
      former,
      runtimeService,
      nodes,
      ...(ruleEvents ? [ruleEvents] : []),
      ...(network ? [network, leftovers] : []),
      ...(policies ? [policies.enforcer] : []),
      dns,
      ...volumes.services,
      kubelet,
      podLogs.service,
      registration,
      addressWatch,
      proxy,
      addresses,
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

const words = (list: string) => list.split(/[\s,]+/).filter((word) => word !== '');

/** cAdvisor's MachineInfo, as `/spec` shows it. */
const machineSpec = (machine: MachineFacts) => ({
  num_cores: machine.cpus,
  memory_capacity: machine.memoryBytes,
  machine_id: machine.machineId,
  system_uuid: machine.systemUuid,
  boot_id: machine.bootId,
});

/** Leaves nothing of a node on this machine: its pods end, its network goes. To be called while there is no {@link LocalNode}. */
export async function vacateNode(deps: NodeDeps, { config, nodeName, clusterCidr }: NodeSettings): Promise<void> {
  await endPods(createRuntime(deps, config, nodeName, undefined));
  if (!runsPods(config)) return;
  await removePolicies();
  const stateDir = join(config.dataDir, 'network');
  const nodes = new Informer<Node>(deps, NODES);
  await new NodeNetwork({ ...deps, command: launchedCommand, nodes }, { nodeName, clusterCidr, stateDir }).cleanup();
  await rm(stateDir, { recursive: true, force: true });
}

function createRuntime(
  deps: NodeDeps,
  config: AgentConfig,
  nodeName: string,
  network: PodNetwork | undefined,
): Runtime {
  const stateDirectory = join(config.dataDir, 'runtime');
  switch (config.runtime) {
    case 'docker':
      return new DockerRuntime(
        { ...deps, ...(network ? { network } : {}) },
        { dockerHost: config.dockerHost, stateDirectory, scope: nodeName },
      );
    case 'containerd':
      return new ContainerdRuntime(
        { ...deps, ...(network ? { network } : {}) },
        { address: config.containerdAddress, stateDirectory, scope: nodeName, program: config.ociRuntime },
      );
    case 'process':
      return new ProcessRuntime(deps, { stateDirectory });
    case 'fake':
      return new FakeRuntime(deps, { programs: shellProgram });
  }
}

function peerImageClient({ certificates, peerServers }: NodeSettings, platform: string, clock: Clock) {
  return {
    platform,
    peers: peerServers,
    request: (peer: string, path: string) =>
      new Promise<IncomingMessage>((resolve, reject) => {
        const request = httpsRequest(`https://${peer}${path}`, certificates.tls, resolve);
        const late = () => request.destroy(new Error('no answer in time'));
        const cancel = clock.timer(IMAGE_REQUEST_TIMEOUT_MS, late);
        request.once('response', cancel).once('error', reject).once('close', cancel);
        request.end();
      }),
  };
}
