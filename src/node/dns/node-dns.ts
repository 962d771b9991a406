/**
 * The cluster's DNS on this node: a server on the bridge's address, and this node's own slice of
 * `kube-system/kube-dns`. The Service's internal traffic policy is Local, so every pod asks the server of its own node
 * while that one answers.
 */
import { AGENT_DNS_PORT, DNS_PORT } from '../../api/skein/dns-settings.js';
import type { Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import type { Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import type { Random } from '../../base/random.js';
import { isAlreadyExists } from '../../api/errors.js';
import { ENDPOINTSLICES } from '../../api/resource.js';
import type { EndpointSlice } from '../../api/types/discovery-v1.js';
import type { Client } from '../../client/client.js';
import { Controller } from '../../client/controller.js';
import type { NameSources } from './container-names.js';
import { DnsServer } from './dns-server.js';
import { SERVED_BY_AGENTS, type AgentHeartbeat } from '../proxy/agent-heartbeat.js';

interface Deps {
  readonly client: Client;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly heartbeat: Pick<AgentHeartbeat, 'begin' | 'end'>;
}

const NAMESPACE = 'kube-system';

export class NodeDns implements Service {
  readonly name = 'node-dns';
  private readonly controller: Controller;
  private gateway: string | undefined;
  private pods: Pick<NameSources, 'podAt'> | undefined;
  private server: DnsServer | undefined;

  constructor(
    private readonly deps: Deps,
    private readonly options: {
      readonly nodeName: string;
      readonly clusterDomain: string;
      readonly clusterIp: string;
      /** The proxy redirects port 53 of the bridge's address. Other nodes and NetworkPolicies see only that port. */
      readonly isRedirected: boolean;
      /** The machine's resolvers as they are now. */
      readonly resolvers: () => readonly string[];
    },
  ) {
    this.controller = new Controller(deps, {
      name: 'node-dns',
      fault: 'DNSUnavailable',
      waitFor: [],
      reconcile: () => this.reconcile(),
    });
  }

  /** The bridge is there: serve on its address. */
  serveAt(gateway: string): void {
    this.gateway = gateway;
    this.controller.queue.add('dns');
  }

  /** Sets what finds the pod behind a query. */
  identifyBy(pods: Pick<NameSources, 'podAt'>): void {
    this.pods = pods;
  }

  start(): Promise<void> {
    return this.controller.start();
  }

  async stop(): Promise<void> {
    await this.controller.stop();
    this.deps.heartbeat.end();
    await this.server?.stop();
    this.server = undefined;
  }

  private async reconcile(): Promise<void> {
    const { gateway } = this;
    if (gateway === undefined) return;
    if (!this.server) {
      const server = new DnsServer(this.deps, {
        addresses: [{ ip: gateway, port: this.options.isRedirected ? AGENT_DNS_PORT : DNS_PORT }],
        aliases: [gateway, this.options.clusterIp].map((ip) => ({ ip, port: DNS_PORT })),
        upstream: () => this.options.resolvers().map((ip) => ({ ip, port: DNS_PORT })),
        clusterDomain: this.options.clusterDomain,
        podAt: (address) => this.pods?.podAt(address),
      });
      await server.start();
      this.server = server;
      void server.synced.then(() => (this.server === server ? this.deps.heartbeat.begin() : undefined));
    }
    await this.publish(gateway);
  }

  private async publish(gateway: string): Promise<void> {
    const { nodeName } = this.options;
    const slice: EndpointSlice = {
      metadata: {
        name: `kube-dns-${nodeName}`,
        namespace: NAMESPACE,
        labels: {
          'kubernetes.io/service-name': 'kube-dns',
          'endpointslice.kubernetes.io/managed-by': SERVED_BY_AGENTS,
        },
      },
      addressType: 'IPv4',
      endpoints: [{ addresses: [gateway], conditions: { ready: true, serving: true, terminating: false }, nodeName }],
      ports: [
        { name: 'dns', port: DNS_PORT, protocol: 'UDP' },
        { name: 'dns-tcp', port: DNS_PORT, protocol: 'TCP' },
      ],
    };
    try {
      await this.deps.client.create(ENDPOINTSLICES, slice);
    } catch (error) {
      if (!isAlreadyExists(error)) throw error;
      const name = slice.metadata.name as string;
      const { endpoints, ports } = slice;
      await this.deps.client.patch(ENDPOINTSLICES, NAMESPACE, name, 'merge', { endpoints, ports });
    }
  }
}
