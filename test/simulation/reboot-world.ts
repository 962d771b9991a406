/** Whole simulated agents with the real coordinator, routes and machine side of reboots, and an init system for each. */
import { MAINTENANCE } from '../../src/api/skein/maintenance.js';
import { isReady } from '../../src/api/readiness.js';
import { REBOOT_BOOT, REBOOT_CORDON, type RebootRequest } from '../../src/api/skein/reboots.js';
import { DEPLOYMENTS } from '../../src/api/resource.js';
import type { Node, Pod } from '../../src/api/types/core-v1.js';
import { seededRandom, type Random } from '../../src/base/random.js';
import type { NodeHandlers } from '../../src/client/node-calls/calls.js';
import { Coordinator } from '../../src/features/reboots/coordinator.js';
import { rebootController, type RebootsDeps } from '../../src/features/reboots/feature.js';
import { Machine } from '../../src/features/reboots/machine.js';
import { isActive, readRound, type Round } from '../../src/features/reboots/record.js';
import { cancelReboots, requestReboots } from '../../src/features/reboots/requests.js';
import { WholeCluster, type FeatureParts, type WholeClusterOptions } from '../simulator/sim-agent.js';
import type { SimPeer } from '../simulator/sim-cluster.js';
import { SimNodeCalls } from '../simulator/sim-node-calls.js';

export class RebootWorld {
  readonly cluster: WholeCluster;
  /** The broken promises. */
  readonly problems: string[] = [];
  /** The machines that a command has rebooted, in order. */
  readonly rebooted: string[] = [];
  /** The machines between their command and the start of their agent. */
  readonly away = new Set<string>();
  /** The machines whose operating system needs a reboot. Their window is always open. */
  readonly needing = new Set<string>();
  /** Returns the delay of a call between machines, in milliseconds. */
  callDelayMs = () => 1;
  private readonly random: Random;
  private readonly agents = new Map<string, { readonly deps: RebootsDeps; readonly handlers: NodeHandlers }>();
  /** The boot that each round has ended on each machine. */
  private readonly ended = new Map<string, string>();
  private lastRound = '';

  constructor(options: Pick<WholeClusterOptions, 'seed' | 'peers' | 'witnesses' | 'onLog'>) {
    this.random = seededRandom(options.seed * 31 + 7);
    this.cluster = new WholeCluster({ ...options, feature: (parts) => this.feature(parts) });
  }

  get sim() {
    return this.cluster.sim;
  }

  async open(): Promise<void> {
    await this.sim.found();
    await this.runUntil('all nodes are ready', 60_000, () => {
      return this.nodes().filter(isReady).length === this.cluster.serving.length;
    });
  }

  async runUntil(what: string, limitMs: number, holds: () => boolean): Promise<void> {
    const endMs = this.sim.clock.monotonicMs() + limitMs;
    while (!holds()) {
      if (this.sim.clock.monotonicMs() > endMs)
        throw new Error(`not in time: ${what}; ${JSON.stringify(this.round())}`);
      await this.sim.clock.run(250);
    }
  }

  untilEnded(limitMs: number): Promise<void> {
    const hasEnded = () => this.sim.leader !== undefined && this.away.size === 0 && !isActive(this.round());
    return this.runUntil('the round ends', limitMs, () => hasEnded() && this.leftovers().length === 0);
  }

  private get asked(): SimPeer {
    return this.sim.leader ?? (this.cluster.serving[0] as SimPeer);
  }

  get client() {
    return this.cluster.clientOf(this.asked);
  }

  private list<T>(resource: string): readonly T[] {
    return (this.cluster.serving.length > 0 ? this.asked.replica.list({ group: '', resource }) : []) as readonly T[];
  }

  nodes = (): readonly Node[] => this.list('nodes');
  pods = (): readonly Pod[] => this.list('pods');
  round = (): Round | undefined => (this.cluster.serving.length > 0 ? readRound(this.asked.replica) : undefined);
  cordoned = (): string[] => this.nodes().flatMap(({ metadata, spec }) => (spec?.unschedulable && metadata.name) || []);

