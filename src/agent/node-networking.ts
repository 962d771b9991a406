/** Wires the pod network, DNS and the Service proxy of this node. */
import { join } from 'node:path';
import { launchedCommand } from '../platform/host/launcher.js';
import { type Service } from '../base/lifecycle.js';
import type { Node } from '../api/types/core-v1.js';
import { createEventRecorder } from '../client/event-recorder.js';
import type { Informer } from '../client/informer.js';
import { MachineResolver } from '../node/dns/resolv-conf.js';
import { KernelEvents, RULES } from '../node/network/kernel-events.js';
import { NetlinkProgram } from '../node/network/netlink/program.js';
import { NodeNetwork } from '../node/network/network.js';
import { createProxy, type IngressClaims } from '../node/proxy/proxy.js';
import { AgentHeartbeat } from '../node/proxy/agent-heartbeat.js';
import { runsPods, machinePorts } from './config-values.js';
import { type NodeDeps } from '../node/kubelet/node-kubelet.js';
import { NodeDns } from '../node/dns/node-dns.js';
import type { NodeSettings } from './node-settings.js';
import { dnsIp, kubernetesIp } from '../api/service-addresses.js';

const DEFAULT_READ_ONLY_PORT = 10_255;

export interface NodeNetworkingDeps extends NodeDeps {
  readonly nodes: Informer<Node>;
  /** Ports that the Ingress proxy listens on, for the firewall check. */
  readonly servedPorts: () => Promise<Iterable<number>>;
  readonly ingressClaims: IngressClaims | undefined;
  /** The pod network has become usable. */
  readonly onReady: () => void;
}

export interface NodeNetworking {
  readonly resolver: MachineResolver;
  readonly dns: NodeDns;
  readonly proxy: ReturnType<typeof createProxy>;
  /** Both are absent with runtimes whose pods have no network of their own. */
  readonly ruleEvents: (NodeSettings['kernelEvents'] & Service) | undefined;
  readonly network: NodeNetwork | undefined;
}

export function createNodeNetworking(
  { nodes, servedPorts, ingressClaims, onReady, ...deps }: NodeNetworkingDeps,
  settings: NodeSettings,
): NodeNetworking {
  const { config, nodeName, address, clusterCidr, serviceCidr } = settings;
  const common = { nodeName, clusterCidr, serviceCidr, wireguardPort: config.wireguardPort };
  const resolver = new MachineResolver(deps.clock);
  const served = [dnsIp(settings.serviceCidr), kubernetesIp(settings.serviceCidr)];
  const heartbeat = new AgentHeartbeat({ ...deps, command: launchedCommand }, served);
  const dns = new NodeDns(
    { ...deps, heartbeat },
    {
      nodeName,
      clusterDomain: config.clusterDomain,
      clusterIp: dnsIp(settings.serviceCidr),
      isRedirected: config.proxyMode === 'iptables',
      resolvers: () => resolver.settings.servers,
    },
  );
  const recorder = createEventRecorder(deps, { component: 'skein', host: nodeName });
  const ruleEvents = runsPods(config) ? new KernelEvents(deps, RULES) : undefined;
  const network = ruleEvents
    ? new NodeNetwork(
        {
          ...deps,
          command: launchedCommand,
          openNetlink: (path) => NetlinkProgram.open(path, deps.clock),
          nodes,
          onReady: (gateway) => {
            dns.serveAt(gateway);
            onReady();
          },
          events: [settings.kernelEvents, ruleEvents],
          ipv6: settings.ipv6,
          ownAddress: () => address.own,
          paths: { mesh: settings.peerMesh, random: deps.random, addresses: () => address.all },
          servedPorts,
          recorder,
        },
        {
          ...common,
          mode: config.podNetwork,
          routedFrom: config.routedFrom,
          mtu: config.mtu,
          stateDir: join(config.dataDir, 'network'),
          hostPorts: [config.apiPort, config.kubeletPort],
          // Other nodes may have the default even where this one has another port, or none.
          unmasqueradedPorts: [...new Set([DEFAULT_READ_ONLY_PORT, config.readOnlyPort])].filter((port) => port !== 0),
          openPorts: [config.apiPort, config.p2pPort, config.kubeletPort],
        },
      )
    : undefined;
  const proxy = createProxy(
    {
      ...deps,
      command: launchedCommand,
      ipv6: settings.ipv6,
      rules: ruleEvents,
      place: address,
      hosts: settings.sites.addresses,
      heartbeat,
      nodes,
      recorder,
      ingressPorts: servedPorts,
      ingressClaims,
    },
    {
      mode: config.proxyMode,
      hostFirewall: config.hostFirewall,
      ...common,
      machinePorts: [...machinePorts(config), config.proxyHealthPort],
      loopbackPorts: [config.registryPort, config.criImagePort],
      stateDir: join(config.dataDir, 'proxy'),
      peerPort: config.p2pPort,
      healthPort: config.proxyHealthPort,
      ...(settings.listenHost === '0.0.0.0' ? {} : { healthHost: settings.listenHost }),
    },
  );
  return { resolver, dns, proxy, ruleEvents, network };
}
