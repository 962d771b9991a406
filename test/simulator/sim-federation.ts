/**
 * Linked clusters of whole simulated agents, and a witness, on one simulated clock. Protections, leases, permits and
 * the nodes' fence are the real ones. Simulated are the links, the copies of volumes, and the guard process that kills
 * containers without its agent.
 */
import { noMetrics } from '../../src/base/metrics.js';
import { seededRandom } from '../../src/base/random.js';
import { RoleRunner } from '../../src/cluster/roles.js';
import { NamespaceFence, type NamespaceFenceDeps } from '../../src/features/federation/fence/namespace-fence.js';
import { NodePermits } from '../../src/features/federation/lease/node-permits.js';
import { applyOperation, type Register } from '../../src/features/federation/lease/register.js';
import { answerLeases } from '../../src/features/federation/lease/register-files.js';
import { protectionPart } from '../../src/features/federation/protection/part.js';
import { overriding } from '../../src/node/runtime/overriding.js';
import { RuntimeError, type Runtime } from '../../src/node/runtime/runtime.js';
import { WholeCluster, type Extension, type ExtensionParts, type WholeClusterOptions } from './sim-agent.js';
import { SimClock, type PeerClock } from './sim-clock.js';
import { SimInternet, SimLinks } from './sim-links.js';
import type { SimMachine } from './sim-machine.js';
import { SimRows } from './sim-protected-data.js';

export const WITNESS = 'witness';
const GUARD_MS = 1_000;

export interface SimFederationOptions {
  readonly seed: number;
  /** Peers by the name of the cluster, which is also its id and the name of every link to it. */
  readonly clusters: Readonly<Record<string, number>>;
  readonly shared: readonly string[];
  /** False: containers outlive a hung agent. Breaks a promise, to see that a test notices. */
  readonly guards?: boolean;
  /** Further options, by the name of the cluster. */
  readonly additions?: Readonly<Record<string, Partial<WholeClusterOptions>>>;
  readonly onLog?: WholeClusterOptions['onLog'];
}

export interface SimSite extends Pick<WholeCluster, 'sim' | 'machines'> {
  readonly name: string;
  readonly cluster: WholeCluster;
  readonly volume: SimRows;
}

/** Kills containers at their deadline, whatever the agent does. */
export class SimGuard {
  private readonly holds = new Map<string, { readonly untilMs: number; readonly ids: readonly string[] }>();

  constructor(
    private readonly clock: SimClock,
    private readonly machine: { readonly runtime: Pick<Runtime, 'list'> & { crash(id: string): void } },
  ) {}

  async check(): Promise<void> {
    const due = [...this.holds.values()].flatMap(({ untilMs, ids }) =>
      untilMs <= this.clock.monotonicMs() ? ids : [],
    );
    if (due.length === 0) return;
    const { runtime } = this.machine;
    for (const { id, state } of (await runtime.list()).containers)
      if (state === 'running' && due.includes(id)) runtime.crash(id);
  }

  readonly forAgent: NamespaceFenceDeps['guard'] = (containersOf) => ({
    hold: (namespace, forMs) => {
      this.holds.set(namespace, { untilMs: this.clock.monotonicMs() + forMs, ids: containersOf(namespace) });
      return Promise.resolve();
    },
    release: (namespace) => Promise.resolve(void this.holds.delete(namespace)),
    remainingMs: (namespace) => {
      const hold = this.holds.get(namespace);
      return Promise.resolve(hold && hold.untilMs - this.clock.monotonicMs());
    },
    endedAtMs: () => Promise.resolve(0),
  });
}

/** A witness's process. `registers` is its disk. */
export function serveRegisters(links: SimLinks, registers: Map<string, Register>): void {
  answerLeases(links, {
    apply: (key, caller, operation) => {
      const outcome = applyOperation(registers.get(key), caller, operation);
      if (outcome.register) registers.set(key, outcome.register);
      else registers.delete(key);
      return Promise.resolve(outcome);
    },
  });
}

export class SimFederation {
  readonly clock = new SimClock();
  readonly internet: SimInternet;
  readonly sites: readonly SimSite[];
  /** The witness's disk. */
  readonly registers = new Map<string, Register>();
  private witness: PeerClock | undefined;
  private readonly guards = new Map<SimMachine, SimGuard>();

  constructor(private readonly options: SimFederationOptions) {
    const { seed, clusters, shared, onLog } = options;
    const kinds = Object.fromEntries(Object.keys(clusters).map((name) => [name, 'cluster' as const]));
    this.internet = new SimInternet(this.clock, seededRandom(seed), { ...kinds, [WITNESS]: 'witness' }, shared);
    this.sites = Object.entries(clusters).map(([name, peers], i) => {
      const volume = new SimRows(this.clock);
      const cluster = new WholeCluster({
        ...options.additions?.[name],
        seed: seed * 7 + i,
        peers,
        clock: this.clock,
        extend: (parts) => this.extension(name, volume, parts),
        ...(onLog ? { onLog: (ms, peer, ...line) => onLog(ms, `${name}/${peer}`, ...line) } : {}),
      });
      return { name, cluster, volume, sim: cluster.sim, machines: cluster.machines };
    });
  }

  async start(): Promise<void> {
    this.startThirdSite();
    for (const { sim } of this.sites) await sim.found();
    if (this.options.guards === false) return;
    this.clock.interval(GUARD_MS, () => this.guards.forEach((guard) => void guard.check()));
  }

  stop(): void {
    this.killWitness();
    for (const { sim } of this.sites) for (const peer of sim.peers) peer.crash();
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

  private extension(site: string, volume: SimRows, parts: ExtensionParts): Extension {
    const { id, clock, random, log, client, clientFor, replica, machine, runtime } = parts;
    const links = new SimLinks(this.internet, site, id, clock);
    const environment = { clock, random, log, metrics: noMetrics, client, links, nodeName: id };
    const { onEveryPeer, whileElected } = protectionPart({ data: () => volume.data });
    if (!onEveryPeer || !whileElected) throw new Error('a protection has a part on every peer, and an elected one');
    volume.serve(links);
    const controllers = (epoch: number) => whileElected({ ...environment, client: clientFor('controllers', epoch) });
    const roles = new RoleRunner(clock, id, { controllers }, log);
    replica.subscribe({ onView: (view) => roles.onView(view) });

    const guard = this.guards.get(machine) ?? new SimGuard(this.clock, machine);
    this.guards.set(machine, guard);
    const permits: NamespaceFenceDeps['permits'] = (hooks) => new NodePermits({ ...environment, ...hooks }, id);
    const fence = new NamespaceFence({ ...parts, permits, guard: guard.forAgent });
    const namespaces = new Map<string, string>();
    const refusal = () => new RuntimeError('ERR_FENCED', 'this node has no permit');
    return {
      services: [fence, onEveryPeer(environment), roles],
      runtime: overriding(runtime, {
        async createContainer(config, warn) {
          if (!(await fence.mayStart(config.pod.namespace))) throw refusal();
          const container = await runtime.createContainer(config, warn);
          namespaces.set(container, config.pod.namespace);
          return container;
        },
        async startContainer(container) {
          if (!(await fence.admit(namespaces.get(container) ?? '', container))) throw refusal();
          return runtime.startContainer(container);
        },
      }),
    };
  }
}
