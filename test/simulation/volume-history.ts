/** One seeded history of faults around a replicated volume. Faults overlap: each has its own end, and the next does not wait for it. */
import { LEASES, NODES, PERSISTENTVOLUMES } from '../../src/api/resource.js';
import { nodesOfVolume } from '../../src/api/storage/claims.js';
import { lastHolderOf } from '../../src/api/storage/current-copies.js';
import { isUnfenced, LEASE_NAMESPACE, leaseNameOf } from '../../src/volumes/replicated/lease-plan.js';
import { markOf } from '../../src/api/storage/journal.js';
import { GIVE_UP } from '../../src/api/storage/lease-notes.js';
import { DiskImage } from '../simulator/sim-snapshot-disk.js';
import { SIM_VOLUME, VolumeMachine } from '../simulator/sim-volume-machine.js';
import { PointUser } from './point-user.js';
import { World } from './volume-world.js';

/** After so long without a new fault, the cluster has done what it can. It is less than the minute after which copies are replaced anyway. */
const CALM_MS = 45_000;

/** The cluster stays at one level, or its level rises together with one of the faults. */
export type Levels = 'level 1' | 'level 2' | 'switch';
const LEVELS: readonly Levels[] = ['level 1', 'level 2', 'switch'];

/** `LEVELS` sets them for all seeds. */
const levelsOf = (seed: number): Levels =>
  LEVELS.find((one) => one === process.env['LEVELS']) ?? LEVELS[Math.floor(seed / 3 + seed) % 3] ?? 'level 2';

class History {
  private readonly images = new Map<string, DiskImage>();
  private readonly endings = new Set<() => void>();
  /** The volumes whose last copy was destroyed by one of this history's faults. Only their loss is excused. */
  private readonly destroyed = new Set<string>();
  private changedMs = 0;
  private isOver = false;

