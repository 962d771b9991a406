/**
 * A simulated worker: the real link, mirror, client, heartbeat and node, put together as `workers/machine/worker.ts`
 * and `WorkerSession` do it. Its certificate is only the name of the CA that signed it, and it saves its mirror in
 * memory.
 */
import { createECDH } from 'node:crypto';
import type { ComponentBase } from '../../src/client/component.js';
import type { Stored } from '../../src/api/object.js';
import { LEASES, NODES } from '../../src/api/resource.js';
import type { Node } from '../../src/api/types/core-v1.js';
import { CA_ANNOTATION } from '../../src/api/workers/nodes.js';
import { FORMATS } from '../../src/api/formats.js';
import { workerIdOfKey, type FeedInfo, type Layer, type WorkerJoinReply } from '../../src/api/workers/protocol.js';
import type { Clock } from '../../src/base/clock.js';
import { noMetrics } from '../../src/base/metrics.js';
import { seededRandom, type Random } from '../../src/base/random.js';
import { Controller } from '../../src/client/controller.js';
import type { HttpClient } from '../../src/client/http-client.js';
import { endPods } from '../../src/node/runtime/leftover-pods.js';
import type { TrashKeeper } from '../../src/volumes/trash/keeper.js';
import type { PeerId } from '../../src/p2p/transport.js';
import type { JoinAnswer } from '../../src/security/ca/join-server.js';
import type { JoinToken } from '../../src/security/ca/token.js';
import { Heartbeat } from '../../src/features/workers/machine/heartbeat.js';
import { Mirror, type Put } from '../../src/features/workers/machine/mirror.js';
import { PeerConnection } from '../../src/features/workers/machine/peer-connection.js';
import { WorkerClient } from '../../src/features/workers/machine/worker-client.js';
import type { PeerClock } from './sim-clock.js';
import type { SimCluster } from './sim-cluster.js';
import type { SimMachine } from './sim-machine.js';
import { createSimNode, type SimNode } from './sim-node.js';
import { runtimeOn } from './sim-runtime.js';
import type { WorkerApi } from './sim-worker-api.js';
import { SimWorkerConnection, type Route } from './sim-worker-connection.js';

/** How long a start waits for a peer before it goes by the saved mirror. */
const PATIENCE_MS = 5_000;
/** As `MirrorFiles`. */
const SAVE_MS: Readonly<Record<Layer, number>> = { own: 200, shared: 15_000 };
/** What precedes the point in the SubjectPublicKeyInfo of a P-256 key (RFC 5480). */
const P256_PREFIX = Buffer.from('3059301306072a8648ce3d020106082a8648ce3d030107034200', 'hex');

interface Identity {
  readonly id: string;
  readonly joinedAt: string;
  issuer: string;
  servers: readonly string[];
}

interface Life {
  readonly clock: PeerClock;
  readonly ended: PromiseWithResolvers<void>;
  link?: PeerConnection;
  keeper?: TrashKeeper;
  node?: SimNode['parts'] & { readonly client: WorkerClient };
}

export interface WorkerSurroundings {
  readonly sim: SimCluster;
  readonly machine: SimMachine;
  readonly trashMs: number;
  readonly routeTo: (peer: string) => Omit<Route, 'worker'>;
}

export class SimWorker {
  life: Life | undefined;
  /** Undefined before it has joined, and after it has learned of its removal. */
  identity: Identity | undefined;
  /** Its wall clock against true time. */
  offsetMs = 0;
  private saved: Partial<Record<Layer, Put[]>> = {};
  private readonly random: Random;

  /** @param id its node name, and its name in the simulated network. */
  constructor(
    readonly id: PeerId,
    private readonly world: WorkerSurroundings,
    seed: number,
  ) {
    this.random = seededRandom(seed);
  }

  get isUp(): boolean {
    return this.life !== undefined;
  }

  /** The name of the peer whose feed it follows. */
  get server(): string | undefined {
    return this.life?.link?.server;
  }

  /**
   * `skein install --join` with a new token and a new key, or the join of a demoted peer with its token. The worker
   * is not started, and stays as it is if it is refused. Returns the peer's answer.
   */
  async join(peer: string, api: WorkerApi, token?: JoinToken): Promise<JoinAnswer> {
    const key = createECDH('prime256v1');
    key.setPrivateKey(this.random.bytes(31));
    const publicKey = Buffer.concat([P256_PREFIX, key.getPublicKey()]);
    const answer = await api.join(this.id, publicKey, token);
    if (answer.status !== 200) return answer;
    const { certificates, servers } = JSON.parse(answer.body) as WorkerJoinReply;
    this.crash();
    this.identity = { id: workerIdOfKey(publicKey), joinedAt: peer, issuer: certificates.client, servers };
    return answer;
  }

  /** Resolves when its node runs, or when the process has ended. */
  async start(): Promise<void> {
    if (this.life) throw new Error(`${this.id} is running`);
    this.world.machine.powered = true;
    if (!this.identity) return;
    const life = { clock: this.world.sim.clock.skewed(this.offsetMs), ended: Promise.withResolvers<void>() };
    this.life = life;
    await Promise.race([this.run(life, this.identity), life.ended.promise]);
  }

