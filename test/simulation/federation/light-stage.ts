/**
 * Two clusters of one process each, for many short histories. Protections, leases, permits and the node's fence are the real
 * ones. The API is a `MemoryClient`, and the kubelet is a loop that runs one container for the pod `db`.
 */
import assert from 'node:assert/strict';
import { serviceUnavailable } from '../../../src/api/errors.js';
import { PROTECTIONS, type Protection } from '../../../src/api/federation/protection.js';
import type { KubeObject, Stored } from '../../../src/api/object.js';
import { LEASES, NAMESPACES, NODES, PERSISTENTVOLUMECLAIMS, PODS, SECRETS } from '../../../src/api/resource.js';
import { ServiceGroup } from '../../../src/base/lifecycle.js';
import { silentLogger } from '../../../src/base/log.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { seededRandom, type Random } from '../../../src/base/random.js';
import type { Client } from '../../../src/client/client.js';
import { NamespaceFence } from '../../../src/features/federation/fence/namespace-fence.js';
import { NodePermits } from '../../../src/features/federation/lease/node-permits.js';
import type { Register } from '../../../src/features/federation/lease/register.js';
import { protectionPart } from '../../../src/features/federation/protection/part.js';
import type { Container } from '../../../src/node/runtime/runtime.js';
import { MemoryClient } from '../../simulator/memory-client.js';
import { SimClock, type PeerClock } from '../../simulator/sim-clock.js';
import { serveRegisters, SimGuard, WITNESS } from '../../simulator/sim-federation.js';
import { SimInternet, SimLinks } from '../../simulator/sim-links.js';
import { SimRows } from '../../simulator/sim-protected-data.js';
import type { Faults, Stage, StageSite } from './stage.js';
import { object, SHOP } from './world.js';

const NODE = 'node';
const TICK_MS = 1_000;
const DAY_MS = 86_400_000;
const NEVER = new Promise<never>(() => undefined);

class LightSite implements StageSite {
  readonly volume: SimRows;
  readonly api: MemoryClient;
  readonly guard: SimGuard;
  /** The id of the running container. */
  private container: string | undefined;
  private started = 0;
  private hasMajority = true;
  private process: { readonly clock: PeerClock; readonly end: AbortController } | undefined;
  private readonly runtime = {
    list: () => {
      const running = { id: this.container, state: 'running', pod: { namespace: SHOP } } as Container;
      return Promise.resolve({ sandboxes: [], containers: this.container ? [running] : [] });
    },
    crash: (id: string) => {
      if (this.container === id) this.container = undefined;
    },
    stopContainer: (id: string) => Promise.resolve(this.runtime.crash(id)),
  };

  constructor(
    readonly name: string,
    private readonly stage: LightStage,
    private readonly random: Random,
  ) {
    const { clock } = stage;
    this.volume = new SimRows(clock);
    this.api = new MemoryClient({ clock, random }, { historyLimit: 32 });
    this.guard = new SimGuard(clock, { runtime: this.runtime });
    const allocatable = { cpu: '4', memory: '8Gi', pods: '110' };
    const status = { allocatable, conditions: [{ type: 'Ready', status: 'True' }] };
    this.api.seed(NODES, { metadata: { name: NODE }, spec: {}, status });
  }

  protection(): Stored<Protection> | undefined {
    return this.api.all(PROTECTIONS)[0];
  }

  isRunning(): boolean {
    return this.container !== undefined;
  }

  async write<T>(act: (client: Client) => Promise<T>): Promise<T> {
    if (!this.process || this.process.clock.frozenForMs > 0) throw serviceUnavailable('the cluster does not answer');
    return act(this.api);
  }

  powerOff(): Promise<void> {
    this.kill();
    this.container = undefined;
    return Promise.resolve();
  }

  async powerOn(): Promise<void> {
    this.hasMajority = true;
    if (this.process) return;
    const [clock, end] = [this.stage.clock.skewed(), new AbortController()];
    this.process = { clock, end };
    const links = new SimLinks(this.stage.internet, this.name, NODE, clock);
    const client = this.clientOf(clock, end.signal);
    const { random, runtime } = this;
    const environment = { clock, random, log: silentLogger, metrics: noMetrics, client, links, nodeName: NODE };
    const { onEveryPeer, whileElected } = protectionPart({ data: () => this.volume.data });
    assert.ok(onEveryPeer && whileElected);
    this.volume.serve(links);
    const fence = new NamespaceFence({
      ...environment,
      runtime,
      hasPods: () => this.hasPod(),
      permits: (hooks) => new NodePermits({ ...environment, ...hooks }, NODE),
      guard: this.guard.forAgent,
    });
    await new ServiceGroup('agent', [fence, onEveryPeer(environment), whileElected(environment)], silentLogger).start();
    clock.interval(TICK_MS, () => void this.syncPod(fence));
  }

