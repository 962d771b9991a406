/** A user who takes points and rewinds beside the faults of a history, and the invariants of points. */
import { lastHolderOf } from '../../src/api/storage/current-copies.js';
import { newestOf, numberText } from '../../src/volumes/replicated/snapshot-number.js';
import { includes, type Content } from '../simulator/sim-snapshot-disk.js';
import { SIM_VOLUME, type VolumeMachine } from '../simulator/sim-volume-machine.js';
import type { World } from './volume-world.js';

const MAX_POINTS = 12;

export class PointUser {
  private serial = 0;
  private readonly takers = new Map<number, VolumeMachine>();
  private readonly stale = new Map<VolumeMachine, Content>();

  constructor(private readonly world: World) {}

  /** Returns the function that ends the user's commands. */
  start(): () => void {
    const { clock, random } = this.world;
    clock.interval(250, () => this.check());
    return clock.interval(3_000, () => {
      // A peer may have an outdated view of who the writer is, so every machine is asked.
      const act = random.int(12) === 0 ? this.rewind.bind(this) : this.take.bind(this);
      for (const machine of this.world.machines) if (machine.isAwake) act(machine).catch(() => undefined);
    });
  }

  private async take(machine: VolumeMachine): Promise<void> {
    const { rewinder, points, copies } = machine.agent!.pointParts!;
    const { volumeNames, random } = this.world;
    const atMs = ++this.serial;
    this.takers.set(atMs, machine);
    for (const volume of volumeNames)
      for (const old of (await points.of(volume)).slice(0, -MAX_POINTS)) await points.disk.erase(old);
    await rewinder.take(volumeNames, { atMs, cause: 'update', version: '' });
    if (random.int(2) === 0) for (const volume of volumeNames) await copies.spread(volume);
    else await rewinder.secure(volumeNames, atMs);
  }

  private async rewind(machine: VolumeMachine): Promise<void> {
    const { world } = this;
    const { rewinder } = machine.agent!.pointParts!;
    // A peer turns to a current copy when the writer is not ready.
    const orCopy = !world.isReady(lastHolderOf(world.lease) ?? '') && world.currentCopies[0] === machine.name;
    const offers = await rewinder.offers(SIM_VOLUME, orCopy);
    const toMs = offers[world.random.int(offers.length + 1)]?.atMs;
    if (toMs === undefined) return;
    const atMs = ++this.serial;
    this.takers.set(atMs, machine);
    // Sometimes the pod is started again too early, or not stopped at all.
    world.isRewinding = world.random.int(5) > 0;
    world.clock.timer(world.random.int(12_000), () => (world.isRewinding = false));
    await rewinder.rewind(
      world.volumeNames.map((volume) => ({ volume, toMs, orCopy })),
      { atMs, version: '' },
    );
    world.onRewound(machine);
    world.note('rewound', machine.label);
    if (orCopy) world.note('rewound on a copy');
    if (this.takers.get(toMs) !== machine) world.note('rewound to a point of another writer');
  }

  private check(): void {
    const { world } = this;
    for (const machine of world.machines) {
      for (const name of world.volumeNames) {
        const { volume, snapshots, points } = machine.imageOf(name);
        const newest = newestOf([...snapshots.values()].map(({ number }) => number));
        const data = volume ?? (newest && snapshots.get(numberText(newest))?.content);
        for (const { point, content } of points.values()) {
          if (!includes(data, content))
            world.fail(`${machine.label} has a point with ${content.label}, which its data never had`);
          if (this.takers.get(point.atMs) !== machine && !world.tally.has('point copied')) world.note('point copied');
        }
      }
      const own = [...machine.image.points.values()].map(({ content }) => content);
      const known = this.stale.get(machine);
      if (known && !own.includes(known) && this.stale.delete(machine)) world.note('stale point gone', machine.label);
      const current = world.writer?.image.volume;
      const stale = current && own.find((content) => !includes(current, content));
      if (stale) this.stale.set(machine, stale);
    }
  }
}