  /** `kill -9`: containers keep running. */
  crash(): void {
    this.life?.clock.halt();
    this.life?.ended.resolve();
    this.life = undefined;
  }

  async losePower(): Promise<void> {
    this.world.machine.powered = false;
    this.crash();
    await this.world.machine.reboot();
  }

  /** Moves the machine's wall clock. */
  jump(ms: number): void {
    this.offsetMs += ms;
    this.life?.clock.jump(ms);
  }

  private async run(life: Life, identity: Identity): Promise<void> {
    const { sim, machine, trashMs, routeTo } = this.world;
    const { clock } = life;
    const base = { clock, random: this.random, log: sim.logger(this.id), metrics: noMetrics };
    const mirror = new Mirror(this.id);
    const hasCopy = this.restore(mirror, clock);
    const synced = Promise.withResolvers<void>();
    const self = { clock, gone: life.ended.promise, name: this.id, address: machine.address };
    const link: PeerConnection = new PeerConnection({
      ...base,
      tls: () => ({ key: '', cert: '', ca: '' }),
      dial: (server) =>
        new SimWorkerConnection({ ...routeTo(server), worker: { ...self, ...identity } }) as unknown as HttpClient,
      servers: () => [...identity.servers, identity.joinedAt],
      hello: () => ({ digests: mirror.digests, formats: [FORMATS.oldest, FORMATS.newest] }),
      onMessage: (message) => {
        mirror.apply(message);
        if (message.type === 'info') credentials.follow(message);
        if (message.type !== 'synced') return;
        synced.resolve();
        heartbeat.connected();
      },
      onRemoved: () => void this.leave(life),
    });
    life.link = link;
    const credentials = followCredentials(base, link, identity);
    const client = new WorkerClient({
      mirror,
      remote: ({ resource }) => link.client(resource === LEASES.resource ? 'leases' : 'requests'),
    });
    const heartbeat = new Heartbeat(
      {
        ...base,
        client,
        isConnected: () => link.server !== undefined,
        node: () => mirror.get(NODES.resource, '', this.id) as Stored<Node> | undefined,
        annotations: () => ({ [CA_ANNOTATION]: identity.issuer }),
      },
      this.id,
    );
    mirror.listen(NODES.resource, (node) => {
      if (node?.metadata.name === this.id) heartbeat.changed();
    });
    for (const service of [link, credentials.controller, heartbeat]) await service.start();
    await Promise.race([synced.promise, ...(hasCopy ? [clock.sleep(PATIENCE_MS)] : [])]);
    const settings = { nodeName: this.id, trashMs, isCurrent: () => !mirror.isCatchingUp };
    const { services, keeper, parts } = createSimNode({ ...base, client }, machine, settings);
    life.keeper = keeper;
    life.node = { ...parts, client };
    for (const service of services) await service.start();
  }

  /** Loads the saved mirror, and saves it from now on. Returns false if there is no complete copy. */
  private restore(mirror: Mirror, clock: Clock): boolean {
    const { shared, own } = this.saved;
    if (shared && own) for (const put of structuredClone([...shared, ...own])) mirror.apply(put);
    const due = new Set<Layer>();
    const saveSoon = (layer: Layer) => {
      if (due.has(layer)) return;
      due.add(layer);
      clock.timer(this.saved[layer] ? SAVE_MS[layer] : SAVE_MS.own, () => {
        due.delete(layer);
        if (mirror.isCatchingUp) saveSoon(layer);
        else if (!this.world.machine.volumes.isFull) this.saved[layer] = [...mirror.puts(layer)];
      });
    };
    mirror.onChange = saveSoon;
    return shared !== undefined && own !== undefined;
  }

  /** A peer of the majority said that this worker was removed: it ends its pods and keeps its volumes. */
  private async leave(life: Life): Promise<void> {
    if (this.life !== life) return;
    const { sim, machine } = this.world;
    sim.logger(this.id).info('this worker was removed from the cluster');
    this.crash();
    this.identity = undefined;
    this.saved = {};
    await endPods(runtimeOn(machine.runtime, sim.clock));
  }
}

/**
 * Stands in for `WorkerCredentials`: gets a certificate of the CA that its peer signs with, and never returns to a
 * former one.
 */
function followCredentials(base: ComponentBase, link: PeerConnection, identity: Identity) {
  let told: FeedInfo | undefined;
  let former: string | undefined;
  const controller = new Controller(base, {
    name: 'worker-credentials',
    waitFor: [],
    async reconcile() {
      if (!told || [identity.issuer, former].includes(told.issuer)) return;
      const issuer = await (link.client('requests') as unknown as SimWorkerConnection).renewCertificates();
      [former, identity.issuer] = [identity.issuer, issuer];
      link.renew();
    },
  });
  const follow = (info: FeedInfo) => {
    told = info;
    identity.servers = info.servers;
    controller.queue.add('credentials');
  };
  return { controller, follow };
}
