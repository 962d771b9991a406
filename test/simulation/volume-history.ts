/** One seeded history of faults around a replicated volume. Faults overlap: each has its own end, and the next does not wait for it. */
import { LEASES, NODES } from '../../src/api/resource.js';
import { lastHolderOf } from '../../src/api/storage/current-copies.js';
import { isUnfenced, LEASE_NAMESPACE, leaseNameOf } from '../../src/node/volumes/replicated/lease-plan.js';
import { GIVE_UP } from '../../src/node/volumes/replicated/lost-volumes.js';
import { DiskImage } from '../../src/testing/sim-snapshot-disk.js';
import { SIM_VOLUME, VolumeMachine } from '../../src/testing/sim-volume-machine.js';
import { World } from './volume-world.js';

/** After so long without a new fault, the cluster has done what it can. It is less than the minute after which copies are replaced anyway. */
const CALM_MS = 45_000;

class History {
  private readonly images = new Map<string, DiskImage>();
  private readonly endings = new Set<() => void>();
  private changedMs = 0;

  constructor(private readonly world: World) {}

  /** The state of a machine in each fault is set when it begins and undone when it ends. */
  readonly faults: Readonly<Record<string, (machine: VolumeMachine) => void>> = {
    crash: (machine) => {
      machine.killAgent();
      this.later(() => machine.startAgent());
    },
    freeze: (machine) => machine.agent?.clock.freeze(this.world.random.int(20_000)),
    reboot: (machine) => this.switchOff(machine, true),
    'power cut': (machine) => this.switchOff(machine, false),
    partition: (machine) => {
      machine.isCutOff = true;
      this.later(() => (machine.isCutOff = false));
    },
    // From 100 ms to 100 s on a log scale, and the machines rejoin one by one.
    'all apart': () => {
      const { machines, random } = this.world;
      const forMs = Math.round(100 * 1_000 ** (random.int(1_000) / 1_000));
      for (const one of machines) {
        one.isCutOff = true;
        this.later(() => (one.isCutOff = false), forMs + random.int(5_000));
      }
    },
    'full disk': (machine) => {
      machine.isReadOnly = true;
      this.later(() => (machine.isReadOnly = false));
    },
    rollback: (machine) => {
      this.switchOff(machine, true);
      machine.image = (this.images.get(machine.name) ?? machine.image).copy();
    },
    wipe: (machine) => {
      this.switchOff(machine, true);
      machine.image = new DiskImage();
    },
    clone: (machine) => {
      const { world } = this;
      // Only the mesh keeps a clone from an unfenced volume: ADR 48 lists that limit.
      const mayBeUnfenced =
        world.machines.some(({ peers }) => peers.length < 3) || (world.lease && isUnfenced(world.lease));
      if (mayBeUnfenced || world.machines.length > world.peers.length) return;
      const image = (world.random.int(2) === 0 && this.images.get(machine.name)) || machine.image;
      const clone = new VolumeMachine(world, machine.name, image.copy(), `${machine.name}'`);
      world.add(clone);
      this.later(() => {
        clone.switchOff(true);
        world.machines.splice(world.machines.indexOf(clone), 1);
      });
    },
    'scale to 0': () => {
      this.world.isScaledUp = false;
      this.later(() => (this.world.isScaledUp = true));
    },
    drain: ({ name }) => void (this.world.drained = name),
    'delete node': () => {
      const { world } = this;
      const name = world.peers.find((one) => !world.isReady(one) && !world.deleted.has(one));
      if (name !== undefined && world.isQuorate) this.deleteNode(name);
    },
    'give up': () => this.giveUp(),
    // The machine is cut off before it hears of the new peer.
    join: (machine) => {
      if (this.world.peers.length > 2 || !this.world.isQuorate) return;
      this.world.join();
      this.faults['partition']?.(machine);
    },
  };

  async run(): Promise<void> {
    const { world } = this;
    const { random, clock } = world;
    world.found([2, 3, 3, 3, 4][random.int(5)] ?? 3, random.int(4) === 0 ? 2 : 1);
    // Each history favours a few kinds, so that rare combinations of them occur.
    const kinds = Object.keys(this.faults);
    const favoured = Array.from({ length: 4 }, () => kinds[random.int(kinds.length)] ?? '');
    if (world.peers.length === 2) favoured[0] = 'join';
    await clock.run(random.int(15_000));
    for (let step = 0; step < 7 && world.problems.length === 0; step++) {
      for (const one of world.machines)
        if (step === 0 || random.int(5) === 0) this.images.set(one.name, one.image.copy());
      await clock.run(random.int(7_000));
      const from = random.int(4) === 0 ? kinds : favoured;
      const kind = from[random.int(from.length)] ?? '';
      const holder = world.machines.find(({ name }) => name === lastHolderOf(world.lease));
      const machine =
        (random.int(3) > 0 && holder) || (world.machines[random.int(world.machines.length)] as VolumeMachine);
      world.note(kind, machine.label);
      this.changedMs = clock.monotonicMs();
      this.faults[kind]?.(machine);
      await this.observe(machine, kind);
    }
    if (world.problems.length === 0) await this.recover();
  }

