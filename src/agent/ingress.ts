/** The HTTP proxy for Ingresses of this machine, put together. */
import { join } from 'node:path';
import type { Command } from '../platform/host/command.js';
import type { Lister } from '../client/informer.js';
import { createEventRecorder } from '../client/event-recorder.js';
import type { Stored } from '../api/object.js';
import type { Node } from '../api/types/core-v1.js';
import { hasIpv6, isFreePort } from '../node/ingress/free-port.js';
import { haproxyDirectory } from '../node/ingress/haproxy-process.js';
import { IngressProxy } from '../node/ingress/ingress-proxy.js';
import type { EndpointHosts } from '../node/proxy/host-endpoints.js';
import type { AgentConfig } from './config.js';
import { runsPods, machinePorts, type MachinePorts } from './config-values.js';
import type { NodeDeps } from '../node/kubelet/node-kubelet.js';
import { defaultCertificate } from '../node/ingress/default-certificate.js';
import { firstIngressNode } from '../api/skein/ingress-peers.js';

export interface IngressSettings {
  readonly config: Pick<
    AgentConfig,
    | 'dataDir'
    | 'ingress'
    | 'ingressHttpPort'
    | 'ingressHttpsPort'
    | 'ingressAccessLog'
    | 'ingressTrustedProxies'
    | 'ingressProxyProtocol'
    | 'ingressMaxConnections'
    | 'ingressLoopbackAuth'
    | 'runtime'
  > &
    MachinePorts;
  readonly nodeName: string;
  readonly command: Command;
  readonly nodes: Lister<Stored<Node>>;
  readonly hosts: EndpointHosts;
}

/** Undefined where Ingresses are left to others: by the setting, or since pods have no addresses of their own here. */
export async function createIngress(deps: NodeDeps, settings: IngressSettings): Promise<IngressProxy | undefined> {
  const { config, nodeName, command, nodes, hosts } = settings;
  if (!config.ingress || !runsPods(config)) return undefined;
  if (config.ingressProxyProtocol && !config.ingressTrustedProxies?.length) {
    deps.log.warn('ingressProxyProtocol has no effect without ingressTrustedProxies');
  }
  const events = createEventRecorder(deps, { component: 'skein-ingress' });
  return new IngressProxy(
    {
      ...deps,
      command,
      hosts,
      isFree: isFreePort,
      event: (object, reason, message) => events.event(object, 'Warning', reason, message),
      recordsEvents: () => (firstIngressNode(nodes.list()) ?? nodeName) === nodeName,
    },
    {
      nodeName,
      reservedPorts: machinePorts(config),
      directory: haproxyDirectory(config.dataDir),
      ipv6: hasIpv6(),
      httpPort: config.ingressHttpPort,
      httpsPort: config.ingressHttpsPort,
      accessLog: config.ingressAccessLog,
      trustedProxies: config.ingressTrustedProxies,
      proxyProtocol: config.ingressProxyProtocol,
      maxConnections: config.ingressMaxConnections,
      loopbackAuth: config.ingressLoopbackAuth,
      defaultCertificate: await defaultCertificate(join(config.dataDir, 'ingress'), deps.clock.nowMs()),
    },
  );
}