  faults(random: Random): Faults {
    return {
      'a cluster loses its majority': () => (this.hasMajority = false),
      'the agent hangs': () => this.process?.clock.freeze(15_000 + random.int(40_000)),
      'the agent is killed': () => this.kill(),
      'the clock jumps': () => this.process?.clock.jump(random.int(2 * DAY_MS) - DAY_MS),
    };
  }

  assertHasAllObjects(): void {
    const objects = [SECRETS, PERSISTENTVOLUMECLAIMS, PODS].flatMap((kind) => this.api.all<KubeObject>(kind, SHOP));
    assert.deepEqual(
      objects.map(({ metadata }) => metadata.name),
      ['password', 'data', 'db'],
    );
  }

  private kill(): void {
    this.process?.clock.halt();
    this.process?.end.abort();
    this.process = undefined;
  }

  private hasPod(): boolean {
    return this.api.all(PODS, SHOP).length > 0;
  }

  private async syncPod(fence: NamespaceFence): Promise<void> {
    if (!this.hasPod()) this.container = undefined;
    if (!this.hasPod() || this.container) return;
    const id = `container-${++this.started}`;
    if (!(await fence.admit(SHOP, id))) return;
    this.container = id;
    this.stage.observe();
  }

  /** A killed process calls nothing, a frozen one only when it thaws, and Leases change only with a majority. */
  private clientOf(clock: PeerClock, ended: AbortSignal): Client {
    const { api } = this;
    const awake = () => (ended.aborted ? NEVER : clock.frozenForMs > 0 ? clock.sleep(0) : undefined);
    const gated =
      (verb: Exclude<keyof Client, 'watch' | 'features' | 'actingAs'>) =>
      async (...args: readonly unknown[]): Promise<never> => {
        await awake();
        if (args[0] === LEASES && !this.hasMajority && verb !== 'get' && verb !== 'list')
          throw serviceUnavailable('there is no majority');
        return Reflect.apply(api[verb], api, args) as never;
      };
    return {
      get: gated('get'),
      list: gated('list'),
      create: gated('create'),
      update: gated('update'),
      updateStatus: gated('updateStatus'),
      patch: gated('patch'),
      delete: gated('delete'),
      createSubresource: gated('createSubresource'),
      async *watch(resource, options) {
        for await (const event of api.watch(resource, options)) {
          await awake();
          yield event;
        }
      },
    };
  }
}

export class LightStage implements Stage {
  readonly clock = new SimClock();
  readonly internet: SimInternet;
  readonly sites: readonly [LightSite, LightSite];
  readonly written: number[] = [];
  twiceAtMs: number | undefined;
  private readonly registers = new Map<string, Register>();
  private witness: PeerClock | undefined;

  constructor(seed: number) {
    const random = seededRandom(seed);
    this.internet = new SimInternet(this.clock, random, { a: 'cluster', b: 'cluster', [WITNESS]: 'witness' }, [SHOP]);
    this.sites = [new LightSite('a', this, random), new LightSite('b', this, random)];
    this.clock.interval(TICK_MS, () => {
      this.observe();
      for (const site of this.sites) {
        void site.guard.check();
        if (!site.isRunning()) continue;
        site.volume.rows = [...site.volume.rows, this.written.length];
        this.written.push(this.written.length);
      }
    });
  }

  /** Starts everything, with the shop in `a`. */
  async open(): Promise<void> {
    const [{ api }] = this.sites;
    const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } };
    await api.create(NAMESPACES, { metadata: { name: SHOP } });
    await api.create(SECRETS, object('password', { data: { password: 'c3dvcmRmaXNo' } }));
    await api.create(PERSISTENTVOLUMECLAIMS, object('data', { spec: claim }));
    await api.create(PODS, object('db', { spec: { containers: [{ name: 'c', image: 'app:1' }] } }));
    this.startThirdSite();
    for (const site of this.sites) await site.powerOn();
  }

  observe(): void {
    if (this.sites.every((site) => site.isRunning())) this.twiceAtMs ??= this.clock.monotonicMs();
  }

  startThirdSite(): void {
    if (this.witness) return;
    this.witness = this.clock.skewed();
    serveRegisters(new SimLinks(this.internet, WITNESS, WITNESS, this.witness), this.registers);
  }

  killWitness(): void {
    this.witness?.halt();
    this.witness = undefined;
  }
}
