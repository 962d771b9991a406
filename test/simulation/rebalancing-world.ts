/** Three whole agents with six replicas, of which one machine has died and returned, and the faults that can hit a move. */
import assert from 'node:assert/strict';
import { formatMaintenance, MAINTENANCE } from '../../src/api/skein/maintenance.js';
import type { KubeObject } from '../../src/api/object.js';
import { isReady } from '../../src/api/readiness.js';
import { moveOf, SWITCH_NAME, SWITCH_NAMESPACE } from '../../src/api/skein/rebalancing.js';
import { CONFIGMAPS, DEPLOYMENTS, EVENTS, LEASES, NODES, PODS, type ResourceRef } from '../../src/api/resource.js';
import type { Pod } from '../../src/api/types/core-v1.js';
import { noMetrics } from '../../src/base/metrics.js';
import { seededRandom, type Random } from '../../src/base/random.js';
import { isPodActive } from '../../src/control/controllers/pod-state.js';
import type { Feature } from '../../src/features/feature.js';
import { createRebalancing } from '../../src/features/rebalancing/feature.js';
import { Rebalancer } from '../../src/features/rebalancing/rebalancer.js';
import { WholeCluster, type WholeClusterOptions } from '../simulator/sim-agent.js';
import type { SimClusterOptions, SimPeer } from '../simulator/sim-cluster.js';
import { withSkippedTime } from '../simulator/sim-node.js';
import { faultLengthMs } from './hiccups.js';
import { deployment, NAMESPACE } from './whole-cluster-users.js';

export const REPLICAS = 6;
export const MINUTE = 60_000;

export class RebalancingWorld {
  readonly cluster: WholeCluster;
  readonly random: Random;
  /** The fewest ready pods that the API showed, and the most active ones, since the machine returned. */
  fewestReady = Infinity;
  mostActive = 0;
  fewestRunning = Infinity;

  constructor(seed: number, onLog?: SimClusterOptions['onLog']) {
    this.cluster = new WholeCluster({
      seed,
      peers: 3,
      feature: (parts) => this.rebalancing(parts),
      ...(onLog ? { onLog } : {}),
    });
    this.random = seededRandom(seed * 7 + 1);
  }

  /** Skipped time counts towards the rebalancer's waits, so that a test need not simulate five minutes for each. */
  private rebalancing(parts: Parameters<NonNullable<WholeClusterOptions['feature']>>[0]): Feature {
    const machine = this.cluster.machineOf(parts.id);
    class Skipping extends Rebalancer {
      constructor(...[deps, view]: ConstructorParameters<typeof Rebalancer>) {
        super({ ...deps, clock: withSkippedTime(deps.clock, machine) }, view);
      }
    }
    const newCluster = parts.mayFound ? { configured: () => Promise.resolve() } : undefined;
    return createRebalancing({ ...parts, metrics: noMetrics, newCluster }, () =>
      Promise.resolve({ Rebalancer: Skipping }),
    );
  }

  get sim() {
    return this.cluster.sim;
  }

  get client() {
    return this.cluster.clientOf(this.observer);
  }

  private get observer(): SimPeer {
    return this.sim.leader ?? (this.sim.up[0] as SimPeer);
  }

  list<T extends KubeObject>({ group, resource }: ResourceRef<T>): readonly T[] {
    return this.observer.replica.list({ group, resource }) as readonly T[];
  }

  pods = () => this.list(PODS);
  ready = () => this.pods().filter((pod) => isPodActive(pod) && isReady(pod));
  starting = () => this.pods().find((pod) => isPodActive(pod) && moveOf(pod)?.phase === 'starting');
  uids = () => this.pods().map(({ metadata }) => metadata.uid ?? '');
  spread = () => this.sim.peers.map(({ id }) => this.pods().filter(({ spec }) => spec?.nodeName === id).length);
  peer = (id: string | undefined) => this.sim.peers.find((one) => one.id === id) as SimPeer;
  anyPeer = () => this.sim.peers[this.random.int(3)] as SimPeer;
  replicas = () => this.list(DEPLOYMENTS)[0]?.spec?.replicas ?? 0;
  events = () => this.list(EVENTS).filter(({ reason }) => reason?.startsWith('Rebalanc'));
  holder = () =>
    this.peer(this.list(LEASES).find(({ metadata }) => metadata.name === 'skein-controllers')?.spec?.holderIdentity);

  /** Whether the wished replicas are ready, with no other pod and no move. */
  isCalm = () => this.ready().length === this.replicas() && this.pods().length === this.replicas() && !this.starting();
  isEven = () => this.isCalm() && Math.max(...this.spread()) - Math.min(...this.spread()) <= 1;

  /** Checks once a simulated tenth of a second, which costs far less than a check after every event. */
  async until(what: string, limitMs: number, holds: () => unknown): Promise<void> {
    for (let ms = 0; !holds(); ms += 100) {
      assert(ms < limitMs, `${what}: not within ${limitMs} ms; the spread is ${this.spread().join()}`);
      await this.run(100);
    }
  }

  async run(ms: number): Promise<void> {
    await this.sim.clock.run(ms);
  }

  patch(resource: ResourceRef, namespace: string, name: string | undefined, patch: object) {
    return this.sim.until(this.client.patch(resource, namespace, name ?? '', 'merge', patch));
  }

  patchWeb = (spec: object) => this.patch(DEPLOYMENTS, NAMESPACE, 'web', { spec });
  switchTo = (on: boolean) => this.patch(CONFIGMAPS, SWITCH_NAMESPACE, SWITCH_NAME, { data: { enabled: String(on) } });

