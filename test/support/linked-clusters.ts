/**
 * Linked clusters in one process: real links with real TLS on loopback, each cluster with its own CA. The API is a `MemoryClient`
 * unless one is given, and the peers of a cluster meet in memory.
 */
import { type Duplex, PassThrough } from 'node:stream';
import { duplexOf } from '../../src/base/duplex.js';
import { systemClock, type Clock } from '../../src/base/clock.js';
import { ServiceGroup } from '../../src/base/lifecycle.js';
import { silentLogger, type Logger } from '../../src/base/log.js';
import { noMetrics } from '../../src/base/metrics.js';
import { systemRandom, uuid } from '../../src/base/random.js';
import type { TlsMaterial } from '../../src/base/tls.js';
import type { Client } from '../../src/client/client.js';
import type { LinkMesh } from '../../src/features/federation/links/call-relay.js';
import { LinkManager } from '../../src/features/federation/links/link-manager.js';
import { LinkListener } from '../../src/features/federation/links/listener.js';
import { keepRecords } from '../../src/features/federation/links/record-keeper.js';
import { SecretStore } from '../../src/features/federation/links/secret-store.js';
import type { FederationEnvironment } from '../../src/features/federation/part.js';
import type { MeshPeer } from '../../src/p2p/peer-mesh.js';
import { ClusterCa } from '../../src/security/ca/authority.js';
import { MemoryClient } from '../simulator/memory-client.js';
import { waiter } from './eventually.js';

export interface ClusterOptions {
  readonly client?: Client;
  readonly kind?: 'cluster' | 'witness';
  /** Named `CLUSTER-0`, `CLUSTER-1`, …; one unless given. */
  readonly peers?: number;
  /** How many of them, from the first, take connections; all unless given. */
  readonly reachable?: number;
}

export interface Namespaces {
  readonly share?: readonly string[];
  /** Offered by the first cluster and accepted by the second. */
  readonly offer?: readonly string[];
}

/** Polls in real time, whatever clock the clusters have. */
export const until = waiter(30_000, { pollMs: 5, failOnError: true });

class MemoryMesh {
  readonly members: MeshPeer[] = [];
  private readonly listeners = new Set<() => void>();
  private readonly handlers = new Map<string, (from: string, stream: Duplex) => void>();

  join(id: string, witness = false): LinkMesh {
    const attributes: Record<string, unknown> = {};
    this.members.push({ id, name: id, witness, liveness: 'alive', attributes, observedHosts: [], connection: {} });
    return {
      selfId: id,
      peers: () => this.members,
      onChange: (listener) => (this.listeners.add(listener), () => this.listeners.delete(listener)),
      setAttribute: (key, value) => {
        attributes[key] = value;
        for (const listener of this.listeners) queueMicrotask(listener);
      },
      onStream: (_protocol, handler) => (this.handlers.set(id, handler), () => this.handlers.delete(id)),
      openStream: (to) => {
        const handler = this.handlers.get(to);
        if (!handler) return Promise.reject(new Error('not connected'));
        const [there, back] = [new PassThrough(), new PassThrough()];
        const end = (writable: PassThrough, readable: PassThrough) =>
          duplexOf({ writable, readable }).on('error', () => undefined);
        handler(id, end(back, there));
        return Promise.resolve(end(there, back));
      },
    };
  }
}

export interface TestPeer {
  readonly name: string;
  readonly links: LinkManager;
  readonly address: string;
  /** May be replaced, as by a key rotation. */
  tls: TlsMaterial;
  stop(): Promise<void>;
}

export class TestCluster {
  readonly id = uuid(systemRandom);
  readonly peers: TestPeer[] = [];
  readonly mesh = new MemoryMesh();
  readonly addresses: string[] = [];
  ca!: ClusterCa;

  constructor(
    private readonly world: LinkedClusters,
    readonly name: string,
    readonly client: Client,
    private readonly kind: 'cluster' | 'witness',
  ) {}

  async issue(nodeName: string, ca = this.ca): Promise<TlsMaterial> {
    const { keyPem, certPem } = await ca.issueServing({ nodeName, addresses: [], peerId: 'peer' });
    return { key: keyPem, cert: certPem, ca: ca.certPem };
  }