  constructor(
    private readonly world: World,
    private readonly levels: Levels,
  ) {}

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
      this.changeDisks(() => (machine.image = (this.images.get(machine.name) ?? machine.image).copy()));
    },
    wipe: (machine) => {
      this.switchOff(machine, true);
      this.changeDisks(() => (machine.image = new DiskImage()));
    },
    clone: (machine) => {
      const { world } = this;
      // Only the mesh keeps a clone from an unfenced volume: ADR 48 lists that limit.
      const mayBeUnfenced =
        world.machines.some(({ peers }) => peers.length < 3) || (world.lease && isUnfenced(world.lease));
      if (mayBeUnfenced || world.machines.length > world.peers.length) return;
      const image = (world.random.int(2) === 0 && this.images.get(machine.name)) || machine.image;
      const clone = new VolumeMachine(world, machine.name, image.copy(), `${machine.name}'`);
      this.changeDisks(() => world.add(clone));
      this.later(() => {
        clone.switchOff(true);
        this.changeDisks(() => world.machines.splice(world.machines.indexOf(clone), 1));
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
    // The volume is bound, so it stays Terminating.
    'delete volume': () => void this.world.api.delete(PERSISTENTVOLUMES, '', SIM_VOLUME),
    // The next fault strikes while the Leases of the pod's volumes name different holders.
    'torn move': (machine) => {
      const { world } = this;
      const any = (...kinds: string[]) => this.faults[kinds[world.random.int(kinds.length)] ?? ''];
      (world.parts ? any('regroup') : any('partition', 'power cut', 'drain', 'regroup'))?.(machine);
      let spared = world.random.int(world.parts ? 7 : 3);
      world.onTorn = (author) => {
        if (spared-- > 1) return;
        world.onTorn = undefined;
        world.note('torn', author.label);
        this.changedMs = world.clock.monotonicMs();
        any('crash', 'partition', 'power cut', 'freeze')?.(author);
        if (author !== machine) machine.isCutOff = false;
      };
    },
    // A pod that joins two sets of volumes comes or goes.
    regroup: () => {
      const { world } = this;
      if (world.parts) world.uses = world.uses ? undefined : world.parts;
    },
    'hung pool': (machine) => {
      machine.isHung = true;
      this.later(() => (machine.isHung = false), this.world.random.int(150_000));
    },
    'unreadable pool': (machine) => {
      this.switchOff(machine, false);
      machine.isUnreadable = true;
      this.later(() => (machine.isUnreadable = false), this.world.random.int(150_000));
    },
    'crowded pool': () => {
      const { machines, random } = this.world;
      const machine = machines[random.int(machines.length)] as VolumeMachine;
      machine.isCrowded = true;
      this.later(() => (machine.isCrowded = false));
    },
    rot: (machine) => {
      const { volumeNames, random } = this.world;
      const image = machine.imageOf(volumeNames[random.int(volumeNames.length)] ?? '');
      image.isRotten = image.snapshots.size > 0;
      this.later(() => machine.agent?.integrity.scrub(volumeNames));
    },
    stop: (machine) => {
      void machine.stopAgent();
      this.later(() => {
        machine.killAgent();
        machine.startAgent();
      });
    },
    blackout: () => {
      for (const one of this.world.machines) this.switchOff(one, false);
    },
    // The pod writes nothing, so the holder does not write the Lease either.
    rest: () => {
      this.world.isIdle = true;
      this.later(() => (this.world.isIdle = false), this.world.random.int(150_000));
    },
    'written renewals': (machine) => void (machine.confirmsReads = !machine.confirmsReads),
    'give up': () => this.giveUp(),
    // The machine is cut off before it hears of the new peer.
    join: (machine) => {
      if (this.world.peers.length > 2 || !this.world.isQuorate) return;
      this.world.join();
      this.faults['partition']?.(machine);
    },
  };

  private readonly journalFaults: History['faults'] = {
    'dead daemon': (machine) => {
      const { volumeNames, random } = this.world;
      machine.killDaemon(volumeNames[random.int(volumeNames.length)] ?? '');
    },
    'dead receiver': () => this.world.machines.forEach(({ journal }) => journal?.killReceiver()),
    // The writer goes on alone, or is about to, when it is lost too.
    'copy, then writer': (machine) => {
      const { lease, machines, random } = this.world;
      const copy = machines.find(({ name }) => name === markOf(lease)?.node);
      if (!copy) return;
      const forMs = random.int(12_000);
      copy.isCutOff = true;
      this.later(() => {
        copy.isCutOff = false;
      }, forMs);
      this.later(() => this.isOver || this.faults['power cut']?.(machine), forMs + random.int(3_000));
    },
  };

  async run(): Promise<void> {
    const { world } = this;
    const { random, clock } = world;
    const faults = world.hasJournal ? { ...this.faults, ...this.journalFaults } : this.faults;
    // The order of the names and the order of mounting both matter.
    const volumes =
      world.parts?.flat() ??
      [
        [SIM_VOLUME, 'wal'],
        ['wal', SIM_VOLUME],
        [SIM_VOLUME, 'base'],
      ][random.int(8)];
    const failover = random.int(12) === 0 ? 'manual' : 'automatic';
    const [peers, copies] = [[2, 3, 3, 3, 4][random.int(5)] ?? 3, random.int(4) === 0 ? 2 : 1];
    world.level = this.levels === 'level 2' ? 2 : 1;
    // One container stands for all pods, so separate groups need their copies on the same machines.
    world.found(peers, world.parts ? 3 : copies, volumes, failover);
    // Each history favours a few kinds, so that rare combinations of them occur.
    const kinds = Object.keys(faults);
    const favoured = Array.from({ length: 4 }, () => kinds[random.int(kinds.length)] ?? '');
    if (world.peers.length === 2) favoured[0] = 'join';
    if (volumes) favoured[1] = 'torn move';
    if (world.parts) favoured.push('regroup', 'torn move', 'delete node');
    if (random.int(3) === 0) favoured.push('rest');
    if (world.hasJournal) favoured.push('power cut', 'partition', 'copy, then writer', 'dead daemon');
    if (world.hasPoints) this.endings.add(new PointUser(world).start());
    const switchStep = this.levels === 'switch' ? random.int(5) : undefined;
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
      if (world.isCheap) await this.slowDown(holder ?? machine);
      world.note(kind, machine.label);
      this.changedMs = clock.monotonicMs();
      if (step === switchStep) this.raiseLevel();
      faults[kind]?.(machine);
      await this.observe(machine, kind);
      if (world.lossy && random.int(3) === 0 && world.failOver()) await this.observe(machine, 'failover command');
    }
    if (world.problems.length === 0) await this.recover();
    if (world.problems.length === 0 && world.hasJournal) await this.comeInSync();
  }

  /** A copy gets its mark without any help from writes. */
  private async comeInSync(): Promise<void> {
    const { world } = this;
    const mayBeMarked = () =>
      world.peers.length > 2 &&
      !world.isManual &&
      world.volumeNames.every((name) => world.writer?.journal?.has(name) && !world.writer.imageOf(name).isRotten);
    world.isIdle = true;
    for (let second = 0; mayBeMarked() && !markOf(world.lease); second++) {
      if (second === 240) return world.fail('no copy gets in sync');
      await world.clock.run(1_000);
    }
  }

  private raiseLevel(): void {
    const { world } = this;
    world.laggard = world.peers[world.random.int(world.peers.length + 1)];
    this.later(() => (world.laggard = undefined));
    world.clock.timer(world.random.int(15_000), () => {
      world.raiseLevel().catch((error: unknown) => world.fail(`the migration failed: ${String(error)}`));
    });
  }

  /** The next fault meets a link or a disk that has been slow for up to three minutes. */
  private async slowDown(machine: VolumeMachine): Promise<void> {
    const { world } = this;
    const { random } = world;
    const forMs = random.int(180_000);
    const isLink = random.int(3) > 0;
    world.note(isLink ? 'slow link' : 'slow disk', machine.label);
    if (isLink) machine.uplinkMs = random.int(100_000);
    else machine.isBacklogged = true;
    this.later(() => Object.assign(machine, { uplinkMs: 0, isBacklogged: false }), forMs);
    await world.clock.run(random.int(forMs + 1));
  }

  private async observe(machine: VolumeMachine, kind: string): Promise<void> {
    const { world } = this;
    const isHealthy = (one: VolumeMachine) => one.isAwake && !one.isCutOff && !one.hasPoolFault && !one.isCrowded;
    const wasHealthy = world.machines.every((one) => one === machine || isHealthy(one));
    const formerHolder = lastHolderOf(world.lease);
    const ranMs = world.clock.monotonicMs() - (machine.runsSinceMs ?? Infinity);
    // A pool that hangs is left after a minute, whatever else is wrong with it.
    const couldMove =
      wasHealthy &&
      !machine.isHung &&
      machine.isAwake &&
      !machine.isCutOff &&
      ranMs > 5_000 &&
      world.currentCopies.length > 0;
    await world.clock.run([world.random.int(3_000), world.random.int(25_000), CALM_MS][world.random.int(3)] ?? 0);
    const isCalm = world.clock.monotonicMs() - this.changedMs >= CALM_MS - 1;
    if (!isCalm || !world.isQuorate || !world.isScaledUp || world.machines.length > world.peers.length) return;
    const { writer, failover } = world;
    if (world.machines.some((one) => one.isPaused && isHealthy(one))) world.fail('a writer stays frozen');
    // What follows are promises of speed, for a pod that nobody stops.
    if (world.isCheap || world.hasPoints) return;
    if (kind === 'full disk' && couldMove && !world.isManual && machine.wantsPod)
      world.fail('the pod stays on a read-only pool');
    if (!writer || !failover || !isHealthy(writer) || world.machines.some((one) => one.hasPoolFault || one.isCrowded))
      return;
    // Damaged data cannot be sent in full.
    if (this.isRotten(writer)) return;
    // Nobody can know yet that a copy was lost on a machine that is still off.
    const isListed = nodesOfVolume(world.volume).includes(machine.name) && machine.name !== formerHolder;
    if (['wipe', 'rollback'].includes(kind) && isListed && !machine.isAwake) return;
    const others = world.machines.filter((one) => one !== writer);
    const runsMs = world.clock.monotonicMs() - (writer.runsSinceMs ?? 0);
    if (wasHealthy && runsMs > 15_000 && others.some(isHealthy) && !others.some(({ image }) => image.has(failover)))
      world.fail('an idle node has no copy long after a failover');
  }

  /** All faults end. The pod must run and be copied again; an administrator helps only with what the documentation says. */
  private async recover(): Promise<void> {
    const { world } = this;
    world.onTorn = undefined;
    this.isOver = true;
    for (const end of this.endings) end();
    const isWell = () => {
      const content = world.writer?.image.volume;
      const recent = content?.before?.before?.before ?? content;
      const sound = world.machines.filter((one) => recent && one.image.has(recent) && !this.isRotten(one));
      return sound.length > 1 && sound.some((one) => one === world.writer);
    };
    const hadLoss = ['rollback', 'wipe', 'clone'].some((kind) => world.tally.has(kind));
    for (let round = 1; round <= 8; round++) {
      if (world.tally.has('rot')) for (const { agent } of world.machines) agent?.integrity.scrub(world.volumeNames);
      for (let second = 0; second < 30; second++) {
        await world.clock.run(1_000);
        if (isWell()) return;
      }
      if (world.writer || !hadLoss) continue;
      world.note('administrator');
      if (world.lossy && round > 1 && round < 5 && world.failOver()) continue;
      if (round > 1) this.giveUp();
      world.deletePod();
    }
    const lost = world.volumeNames.filter((name) => this.isLost(name));
    if (lost.some((name) => this.destroyed.has(name))) world.note('all disks lost');
    else if (this.isBeyondRepair()) world.note('no sound copy');
    else world.fail(`the volume did not recover; last Event: ${world.lastEvent}`);
  }

  /** No machine that is listed for the copies has the volume or a snapshot of it. */
  private isLost(name: string): boolean {
    const listed = this.world.volume.metadata.annotations?.['volumes.skein.dev/copies'];
    return this.world.machines
      .filter((machine) => name !== SIM_VOLUME || listed?.includes(machine.name))
      .map((machine) => machine.imageOf(name))
      .every(({ volume, snapshots }) => !volume && snapshots.size === 0);
  }

  /** Every fault that replaces, adds or removes a disk goes through here. */
  private changeDisks(change: () => unknown): void {
    const { volumeNames } = this.world;
    const lostBefore = volumeNames.filter((name) => this.isLost(name));
    change();
    for (const name of volumeNames) {
      if (!this.isLost(name)) this.destroyed.delete(name);
      else if (!lostBefore.includes(name)) this.destroyed.add(name);
    }
  }

  private isRotten(machine: VolumeMachine): boolean {
    return this.world.volumeNames.some((name) => machine.imageOf(name).isRotten);
  }

  /** The pod runs on damaged data, and no sound disk has a snapshot from which a difference could be sent. */
  private isBeyondRepair(): boolean {
    const { machines, volumeNames, writer } = this.world;
    return volumeNames.some((name) => {
      const own = writer?.imageOf(name);
      const helps = ({ isRotten, snapshots }: DiskImage) =>
        !isRotten && [...snapshots.keys()].some((one) => own?.snapshots.has(one));
      return own?.isRotten && !machines.some((one) => helps(one.imageOf(name)));
    });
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
    const { api, volumeNames, isQuorate } = this.world;
    for (const name of isQuorate ? volumeNames : []) {
      const lease = this.world.leaseOf(name);
      const metadata = { annotations: { [GIVE_UP]: lastHolderOf(lease) } };
      if (lease) void api.patch(LEASES, LEASE_NAMESPACE, leaseNameOf(name), 'merge', { metadata });
    }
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

export const runVolumeHistory = (seed: number, isTraced = false, levels = levelsOf(seed)): Promise<World> =>
  run(new World(seed, isTraced), levels);

/** Volumes of the default class. In some groups, one member accepts a loss. */
export function runLosslessHistory(seed: number, isTraced = false): Promise<World> {
  const lossy = [['wal'], ['base'], []][seed % 3];
  return run(Object.assign(new World(seed, isTraced), { lossy, worker: ['a', 'b'][seed % 10] }), levelsOf(seed));
}

/** No volume accepts a loss, and all have a journal. In a fifth of them, groups merge and split. */
export function runJournalHistory(seed: number, isTraced = false): Promise<World> {
  const world = Object.assign(new World(seed, isTraced), {
    lossy: [],
    hasJournal: true,
    worker: ['a', 'b'][seed % 11],
  });
  if (seed % 5 === 0) world.parts = [[SIM_VOLUME, 'wal'], ['base']];
  return run(world, 'level 2');
}

export const runSlowHistory = (seed: number, isTraced = false): Promise<World> =>
  run(Object.assign(new World(seed, isTraced), { isCheap: true }), levelsOf(seed));

export const runPointHistory = (seed: number, isTraced = false): Promise<World> =>
  run(Object.assign(new World(seed, isTraced), { hasPoints: true }), levelsOf(seed));

/** The first holder is `a`, and the first copy is on `b`. */
export const runWorkerHistory = (seed: number, worker: string, isTraced = false): Promise<World> =>
  run(Object.assign(new World(seed, isTraced), { worker }), levelsOf(seed));

/** Two sets of volumes, whose groups merge and split. The names decide which Leases are the records. */
export function runRegroupingHistory(seed: number, isTraced = false, levels = levelsOf(seed)): Promise<World> {
  const world = new World(seed, isTraced);
  const others = [['base'], ['log'], ['base', 'cache'], ['base', 'log'], ['index', 'log']];
  world.parts = [[SIM_VOLUME, 'wal'], others[world.random.int(others.length)] ?? []];
  world.uses = world.random.int(2) === 0 ? world.parts : undefined;
  return run(world, levels);
}

async function run(world: World, levels: Levels): Promise<World> {
  await new History(world, levels).run();
  for (const machine of world.machines) machine.switchOff(true);
  const trashed = world.machines.reduce((sum, { image }) => sum + image.trash.length, 0);
  if (trashed > 0) world.note('trash');
  return world;
}
