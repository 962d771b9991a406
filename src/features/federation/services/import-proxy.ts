/**
 * The importing side, on every peer. For each port that another cluster exports it listens at this node's address in
 * the pod network, publishes that as an endpoint of the import, and carries the connections over the link. No address
 * of the other cluster is ever used here, so the ranges of the two may overlap.
 */
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { EndpointSlice } from '../../../api/types/discovery-v1.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText } from '../../../base/log.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import { ConnectionLimit } from '../../../platform/net/connection-limit.js';
import { TcpForwarder } from '../../../platform/net/tcp-forwarder.js';
import type { FederationEnvironment } from '../part.js';
import type { Catalog } from './catalog.js';
import { CONNECT } from './exporter.js';
import { digestOf } from './resources.js';
import { proxyNodeOf, importedSlice, syncSlices } from './slices.js';

/**
 * Above Linux's ephemeral ports. A listener's port follows from what it is for, so it is usually the same after a
 * restart.
 */
const FIRST_PORT = 61_000;
const PORTS = 4_000;
const MAX_PORT_ATTEMPTS = 64;
const MAX_CONNECTIONS = 4_096;
/** The retry interval while this node has no address in the pod network. */
const RETRY_MS = 2_000;

interface Route {
  readonly clusterId: string;
  readonly namespace: string;
  readonly name: string;
  /** The port's name. */
  readonly port: string;
}

interface Listener {
  readonly forwarder: TcpForwarder;
  readonly port: number;
}

export class ImportProxy implements Service {
  readonly name = 'service-gateway';
  private readonly controller: Controller;
  /** Listeners by namespace, then by address and route. */
  private readonly listeners = new Map<string, Map<string, Listener>>();
  private readonly limit = new ConnectionLimit(MAX_CONNECTIONS);
  private ignore: () => void = () => undefined;
  private readonly results;

  constructor(
    private readonly deps: FederationEnvironment,
    private readonly catalog: Catalog,
    /** This node's address in the pod network. */
    private readonly address: () => string | undefined,
  ) {
    const reconcile = (namespace: string) => this.reconcile(namespace);
    const waitFor = catalog.informers.map(({ synced }) => ({ synced }));
    this.controller = new Controller(deps, { name: this.name, waitFor, reconcile });
    const help = 'Connections to Services of linked clusters';
    this.results = deps.metrics.counter('skein_link_service_connections_total', help, ['link', 'result']);
  }

  start(): Promise<void> {
    this.ignore = this.catalog.subscribe((namespace) => this.controller.queue.add(namespace));
    return this.controller.start();
  }

  async stop(): Promise<void> {
    this.ignore();
    await this.controller.stop();
    for (const namespace of this.listeners.keys()) this.closeOthers(namespace, new Set());
  }

  private async reconcile(namespace: string): Promise<ReconcileResult> {
    const { links, nodeName, client } = this.deps;
    const host = this.address();
    const sources = this.catalog.sources(namespace);
    const used = new Set<string>();
    const wanted: EndpointSlice[] = [];
    let isIncomplete = false;
    for (const owner of this.catalog.imports.byIndex('imported', namespace)) {
      const name = owner.metadata.name;
      const all = sources.get(name) ?? [];
      const local = all.find(({ clusterId, ready }) => ready && clusterId === links.clusterId);
      for (const { clusterId, ports: exported, ready } of all.filter((one) => one.clusterId !== links.clusterId)) {
        const ports = [];
        for (const { name: port } of exported) {
          const key = [host, clusterId, namespace, name, port].join('/');
          used.add(key);
          const number = host && (await this.listen(host, key, { clusterId, namespace, name, port }));
          if (number) ports.push({ name: port, protocol: 'TCP' as const, port: number });
          else isIncomplete = true;
        }
        if (!host || ports.length === 0) continue;
        // Local endpoints are preferred: while there are any, only the ports that they lack lead to another cluster.
        const lacking = ports.filter((port) => !local?.ports.some((one) => one.name === port.name));
        const isUsed = ready && lacking.length > 0;
        const conditions = { ready: isUsed, serving: isUsed, terminating: false };
        const content = { ports: isUsed ? lacking : ports, endpoints: [{ addresses: [host], conditions, nodeName }] };
        wanted.push(importedSlice(owner, { clusterId, origin: nodeName, isProxied: true }, content));
      }
    }
    this.closeOthers(namespace, used);
    const own = this.catalog.slices.byIndex('imported', namespace).filter((slice) => proxyNodeOf(slice) === nodeName);
    await syncSlices(client, own, wanted);
    return isIncomplete ? { requeueAfterMs: RETRY_MS } : {};
  }

  /** Resolves with the port, or with undefined when there is none to be had now. */
  private async listen(host: string, key: string, route: Route): Promise<number | undefined> {
    const listeners = this.listeners.get(route.namespace) ?? new Map<string, Listener>();
    const known = listeners.get(key);
    if (known) return known.port;
    const forwarder = new TcpForwarder({ limit: this.limit, dial: (client) => this.dial(route, client) });
    for (let attempt = 0; attempt < MAX_PORT_ATTEMPTS; attempt++) {
      const port = FIRST_PORT + (digestOf(key, String(attempt)).readUInt32BE() % PORTS);
      try {
        await forwarder.listen({ host, port });
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code === 'EADDRINUSE') continue;
        this.deps.log.debug('cannot listen for an imported Service', { host, error: errorText(error) });
        return undefined;
      }
      this.listeners.set(route.namespace, listeners.set(key, { forwarder, port }));
      return port;
    }
    return undefined;
  }

  private closeOthers(namespace: string, used: ReadonlySet<string>): void {
    const listeners = this.listeners.get(namespace);
    for (const [key, { forwarder }] of listeners ?? []) {
      if (used.has(key)) continue;
      forwarder.close();
      listeners?.delete(key);
    }
    if (listeners?.size === 0) this.listeners.delete(namespace);
  }

  private async dial({ clusterId, ...route }: Route, socket: Socket): Promise<Duplex | undefined> {
    const link = this.deps.links.list().find((one) => one.clusterId === clusterId);
    if (!link?.accepted.includes(route.namespace)) return undefined;
    try {
      // This identifies the client for session affinity.
      const client = digestOf(this.deps.links.clusterId, socket.remoteAddress ?? '').toString('hex', 0, 8);
      const stream = await link.openStream(CONNECT, { ...route, client });
      this.results.inc({ link: link.name, result: 'connected' });
      return stream;
    } catch (error) {
      this.results.inc({ link: link.name, result: 'failed' });
      this.deps.log.debug('cannot connect to an imported Service', { ...route, error: errorText(error) });
      return undefined;
    }
  }
}