  async addPeer(isReachable = true): Promise<TestPeer> {
    const name = `${this.name}-${this.peers.length}`;
    const deps = { ...this.world.base, client: this.client };
    const store = new SecretStore(deps);
    const tls = await this.issue(name);
    const links: LinkManager = new LinkManager({
      ...deps,
      store,
      mesh: this.mesh.join(name),
      clusterId: this.id,
      kind: this.kind,
      nodeName: name,
      version: 'v1.36.0',
      tls: () => peer.tls,
      addresses: () => this.addresses,
    });
    const accept = (carrier: Duplex) => this.world.carry(this, links, carrier);
    const listener = new LinkListener(accept, { host: '127.0.0.1', port: 0, tls });
    await listener.start();
    const address = `127.0.0.1:${listener.port}`;
    if (isReachable) this.addresses.push(address);
    const elected = this.peers.length === 0 ? [keepRecords(deps, links)] : [];
    const group = new ServiceGroup(name, [store, links, ...elected], deps.log);
    const peer: TestPeer = { name, links, address, tls, stop: () => group.stop().then(() => listener.stop()) };
    this.peers.push(peer);
    await group.start();
    return peer;
  }
}

export class LinkedClusters {
  readonly clusters = new Map<string, TestCluster>();
  readonly base;
  private readonly cutOff = new Set<string>();
  private readonly carriers = new Map<Duplex, { readonly to: string; from?: string | undefined }>();

  constructor(clock: Clock, log: Logger) {
    this.base = { clock, random: systemRandom, log, metrics: noMetrics };
  }

  cluster(name: string): TestCluster {
    return this.clusters.get(name)!;
  }

  links(name: string, peer = 0): LinkManager {
    return this.cluster(name).peers[peer]!.links;
  }

  client(name: string): Client {
    return this.cluster(name).client;
  }

  /** What a `FederationPart` is started with. */
  environment(name: string, peer = 0): FederationEnvironment {
    return { ...this.base, client: this.client(name), links: this.links(name, peer), nodeName: `${name}-${peer}` };
  }

  /** `a` makes the token. Each side names the link after the other cluster. Resolves when every peer has heard the other side. */
  async link(a: string, b: string, { share = [], offer = [] }: Namespaces = {}): Promise<void> {
    const sent = [...share, ...offer];
    const terms = { name: b, ttlSeconds: 60, offered: sent, accepted: share };
    const token = await this.links(a).administration.createToken(terms);
    await this.links(b).administration.add({ name: a, token, offered: share, accepted: sent });
    await this.connected(a, b);
  }

  async connected(a: string, b: string): Promise<void> {
    const hears = (from: string, to: string) => this.cluster(from).peers.every(({ links }) => links.get(to)?.heard);
    await until(`${a} and ${b} are connected`, () => hears(a, b) && hears(b, a));
  }

  /** Ends the cluster's connections to all others, and refuses new ones. */
  cut(name: string): void {
    this.cutOff.add(name);
    for (const [carrier, { from, to }] of this.carriers) if (from === name || to === name) carrier.destroy();
  }

  /** The links connect again at their next heartbeat. */
  heal(name: string): void {
    this.cutOff.delete(name);
  }

  carry(cluster: TestCluster, links: LinkManager, carrier: Duplex): void {
    if (this.cutOff.has(cluster.name)) return void carrier.destroy();
    const ends: { readonly to: string; from?: string | undefined } = { to: cluster.name };
    this.carriers.set(carrier, ends);
    carrier.once('close', () => this.carriers.delete(carrier));
    // The greeting names the cluster that dials.
    const read = carrier.read.bind(carrier);
    carrier.read = (size?: number) => {
      const bytes = read(size) as Buffer | null;
      ends.from ??= [...this.clusters.values()].find(({ id }) => bytes?.includes(`"from":"${id}"`))?.name;
      if (this.cutOff.has(ends.from ?? '')) carrier.destroy();
      return bytes;
    };
    links.accept(carrier);
  }

  async stop(): Promise<void> {
    await Promise.all([...this.clusters.values()].flatMap(({ peers }) => peers.map((peer) => peer.stop())));
  }
}

export async function linkedClusters(
  clusters: Readonly<Record<string, ClusterOptions>>,
  { clock = systemClock, log = silentLogger }: { readonly clock?: Clock; readonly log?: Logger } = {},
): Promise<LinkedClusters> {
  const world = new LinkedClusters(clock, log);
  for (const [name, { client, kind = 'cluster', peers = 1, reachable = peers }] of Object.entries(clusters)) {
    const cluster = new TestCluster(world, name, client ?? new MemoryClient(world.base), kind);
    // Certificates are verified in real time.
    cluster.ca = await ClusterCa.create({ clock: systemClock, random: systemRandom }, cluster.id);
    world.clusters.set(name, cluster);
    for (let i = 0; i < peers; i++) await cluster.addPeer(i < reachable);
  }
  return world;
}