  async prepare(): Promise<void> {
    const { sim, cluster } = this;
    const allReady = () => sim.isMeshed() && this.list(NODES).filter(isReady).length === 3;
    await sim.found();
    await this.until('the nodes are ready', MINUTE, allReady);
    await this.run(2_000);
    await sim.until(this.client.create<KubeObject>(DEPLOYMENTS, deployment('web', REPLICAS)));
    await this.until('the pods are ready', MINUTE, this.isCalm);
    const lost = this.anyPeer();
    await cluster.losePower(lost);
    await this.until('the pods are replaced', 3 * MINUTE, () => this.isCalm() && this.spread().includes(0));
    await sim.until(lost.start());
    await this.until('the machine is back', MINUTE, () => sim.isSettled() && allReady() && this.isCalm());
    sim.every(100, () => void this.sample());
  }

  private async sample(): Promise<void> {
    if (this.sim.leader) {
      this.fewestReady = Math.min(this.fewestReady, this.ready().length);
      this.mostActive = Math.max(this.mostActive, this.pods().filter(isPodActive).length);
    }
    const { length } = await this.running();
    this.fewestRunning = Math.min(this.fewestRunning, length);
  }

  /** Returns the uids of the pods that really run, whatever the API shows. */
  async running(): Promise<string[]> {
    const all = await Promise.all([...this.cluster.machines.values()].map((machine) => machine.running()));
    return all.flat().map(({ uid }) => uid);
  }

  /** Lets time pass without simulating it. */
  async skip(ms: number): Promise<void> {
    await this.run(1_000);
    this.cluster.skip(ms);
    await this.run(1_000);
  }

  end(): void {
    for (const peer of this.sim.peers) peer.crash();
  }
}

export interface Fault {
  /** The fewest pods that the fault itself can leave. */
  readonly floor: number;
  /** Each side of a partition takes the other's pods for lost, so only what runs can be counted. */
  readonly partitions?: true;
  strike(world: RebalancingWorld, pod: Pod): Promise<unknown>;
}

const oldPodOf = (world: RebalancingWorld, pod: Pod) =>
  world.pods().find(({ metadata }) => metadata.uid === moveOf(pod)?.replaces);

async function remove(world: RebalancingWorld, pod: Pod | undefined): Promise<void> {
  if (pod) await world.sim.until(world.client.delete(PODS, NAMESPACE, pod.metadata.name ?? ''));
}

async function restart(world: RebalancingWorld, peer: SimPeer, down: (peer: SimPeer) => unknown): Promise<void> {
  await down(peer);
  await world.run(1_000 + world.random.int(40_000));
  await world.sim.until(peer.start());
}

async function isolate(world: RebalancingWorld, peer: SimPeer): Promise<void> {
  const { network, peers } = world.sim;
  network.partition([[peer.id], peers.filter((other) => other !== peer).map(({ id }) => id)]);
  // A third of the cuts end while the node's pods are being replaced.
  await world.run(world.random.int(3) === 0 ? 3_500 + world.random.int(6_500) : faultLengthMs(world.random));
  network.heal();
}

/** Once a move has ended, the new pod is a replica like any other, so a fault that takes it costs one. */
export const FAULTS: Readonly<Record<string, Fault>> = {
  'the agent that runs the controllers crashes': {
    floor: REPLICAS,
    strike: (world) => restart(world, world.holder(), (peer) => peer.crash()),
  },
  "the new pod's node is cut off": {
    floor: REPLICAS,
    partitions: true,
    strike: (world, pod) => isolate(world, world.peer(pod.spec?.nodeName)),
  },
  'the Deployment shrinks': { floor: REPLICAS - 1, strike: (world) => world.patchWeb({ replicas: REPLICAS - 1 }) },
  'the Deployment grows': { floor: REPLICAS, strike: (world) => world.patchWeb({ replicas: REPLICAS + 1 }) },
  'a rollout begins': {
    floor: REPLICAS,
    strike: (world) =>
      world.patchWeb({
        strategy: { rollingUpdate: { maxUnavailable: 0 } },
        template: { spec: { containers: [{ name: 'c', image: 'app:2' }] } },
      }),
  },
  'the peer that runs the controllers is cut off': {
    floor: REPLICAS,
    partitions: true,
    strike: (world) => isolate(world, world.holder()),
  },
  'any peer is cut off': { floor: REPLICAS, partitions: true, strike: (world) => isolate(world, world.anyPeer()) },
  'the peer that runs the controllers freezes': {
    floor: REPLICAS,
    strike(world) {
      world.holder().freeze(20_000);
      return world.run(21_000);
    },
  },
  'a machine loses power': {
    floor: REPLICAS / 2,
    strike: (world) => restart(world, world.anyPeer(), (peer) => world.cluster.losePower(peer)),
  },
  'the old pod is deleted': { floor: REPLICAS - 1, strike: (world, pod) => remove(world, oldPodOf(world, pod)) },
  'the new pod is deleted': { floor: REPLICAS - 1, strike: remove },
  'rebalancing is switched off for a minute': {
    floor: REPLICAS,
    async strike(world) {
      await world.switchTo(false);
      await world.until('the move ends', 10_000, () => !world.starting());
      await world.run(MINUTE);
      await world.switchTo(true);
    },
  },
  'a node goes into maintenance': {
    floor: REPLICAS,
    async strike(world) {
      // Only the agents' clocks have skipped ahead.
      const until = (world.holder().life?.clock.nowMs() ?? 0) + 2 * MINUTE;
      const mark = formatMaintenance({ reason: 'upgrade', until });
      await world.patch(NODES, '', world.anyPeer().id, { metadata: { annotations: { [MAINTENANCE]: mark } } });
      await world.until('the move ends', 10_000, () => !world.starting());
    },
  },
  'all clocks jump by an hour': { floor: REPLICAS, strike: (world) => world.skip(60 * MINUTE) },
};