  private async observe(machine: VolumeMachine, kind: string): Promise<void> {
    const { world } = this;
    const isHealthy = (one: VolumeMachine) => one.isAwake && !one.isCutOff && !one.isReadOnly;
    const wasHealthy = world.machines.every((one) => one === machine || isHealthy(one));
    const ranMs = world.clock.monotonicMs() - (machine.runsSinceMs ?? Infinity);
    const couldMove =
      wasHealthy && machine.isAwake && !machine.isCutOff && ranMs > 5_000 && world.currentCopies.length > 0;
    await world.clock.run([world.random.int(3_000), world.random.int(25_000), CALM_MS][world.random.int(3)] ?? 0);
    const isCalm = world.clock.monotonicMs() - this.changedMs >= CALM_MS - 1;
    if (!isCalm || !world.isQuorate || !world.isScaledUp || world.machines.length > world.peers.length) return;
    const { writer, failover } = world;
    if (world.machines.some((one) => one.isPaused && isHealthy(one))) world.fail('a writer stays frozen');
    if (kind === 'full disk' && couldMove && machine.wantsPod) world.fail('the pod stays on a read-only pool');
    if (!writer || !failover || !isHealthy(writer) || world.machines.some(({ isReadOnly }) => isReadOnly)) return;
    const others = world.machines.filter((one) => one !== writer);
    const runsMs = world.clock.monotonicMs() - (writer.runsSinceMs ?? 0);
    if (wasHealthy && runsMs > 15_000 && others.some(isHealthy) && !others.some(({ image }) => image.has(failover)))
      world.fail('an idle node has no copy long after a failover');
  }

  /** All faults end. The pod must run and be copied again; an administrator helps only with what the documentation says. */
  private async recover(): Promise<void> {
    const { world } = this;
    for (const end of this.endings) end();
    const isWell = () => {
      const content = world.writer?.image.volume;
      const recent = content?.before?.before?.before ?? content;
      return recent !== undefined && world.machines.some((one) => one !== world.writer && one.image.has(recent));
    };
    const hadLoss = ['rollback', 'wipe', 'clone'].some((kind) => world.tally.has(kind));
    for (let round = 1; round <= 8; round++) {
      for (let second = 0; second < 30; second++) {
        await world.clock.run(1_000);
        if (isWell()) return;
      }
      if (world.writer || !hadLoss) continue;
      world.note('administrator');
      if (round > 1) this.giveUp();
      world.deletePod();
    }
    const isAllLost = world.machines.every(
      ({ name, image }) =>
        !world.volume.metadata.annotations?.['volumes.skein.dev/copies']?.includes(name) ||
        (!image.volume && image.snapshots.size === 0),
    );
    if (isAllLost && hadLoss) world.note('all disks lost');
    else world.fail(`the volume did not recover; last Event: ${world.lastEvent}`);
  }

  private switchOff(machine: VolumeMachine, isClean: boolean): void {
    machine.switchOff(isClean);
    this.later(() => {
      if (machine.isOn || !this.world.machines.includes(machine)) return;
      machine.boot();
      this.world.clock.timer(this.world.random.int(10_000), () => machine.startAgent());
    });
  }

  private deleteNode(name: string): void {
    this.world.deleted.add(name);
    this.world.isForced = true;
    void this.world.api.delete(NODES, '', name);
  }

  private giveUp(): void {
    const { api, lease, isQuorate } = this.world;
    if (!lease || !isQuorate) return;
    const metadata = { annotations: { [GIVE_UP]: lastHolderOf(lease) } };
    void api.patch(LEASES, LEASE_NAMESPACE, leaseNameOf(SIM_VOLUME), 'merge', { metadata });
  }

  private later(undo: () => unknown, afterMs?: number): void {
    const { clock, random } = this.world;
    const end = () => {
      if (!this.endings.delete(end)) return;
      this.changedMs = clock.monotonicMs();
      undo();
    };
    this.endings.add(end);
    clock.timer(afterMs ?? random.int([5_000, 30_000, 120_000][random.int(3)] ?? 0), end);
  }
}

export async function runVolumeHistory(seed: number, isTraced = false): Promise<World> {
  const world = new World(seed, isTraced);
  await new History(world).run();
  for (const machine of world.machines) machine.switchOff(true);
  const trashed = world.machines.reduce((sum, { image }) => sum + image.trash.length, 0);
  if (trashed > 0) world.note('trash');
  return world;
}