  leftovers(): string[] {
    return this.nodes().flatMap(({ metadata: { name, annotations = {} } }) =>
      [MAINTENANCE, REBOOT_BOOT, REBOOT_CORDON].filter((key) => key in annotations).map((key) => `${name} has ${key}`),
    );
  }

  request(request: RebootRequest, peer = this.asked) {
    return requestReboots(this.depsOf(peer), Buffer.from(JSON.stringify(request)));
  }

  cancel(peer = this.asked) {
    return cancelReboots(this.depsOf(peer));
  }

  async deploy(name: string, replicas: number): Promise<void> {
    const labels = { app: name };
    const spec = {
      terminationGracePeriodSeconds: 1,
      containers: [{ name: 'c', image: 'app:1', command: ['sleep', '1000000'] }],
    };
    const template = { metadata: { labels }, spec };
    const deployment = {
      metadata: { namespace: 'default', name },
      spec: { replicas, selector: { matchLabels: labels }, template },
    };
    await this.sim.until(this.client.create(DEPLOYMENTS, deployment));
    await this.runUntil(`${name} is ready`, 60_000, () => this.serving(name).length === replicas);
  }

  serving(app: string): Pod[] {
    return this.pods().filter(
      (pod) => pod.metadata.labels?.['app'] === app && isReady(pod) && !pod.metadata.deletionTimestamp,
    );
  }

  private depsOf({ id }: SimPeer): RebootsDeps {
    return (this.agents.get(id) as { readonly deps: RebootsDeps }).deps;
  }

  private feature({ id, clock, random, log, replica, client }: FeatureParts) {
    const boot = this.cluster.machineOf(id).facts.bootId;
    const host = {
      boot,
      refusal: undefined,
      needsReboot: () => Promise.resolve(this.needing.has(id)),
      reboot: () => Promise.resolve(this.command(id, boot)),
    };
    const window = { days: new Set([0, 1, 2, 3, 4, 5, 6]), start: 0, end: 1_440, timeZone: 'UTC' };
    const machine = new Machine({ client, clock, log, host }, { nodeName: id, window, allowDowntime: false });
    const handlers: NodeHandlers = {
      ...machine.handlers,
      'reboot.start': (order, call) => {
        this.lastRound = order.round;
        return machine.handlers['reboot.start']?.(order, call) ?? Promise.resolve({});
      },
    };
    const connect = (node: string) => {
      const other = this.sim.peers.find((peer) => peer.id === node);
      const life = other?.life;
      const { network } = this.sim;
      const isOpen = () =>
        other?.life === life &&
        (node === id || (!!other && network.reaches(id, other.id) && network.reaches(other.id, id)));
      const agent = this.agents.get(node);
      return life && agent && isOpen() ? { handlers: agent.handlers, isOpen } : undefined;
    };
    const calls = new SimNodeCalls({ clock, caller: {}, delayMs: () => this.callDelayMs(), connect });
    const deps = { clock, random, log, replica, calls };
    this.agents.set(id, { deps, handlers });
    return {
      services: { beforeNode: machine },
      controller: (shared: Parameters<typeof rebootController>[0]) =>
        rebootController(shared, deps, () => Promise.resolve({ Coordinator })),
    };
  }

  /** An agent that restarts before its machine goes down may run the command again, which changes nothing. */
  private command(id: string, boot: string): void {
    const key = `${this.lastRound} ${id}`;
    if ((this.ended.get(key) ?? boot) !== boot) this.problems.push(`one round rebooted ${id} twice`);
    this.ended.set(key, boot);
    if (this.away.has(id)) return;
    if (this.away.size > 0) this.problems.push(`${id} reboots while ${[...this.away].join()} is away`);
    this.away.add(id);
    this.rebooted.push(id);
    this.powerCycle(id).catch((error: unknown) => this.problems.push(String(error)));
  }

  private async powerCycle(id: string): Promise<void> {
    const { clock, peers } = this.sim;
    const peer = peers.find((one) => one.id === id) as SimPeer;
    await clock.sleep(this.random.int(5_000));
    await this.cluster.losePower(peer);
    this.needing.delete(id);
    await clock.sleep(2_000 + this.random.int(20_000));
    this.away.delete(id);
    if (!peer.isUp) await peer.start();
  }
}
