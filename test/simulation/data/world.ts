/** A cluster of whole agents whose pods write to their volumes, under the eyes of the invariants. */
import { ApiError } from '../../../src/api/errors.js';
import { seededRandom, type Random } from '../../../src/base/random.js';
import type { Client } from '../../../src/client/client.js';
import { storeFailure } from '../../../src/control/apiserver/reads/object-reads.js';
import { WholeCluster, type WholeClusterOptions } from '../../simulator/sim-agent.js';
import { SimClock } from '../../simulator/sim-clock.js';
import type { SimPeer } from '../../simulator/sim-cluster.js';
import { Invariants } from './invariants.js';
import { Ledger } from './ledger.js';
import { RoleChanges } from './roles.js';
import { tracer } from './trace.js';

const INSPECT_MS = 250;
/** A user waits this long for an answer. The request may still succeed afterwards. */
const PATIENCE_MS = 2_000;
/** Gateway API's definitions are most of a new cluster's state, and no data history needs them. */
const SETTINGS = {
  ingress: false,
  loadBalancer: false,
  // These histories are about what follows from a minority's evictions, so they do not wait a minute for each.
  minorityEvictionSeconds: 0,
};

export type DiskImage = ReadonlyMap<string, Uint8Array>;

export type Extras = Pick<
  WholeClusterOptions,
  'workers' | 'rotation' | 'roleChanges' | 'witnesses' | 'settings' | 'lacksMemory'
> & {
  /** Every fault lasts for days. */
  readonly longFaults?: boolean;
};

/** By the number of peers and witnesses. Founding a cluster costs more than a whole history, so histories boot from these disks. */
const founded = new Map<string, Promise<DiskImage[]>>();

async function found(peers: number, witnesses: number): Promise<DiskImage[]> {
  const clock = new SimClock(Date.UTC(2025, 11, 31, 23, 59));
  const { sim } = new WholeCluster({ seed: 0, peers, witnesses, clock, settings: SETTINGS });
  await sim.found();
  await clock.run(10_000);
  for (const peer of sim.peers) peer.crash();
  return sim.peers.map(({ disk }) => disk.contents);
}

export class World {
  readonly random: Random;
  readonly ledger: Ledger;
  readonly invariants: Invariants;
  /** Each with the time at which it first occurred. */
  readonly problems = new Map<string, number>();
  /** The faults and commands so far. The first word of each is its kind. */
  readonly steps: string[] = [];
  /** An earlier state of each peer's store. */
  readonly oldDisks = new Map<SimPeer, DiskImage>();

  readonly roles: RoleChanges | undefined;
  private rolesWorkedMs = 0;

  private constructor(
    readonly cluster: WholeCluster,
    extras: Extras,
  ) {
    this.random = seededRandom(cluster.sim.options.seed * 6_151 + 3);
    this.ledger = new Ledger(cluster);
    this.invariants = new Invariants(cluster, this.ledger, (text) => this.problem(text));
    this.roles = extras.roleChanges ? new RoleChanges(this) : undefined;
  }

  /** Resolves when all peers are connected and the controllers run. */
  static async boot(
    seed: number,
    peers: number,
    onLog?: WholeClusterOptions['onLog'],
    extras: Extras = {},
  ): Promise<World> {
    // Many faults are shorter than a minority's hold, and are meant to end in a merge.
    const { witnesses = 0, settings = { minorityHoldSeconds: 0 } } = extras;
    const shape = `${peers} ${witnesses}`;
    if (!founded.has(shape)) founded.set(shape, found(peers, witnesses));
    const disks = (await founded.get(shape)) ?? [];
    const world = new World(
      new WholeCluster({ seed, peers, ...extras, settings: { ...SETTINGS, ...settings }, ...(onLog ? { onLog } : {}) }),
      extras,
    );
    const { sim } = world.cluster;
    for (const [i, disk] of disks.entries()) sim.peers[i]?.disk.restore(disk);
    await sim.until(Promise.all(sim.peers.map((peer) => peer.start())));
    await sim.clock.run(() => sim.isWhole() && sim.isMeshed(), { what: `seed ${seed}: booting` });
    if (onLog) sim.every(INSPECT_MS / 5, tracer(sim));
    sim.every(INSPECT_MS, () => void world.inspect());
    return world;
  }

  async inspect(): Promise<void> {
    this.ledger.update();
    for (const machine of this.cluster.machines.values()) await machine.letPodsWrite();
    await this.invariants.check();
    this.checkRoles();
  }

  /** A peer that cannot write does nothing with a role. */
  private checkRoles(): void {
    const { clock, peers } = this.cluster.sim;
    const isFull = (id: string) => peers.some((one) => one.id === id && one.life?.replica.diskTrouble !== undefined);
    const isStuck = peers.some(({ id, life }) => {
      const view = life?.replica.view;
      if (view?.epoch.leader !== id || isFull(id) || life?.clock.frozenForMs) return false;
      return Object.values(view.roles).some(({ holder }) => isFull(holder));
    });
    if (!isStuck) this.rolesWorkedMs = clock.monotonicMs();
    else if (clock.monotonicMs() - this.rolesWorkedMs > 5_000) this.problem('roles: a peer with a full disk keeps one');
  }

  /** Does not wait for them: a worker may need a peer to finish its start. */
  startWorkers(): void {
    for (const worker of this.cluster.workers)
      if (!worker.isUp && !this.roles?.takesStart(worker))
        worker.start().catch((error: unknown) => this.problem(`start: ${String(error)}`));
  }

  startPeer(peer: SimPeer): Promise<void> {
    return this.roles?.takesStart(peer) ? Promise.resolve() : peer.start();
  }

  sleep(ms: number): Promise<void> {
    return this.cluster.sim.clock.sleep(ms);
  }

  /** Waits for a condition, but no longer than the limit. Returns whether it holds. */
  async waitFor(condition: () => boolean, limitMs: number): Promise<boolean> {
    for (let waitedMs = 0; waitedMs < limitMs && !condition(); waitedMs += INSPECT_MS) await this.sleep(INSPECT_MS);
    return condition();
  }

  pick<T>(items: readonly T[]): T | undefined {
    return items[this.random.int(items.length || 1)];
  }

  note(step: string): void {
    const { clock, options } = this.cluster.sim;
    this.steps.push(step);
    options.onLog?.(clock.monotonicMs(), '*', 'step', step);
  }

  problem(text: string): void {
    if (this.problems.has(text)) return;
    const { clock, options } = this.cluster.sim;
    this.problems.set(text, clock.monotonicMs());
    options.onLog?.(clock.monotonicMs(), '*', 'PROBLEM', text);
  }

  /** Sends a user's request through a peer. `onRefused` is called if the answer says that nothing was done. */
  async ask(peer: SimPeer, request: (client: Client) => Promise<unknown>, onRefused?: () => void): Promise<void> {
    if (!peer.isUp) return onRefused?.();
    const answered = request(this.cluster.clientOf(peer)).catch((thrown: unknown) => {
      // As the HTTP server does for every route.
      const error = storeFailure(thrown, true);
      if (!(error instanceof ApiError) || error.code === 500) return this.problem(`request: ${String(error)}`);
      if (error.code !== 504) onRefused?.();
    });
    await Promise.race([answered, this.sleep(PATIENCE_MS)]);
    this.ledger.update();
  }

  end(): void {
    for (const node of [...this.cluster.sim.peers, ...this.cluster.workers]) node.crash();
  }
}
