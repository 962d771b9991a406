/**
 * The exporting side, on every peer: it notifies linked clusters of exports in offered namespaces, and connects them to
 * endpoints.
 */
import { once } from 'node:events';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { ApiError, serviceUnavailable } from '../../../api/errors.js';
import { isRecord } from '../../../base/is-record.js';
import type { Service } from '../../../base/lifecycle.js';
import { relayStreams } from '../../../platform/net/relay.js';
import { dialTcp, type TcpAddress } from '../../../platform/net/tcp-forwarder.js';
import { candidatesOf, choose, isNodeLoopback } from '../../../node/proxy/endpoints.js';
import { reachableSlices, type EndpointHosts } from '../../../node/proxy/host-endpoints.js';
import type { Caller, Link, StreamTaker } from '../links/link.js';
import { plainText } from '../links/messages.js';
import type { FederationEnvironment } from '../part.js';
import type { Catalog } from './catalog.js';
import { FeedWriter, WATCH } from './feed.js';
import { digestOf } from './resources.js';

export const CONNECT = 'services.v1.connect';
/** The connect timeout for one endpoint, after which the next is tried. */
const CONNECT_MS = 2_000;
const MAX_ATTEMPTS = 3;
/** Open streams of one link at this peer. */
const MAX_FEEDS = 256;
const MAX_CONNECTIONS = 4_096;

interface Target {
  readonly link: Link;
  readonly namespace: string;
  readonly name: string;
}

export class Exporter implements Service {
  readonly name = 'service-exporter';
  private readonly feeds = new Map<Duplex, FeedWriter>();
  private readonly connections = new Map<Duplex, Target>();
  private readonly counts = new Map<string, number>();
  private cancels: (() => void)[] = [];

  constructor(
    private readonly deps: FederationEnvironment,
    private readonly catalog: Catalog,
    private readonly hosts: EndpointHosts | undefined,
  ) {}

  start(): Promise<void> {
    const { links } = this.deps;
    this.cancels = [
      links.onStream(WATCH, (caller) => this.watch(caller)),
      links.onStream(CONNECT, (caller, parameters) => this.connect(caller, parameters)),
      this.catalog.subscribe((namespace) => {
        for (const feed of this.feeds.values()) feed.refresh(namespace);
        for (const [stream, target] of this.connections) {
          if (target.namespace === namespace && !this.exportFor(target)) stream.destroy();
        }
      }),
    ];
    return Promise.resolve();
  }

  stop(): Promise<void> {
    for (const cancel of this.cancels.splice(0)) cancel();
    for (const stream of [...this.feeds.keys(), ...this.connections.keys()]) stream.destroy();
    return Promise.resolve();
  }

  private exportFor({ link, namespace, name }: Target) {
    return link.offered.includes(namespace) ? this.catalog.verdicts(namespace).get(name)?.exported : undefined;
  }

  /** Counts a call until its caller is gone. Throws a 429 past the limit. */
  private admit({ link, signal }: Caller, method: string, limit: number): void {
    const key = `${link.clusterId} ${method}`;
    const add = (change: number) => this.counts.set(key, (this.counts.get(key) ?? 0) + change);
    signal.throwIfAborted();
    if ((this.counts.get(key) ?? 0) >= limit) throw new ApiError(429, 'TooManyRequests', 'too many open streams');
    add(1);
    signal.addEventListener('abort', () => add(-1), { once: true });
  }

  private watch(caller: Caller): StreamTaker {
    const { link } = caller;
    this.admit(caller, WATCH, MAX_FEEDS);
    // An empty list would delete the other cluster's imports.
    if (!this.catalog.informers.every(({ hasSynced }) => hasSynced)) throw serviceUnavailable('this peer is starting');
    return (stream) => {
      if (stream.destroyed) return;
      const feed = new FeedWriter(link, stream, (namespace) => this.catalog.localExports(namespace));
      this.feeds.set(stream, feed);
      stream.once('close', () => this.feeds.delete(stream)).once('end', () => stream.destroy());
      stream.resume();
      feed.refresh();
    };
  }

  private async connect(caller: Caller, parameters: unknown): Promise<StreamTaker> {
    const { link, signal } = caller;
    this.admit(caller, CONNECT, MAX_CONNECTIONS);
    const text = (key: string) => plainText(isRecord(parameters) ? parameters[key] : '', 64);
    const target = { link, namespace: text('namespace'), name: text('name') };
    const exported = this.exportFor(target);
    const port = exported?.ports.find(({ name }) => name === text('port'));
    // The same answer whether or not the Service exists.
    if (!exported || !port) throw new ApiError(403, 'Forbidden', 'that port is not exported to this link');
    const slices = reachableSlices(this.catalog.slices, this.hosts).byIndex(
      'service',
      `${target.namespace}/${target.name}`,
    );
    const rank = (ip: string) =>
      exported.affinitySeconds > 0 ? digestOf(text('client'), ip).readUInt32BE() : this.deps.random.next();
    const endpoints = choose(candidatesOf(port, slices, '', 'IPv4'))
      .filter(({ ip }) => !isNodeLoopback(ip))
      .map(({ ip, port: number }) => ({ host: ip, port: number, rank: rank(ip) }))
      .sort((a, b) => a.rank - b.rank);
    for (const endpoint of endpoints.slice(0, MAX_ATTEMPTS)) {
      const socket = signal.aborted ? undefined : await this.dial(endpoint);
      if (!socket) continue;
      return (stream) => {
        if (stream.destroyed || !this.exportFor(target)) return void (socket.destroy(), stream.destroy());
        this.connections.set(stream, target);
        stream.once('close', () => this.connections.delete(stream));
        void relayStreams(stream, socket);
      };
    }
    throw serviceUnavailable('no endpoint of the Service answers');
  }

  private async dial(address: TcpAddress): Promise<Socket | undefined> {
    const socket = dialTcp(address);
    const cancel = this.deps.clock.timer(CONNECT_MS, () => socket.destroy(new Error('no answer')));
    const isConnected = await once(socket, 'connect').then(Boolean, () => false);
    cancel();
    return isConnected ? socket : undefined;
  }
}
