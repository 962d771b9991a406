/** Disks that are lost after a move has taken the record of a pod's two volumes, and before its next write. */
import assert from 'node:assert/strict';
import { LEASES, NODES, PERSISTENTVOLUMES } from '../../src/api/resource.js';
import { nodesOfVolume } from '../../src/api/storage/claims.js';
import { REPLACE_MS } from '../../src/volumes/replicated/copy-plan.js';
import { lastHolderOf, LEASE_NAMESPACE, leaseNameOf } from '../../src/volumes/replicated/lease-plan.js';
import { GIVE_UP } from '../../src/api/storage/lease-notes.js';
import { DiskImage, type Content } from '../simulator/sim-snapshot-disk.js';
import type { VolumeMachine } from '../simulator/sim-volume-machine.js';
import { World } from './volume-world.js';

for (const [level, moved, left] of [
  [1, 'data', 'wal'],
  [1, 'wal', 'data'],
  [2, 'data', 'wal'],
  [2, 'wal', 'data'],
] as const) {
  describe(`a move from a to b that asks for ${moved} and ends with its first write, at level ${level}`, function () {
    this.timeout(60_000);
    let world: World;
    let a: VolumeMachine, b: VolumeMachine, c: VolumeMachine;
    let old: Map<VolumeMachine, DiskImage>;

    const until = (what: string, isSo: () => boolean) => world.clock.run(isSo, { limitMs: 200_000, what });
    const holders = () => [moved, left].map((name) => lastHolderOf(world.leaseOf(name)));
    const homes = () => world.api.all(PERSISTENTVOLUMES).map((one) => nodesOfVolume(one).join());

    /** Leaves b switched off, and no pod. */
    async function interrupt(copies = 1): Promise<void> {
      world = Object.assign(new World(1), { level });
      world.found(3, copies, [moved, left]);
      [a, b, c] = world.machines as [VolumeMachine, VolumeMachine, VolumeMachine];
      await world.clock.run(20_000);
      old = new Map(world.machines.map((one) => [one, one.image.copy()]));
      await world.clock.run(6_000);
      world.isScaledUp = false;
      await world.clock.run(10_000);
      b.acquire(moved);
      await until('b has taken one', () => holders()[0] === 'b');
      b.switchOff(true);
      assert.deepEqual([holders(), lastHolderOf(world.ownLeaseOf('wal'))], [['b', 'b'], level === 1 ? 'a' : undefined]);
    }

    function bootWith(machine: VolumeMachine, image = old.get(machine)?.copy()): void {
      machine.switchOff(true);
      machine.image = image ?? machine.image;
      machine.boot();
      machine.startAgent();
    }

    async function giveUp(...volumes: string[]): Promise<void> {
      await world.clock.run(30_000);
      for (const name of volumes) {
        const metadata = { annotations: { [GIVE_UP]: lastHolderOf(world.leaseOf(name)) } };
        await world.api.patch(LEASES, LEASE_NAMESPACE, leaseNameOf(name), 'merge', { metadata });
      }
      world.isForced = true;
      await world.clock.run(30_000);
    }

    function wantPodOn({ name }: VolumeMachine): void {
      world.drained = name === 'a' ? 'b' : 'a';
      world.isScaledUp = true;
    }

    /** The world checks that the volumes are of one instant. */
    async function runs(): Promise<void> {
      await until('the pod runs', () => world.writer !== undefined);
      assert.deepEqual(world.problems, []);
    }

    it('keeps the copies of both on the same machines', async () => {
      await interrupt();
      await world.clock.run(4 * REPLACE_MS);
      assert.deepEqual(homes(), ['a,b', 'a,b']);
      bootWith(a, new DiskImage());
      bootWith(b);
      await giveUp(moved, left);
      wantPodOn(b);
      await runs();
    });

    it('sends no volume to an old disk that cannot get the other', async () => {
      await interrupt();
      a.imageOf(moved).isRotten = true;
      bootWith(b);
      await world.clock.run(2 * REPLACE_MS);
      bootWith(a, new DiskImage());
      await giveUp(moved, left);
      wantPodOn(b);
      await runs();
    });

    it('goes on from one instant when both disks are old and both volumes are given up', async () => {
      await interrupt();
      bootWith(a);
      bootWith(b);
      await giveUp(moved, left);
      wantPodOn(a);
      await runs();
    });

    it('goes on from one instant of an old disk when b is deleted, and keeps the later writes in the trash', async () => {
      await interrupt();
      bootWith(a);
      const later = [moved, left].map((name) => a.imageOf(name).volume as Content);
      await world.clock.run(10_000);
      await world.api.delete(NODES, '', 'b');
      world.isForced = true;
      wantPodOn(a);
      await giveUp(left);
      await runs();
      assert.deepEqual([a.imageOf(moved).trash, a.imageOf(left).trash], [[later[0]], [later[1]]]);
    });

    it('takes the second volume that was given up although no pod asks for it', async () => {
      await interrupt();
      bootWith(a);
      bootWith(b);
      await giveUp(moved, left);
      a.acquire('data');
      await world.clock.run(30_000);
      const instants = [moved, left].map((name) => a.imageOf(name).volume?.label);
      assert.ok(instants.every((one) => one !== undefined));
      assert.deepEqual([holders(), world.problems], [['a', 'a'], []]);
    });

    it('leaves one volume usable when every copy of the other is wiped', async () => {
      await interrupt();
      const last = a.imageOf(left).volume;
      for (const one of [a, b]) {
        one.imageOf(moved).volume = undefined;
        one.imageOf(moved).snapshots.clear();
        bootWith(one, one.image);
      }
      await giveUp(moved, left);
      b.acquire(left);
      await until('b has the volume', () => b.imageOf(left).volume !== undefined);
      assert.ok(last && b.imageOf(left).has(last));
    });

    it('goes back with both volumes when one is given up, and keeps the later writes in the trash', async () => {
      await interrupt();
      const later = [moved, left].map((name) => [a.imageOf(name).volume]);
      a.switchOff(true);
      bootWith(b);
      await giveUp(moved);
      wantPodOn(b);
      await world.clock.run(30_000);
      bootWith(a, a.image);
      await runs();
      await world.clock.run(30_000);
      assert.deepEqual([a.imageOf(moved).trash, a.imageOf(left).trash], later);
    });

    it('fetches both volumes for an old disk', async () => {
      await interrupt(2);
      bootWith(a);
      await world.clock.run(30_000);
      await world.api.delete(NODES, '', 'b');
      world.isForced = true;
      world.shunned = c.name;
      wantPodOn(a);
      await runs();
    });

    it('loses nothing that was handed over when only b is wiped', async () => {
      await interrupt();
      const last = a.image.volume as Content;
      bootWith(b, new DiskImage());
      await giveUp(moved);
      wantPodOn(a);
      await runs();
      assert.ok(world.writer?.image.has(last));
    });
  });
}
