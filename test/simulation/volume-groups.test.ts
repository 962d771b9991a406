/** How volumes enter and leave a group. */
import assert from 'node:assert/strict';
import { LEASES, NODES, PERSISTENTVOLUMES } from '../../src/api/resource.js';
import { COPIES, nodesOfVolume } from '../../src/api/storage/claims.js';
import { isPreviousLayout } from '../../src/api/previous-release.js';
import { GIVE_UP, RECORD } from '../../src/api/storage/lease-notes.js';
import { failoverText, pendingFailovers } from '../../src/api/storage/pending-failovers.js';
import { membersOf } from '../../src/api/storage/volume-groups.js';
import type { Lease } from '../../src/api/types/coordination-v1.js';
import { objects as migration } from '../../src/migrations/0008-volume-groups.js';
import { groupAt, leaseIn } from '../../src/volumes/replicated/groups.js';
import {
  instanceOf,
  isQuiet,
  LEASE_NAMESPACE,
  leaseNameOf,
  leastOf,
  lineageOf,
  stateOf,
  termOf,
} from '../../src/volumes/replicated/lease-plan.js';
import { DiskImage, includes, written, type Content } from '../simulator/sim-snapshot-disk.js';
import type { VolumeMachine } from '../simulator/sim-volume-machine.js';
import { World } from './volume-world.js';

for (const level of [1, 2])
  describe(`the record of a group of volumes at level ${level}`, function () {
    this.timeout(60_000);
    let world: World;
    let a: VolumeMachine, b: VolumeMachine;

    const members = () => groupAt('wal', world.ownLeaseOf).volumes.join();
    const until = (what: string, isSo: () => boolean) => world.clock.run(isSo, { limitMs: 100_000, what });
    const annotate = (volume: string, annotations: object, spec = {}) =>
      world.api.patch(LEASES, LEASE_NAMESPACE, leaseNameOf(volume), 'merge', { metadata: { annotations }, spec });
    const disturbances = () => ['start', 'frozen', 'killed'].map((what) => world.tally.get(what) ?? 0);

    async function found(peers = 3, failover?: string): Promise<void> {
      world = Object.assign(new World(1), { level });
      world.found(peers, 1, ['wal', 'data'], failover);
      [a, b] = world.machines as [VolumeMachine, VolumeMachine];
      await world.clock.run(20_000);
      assert.deepEqual([world.writer?.name, members()], ['a', 'data,wal']);
    }

    function bootWith(machine: VolumeMachine, image: DiskImage): void {
      machine.switchOff(true);
      machine.image = image;
      machine.boot();
      machine.startAgent();
    }

    /** At level 1 a Lease has one owner, and goes with it. */
    async function deleteVolume(volume: string): Promise<void> {
      const { api } = world;
      if (level === 1) {
        await api.delete(LEASES, LEASE_NAMESPACE, leaseNameOf(volume));
        return;
      }
      await api.patch(PERSISTENTVOLUMES, '', volume, 'merge', { metadata: { finalizers: null } });
      await api.delete(PERSISTENTVOLUMES, '', volume);
      world.collectLeases();
      world.clock.interval(1_000, () => world.collectLeases());
    }

    afterEach(() => assert.deepEqual(world.problems, []));

    it('is the only Lease that is written while the pod writes, and names each set by one number', async () => {
      await found();
      const before = world.ownLeaseOf('wal')?.metadata.resourceVersion;
      await world.clock.run(30_000);
      assert.equal(world.ownLeaseOf('wal')?.metadata.resourceVersion, before);
      assert.equal([...b.imageOf('wal').snapshots.keys()].at(-1), [...b.image.snapshots.keys()].at(-1));
    });

    for (const peers of [2, 3]) {
      it(`is split and formed again under running writers, with ${peers} peers`, async () => {
        await found(peers);
        world.uses = [['data'], ['wal']];
        await until('it is split', () => members() === 'wal');
        await world.clock.run(15_000);
        world.uses = undefined;
        await until('it is formed', () => members() === 'data,wal');
        await world.clock.run(15_000);
        assert.deepEqual([disturbances(), b.image.trash, b.imageOf('wal').trash], [[1, 0, 0], [], []]);
      });
    }

    for (const others of [['base'], ['log'], ['base', 'log'], ['index', 'log']]) {
      it(`stays the one record of its volumes after every write, while ${others.join(' and ')} join and leave`, async () => {
        const parts = [['data', 'wal'], others];
        const records = (names: readonly string[]) => new Set(names.map((one) => groupAt(one, world.ownLeaseOf).name));
        world = Object.assign(new World(1), { level, parts, uses: parts });
        world.found(3, 2, parts.flat());
        await world.clock.run(20_000);
        const counts = new Set<number>();
        world.onTorn = () => parts.forEach((part) => counts.add(records(part).size));
        world.uses = undefined;
        await until('they are merged', () => records(parts.flat()).size === 1);
        await world.clock.run(10_000);
        world.uses = parts;
        await until('they are split', () => records(parts.flat()).size === 2);
        await world.clock.run(10_000);
        const trash = world.machines.flatMap((one) => parts.flat().flatMap((name) => one.imageOf(name).trash));
        assert.deepEqual([[...counts], disturbances(), trash], [[1], [1, 0, 0], []]);
      });
    }

    async function assertCopiesFollow(): Promise<void> {
      const last = world.volumeNames.map((name) => [name, a.imageOf(name).volume as Content] as const);
      await until('the copies follow', () => last.every(([name, content]) => b.imageOf(name).has(content)));
      assert.equal(world.writer?.name, 'a');
    }

    it('goes on with its copies after a merge that was cut off at its first write', async () => {
      await found();
      world.uses = [['data'], ['wal']];
      await until('it is split', () => members() === 'wal');
      await world.clock.run(15_000);
      const term = termOf(world.ownLeaseOf('data'));
      world.uses = undefined;
      await until('the merge begins', () => termOf(world.ownLeaseOf('data')) > term);
      a.isCutOff = true;
      world.uses = [['data'], ['wal']];
      await world.clock.run(3_500);
      a.isCutOff = false;
      await world.clock.run(15_000);
      await assertCopiesFollow();
    });

    it('goes on with its copies after a user has raised its term', async () => {
      await found();
      await annotate('data', {}, { leaseTransitions: termOf(world.ownLeaseOf('data')) + 1 });
      await world.clock.run(15_000);
      await assertCopiesFollow();
    });

    it('admits a volume only once that is made from its copy, so that the others keep their writes', async () => {
      await found();
      world.uses = [['data'], ['wal']];
      await until('it is split', () => members() === 'wal');
      await world.clock.run(12_000);
      a.killAgent();
      const last = a.image.volume as Content;
      a.runsSinceMs = a.imageOf('wal').volume = undefined;
      world.parts = world.uses;
      world.uses = undefined;
      // No pod asks for the volume, which would make it.
      a.tick = () => undefined;
      a.image.volume = written(last, 'not copied yet');
      a.startAgent();
      await until('it is merged', () => members() === 'data,wal' && a.imageOf('wal').volume !== undefined);
      assert.deepEqual([a.image.volume?.label, a.image.trash], ['not copied yet', []]);
    });

    it('gives each volume to its copy when the holder is removed and no machine has them all', async () => {
      await found();
      const c = world.machines[2] as VolumeMachine;
      world.isScaledUp = false;
      for (const one of world.machines) one.switchOff(true);
      [b.image.others, c.image.others] = [c.image.others, b.image.others];
      await world.api.patch(PERSISTENTVOLUMES, '', 'wal', 'merge', { metadata: { annotations: { [COPIES]: 'a,c' } } });
      for (const one of [b, c]) bootWith(one, one.image);
      await world.clock.run(10_000);
      await world.api.delete(NODES, '', 'a');
      b.acquire('data');
      await until('the claim says what to do', () => members() === 'wal' && world.tally.has('VolumeDataMissing'));
      c.acquire('wal');
      await until('the command can name that', () => world.failOver());
      await until('both are made', () => b.image.volume !== undefined && c.imageOf('wal').volume !== undefined);
    });

    it('goes on by itself when a holder returns whose Node was deleted before a member had a copy', async () => {
      world = Object.assign(new World(1), { level, lossy: [] });
      world.found(3, 1, ['wal', 'data']);
      [a, b] = world.machines as [VolumeMachine, VolumeMachine];
      await world.clock.run(20_000);
      a.switchOff(true);
      const last = a.imageOf('wal').volume as Content;
      bootWith(b, Object.assign(b.image, { others: new Map() }));
      await world.api.patch(PERSISTENTVOLUMES, '', 'wal', 'merge', { metadata: { annotations: { [COPIES]: 'a' } } });
      await world.clock.run(10_000);
      await world.api.delete(NODES, '', 'a');
      b.acquire('data');
      await world.clock.run(30_000);
      bootWith(a, a.image);
      await until('the pod runs', () => world.writer === a);
      assert.ok(includes(a.imageOf('wal').volume, last));
    });

    for (const change of ['merge', 'split']) {
      it(`freezes no writer of two peers if answers are lost during a ${change}, and then the other peer`, async () => {
        for (let lost = 1; lost <= 4; lost++) {
          for (let more = 0; more <= 3; more++) {
            await found(2);
            const apart = [['data'], ['wal']];
            if (change === 'merge') {
              world.uses = apart;
              await until('it is split', () => members() === 'wal');
              await world.clock.run(15_000);
            }
            world.uses = change === 'merge' ? undefined : apart;
            let writes = 0;
            world.onTorn = () => {
              writes++;
              if (writes === lost) world.clock.timer(1_500, () => (a.isCutOff = writes > lost + more));
              if (writes === lost || writes > lost + more) a.isCutOff = true;
            };
            await world.clock.run(40_000);
            assert.deepEqual([world.problems, disturbances()], [[], [1, 0, 0]], `write ${lost}, and ${more} more`);
          }
        }
      });
    }

    it("fails over although a user has raised the term of a member's Lease", async () => {
      await found();
      await annotate('wal', {}, { leaseTransitions: 2 ** 31 - 1 });
      await world.clock.run(20_000);
      a.switchOff(false);
      await until('the pod runs on b', () => world.writer === b);
      assert.equal(termOf(world.ownLeaseOf('wal')), level === 1 ? termOf(world.lease) : 2 ** 31 - 1);
    });

    it('passes to the next member when its volume is deleted while its holder is lost', async () => {
      world = Object.assign(new World(1), { level });
      world.found(3, 1, ['base', 'data', 'wal']);
      [a, b] = world.machines as [VolumeMachine, VolumeMachine];
      await world.clock.run(20_000);
      world.isScaledUp = false;
      a.switchOff(false);
      await deleteVolume('base');
      assert.equal(members(), level === 1 ? 'data,wal' : 'base,data,wal');
      await world.clock.run(10_000);
      await world.api.delete(NODES, '', 'a');
      b.acquire('wal');
      await until('b has both', () => [...(b.agent?.leases.holding().keys() ?? [])].join() === 'data,wal');
      assert.deepEqual([members(), world.ownLeaseOf('base')], ['data,wal', undefined]);
    });

    for (const [kept, left] of [
      ['data', 'wal'],
      ['wal', 'data'],
    ] as const) {
      it(`lets ${left} go with all its writes while a pod keeps ${kept}`, async () => {
        await found();
        world.isIdle = true;
        world.uses = [[kept]];
        await until('it is released', () => stateOf(world.leaseOf(left)) === 'released');
        assert.ok(b.imageOf(left).has(a.imageOf(left).volume as Content));
        assert.deepEqual([stateOf(world.leaseOf(kept)), disturbances()], ['held', [1, 0, 0]]);
      });

      it(`keeps ${kept} writable when ${left} is deleted`, async () => {
        await found();
        await deleteVolume(left);
        await world.clock.run(6_000);
        assert.deepEqual([[...(a.agent?.leases.holding().keys() ?? [])], disturbances()], [[kept], [1, 0, 0]]);
      });

      it(`leaves ${kept} free to move when ${left} is deleted after their release`, async () => {
        await found();
        world.isScaledUp = false;
        await world.clock.run(10_000);
        a.switchOff(true);
        await deleteVolume(left);
        b.acquire(kept);
        await until('b has it', () => includes(b.imageOf(kept).volume, a.imageOf(kept).volume as Content));
      });

      /** The container ends, and its kubelet cannot start it again. */
      function loseOnly(volume: string): void {
        a.killAgent();
        a.runsSinceMs = undefined;
        Object.assign(a.imageOf(volume), { volume: undefined, snapshots: new Map(), lineage: [] });
        a.imageOf(kept).volume = written(a.imageOf(kept).volume, 'not copied yet');
        a.startAgent();
      }

      for (const how of ['give-up', 'the command']) {
        it(`fails over as a whole by ${how} if its holder has lost only ${left}, without a reboot`, async () => {
          await found();
          loseOnly(left);
          await world.clock.run(60_000);
          assert.deepEqual([members(), world.writer], ['data,wal', undefined]);
          assert.ok(world.tally.has('VolumeDataMissing'));
          if (how === 'give-up') await annotate(left, { [GIVE_UP]: 'a' });
          else assert.ok(world.failOver());
          await until('the pod runs', () => world.writer !== undefined);
        });
      }

      it(`gives no copy of ${left} to the pod that returns after ${kept} went on without it`, async () => {
        await found();
        const c = world.machines[2] as VolumeMachine;
        b.switchOff(true);
        for (const name of [kept, left])
          await world.api.patch(PERSISTENTVOLUMES, '', name, 'merge', { metadata: { annotations: { [COPIES]: 'a' } } });
        c.isCrowded = true;
        loseOnly(left);
        await until('it is split', () => members() === 'wal');
        await world.api.patch(PERSISTENTVOLUMES, '', left, 'merge', { metadata: { annotations: { [COPIES]: 'a,b' } } });
        bootWith(b, b.image);
        await annotate(left, { [GIVE_UP]: 'a' });
        b.acquire(left);
        await world.clock.run(60_000);
        assert.deepEqual([world.leaseOf(left)?.spec?.holderIdentity, world.writer], ['a', undefined]);
        const all = { volumes: world.api.all(PERSISTENTVOLUMES), leases: world.api.all(LEASES) };
        const [pending] = pendingFailovers({ ...all, nodes: world.api.all(NODES) });
        assert.match(pending ? failoverText(pending).join() : '', /another instant.*would be corrupt/);
        a.switchOff(true);
        await world.api.delete(NODES, '', 'a');
        await world.clock.run(60_000);
        assert.equal(world.leaseOf(left)?.spec?.holderIdentity, 'a');
      });

      it(`is given up as a whole by an annotation on ${left}, although only that lists the copy`, async () => {
        await found();
        bootWith(a, new DiskImage());
        await world.api.patch(PERSISTENTVOLUMES, '', kept, 'merge', { metadata: { annotations: { [COPIES]: 'a' } } });
        await annotate(left, { [GIVE_UP]: 'a' });
        await until('both list the copy', () =>
          world.api.all(PERSISTENTVOLUMES).every((one) => nodesOfVolume(one).includes('b')),
        );
        world.deletePod();
        await until('the pod runs on b', () => world.writer === b);
      });
    }

    for (const failover of ['automatic', 'manual']) {
      it(`returns from the copy to a disk that was rolled back, if its pod must run there (${failover})`, async () => {
        await found(3, failover);
        const old = a.image.copy();
        await world.clock.run(20_000);
        world.isIdle = true;
        await world.clock.run(20_000);
        const last = a.image.volume as Content;
        world.shunned = 'b';
        bootWith(a, old);
        // Nothing proves that the disk had no later write.
        const waits = failover === 'manual';
        if (waits) await until('the claim says so', () => world.tally.has('VolumeDataOutdated'));
        if (waits) assert.ok(!world.writer && world.failOver());
        await until('the pod runs', () => world.writer === a);
        assert.ok(includes(a.image.volume, last));
        assert.deepEqual([world.tally.get('VolumeRolledBack'), world.tally.has('VolumeDataOutdated')], [2, waits]);
      });
    }
  });

describe('a stored group of volumes', function () {
  this.timeout(60_000);
  let world: World;
  let a: VolumeMachine, b: VolumeMachine;
  const until = (what: string, isSo: () => boolean) => world.clock.run(isSo, { limitMs: 100_000, what });

  async function found(level: number, peers = 3): Promise<void> {
    world = Object.assign(new World(1), { level });
    world.found(peers, 1, ['wal', 'data']);
    [a, b] = world.machines as [VolumeMachine, VolumeMachine];
    await world.clock.run(20_000);
  }

  afterEach(() => assert.deepEqual(world.problems, []));

  it('fails over and is released without a write to any other Lease', async () => {
    await found(2);
    const pointer = world.ownLeaseOf('wal');
    assert.deepEqual([pointer?.metadata.annotations, pointer?.spec], [{ [RECORD]: 'data' }, {}]);
    a.switchOff(false);
    await until('the pod runs on b', () => world.writer === b);
    world.isScaledUp = false;
    await until('it is released', () => stateOf(world.lease) === 'released');
    assert.deepEqual([world.ownLeaseOf('wal'), membersOf(world.lease)], [pointer, ['wal']]);
  });

  it('gives no member to a copy after its record was deleted by hand', async () => {
    await found(2);
    await world.api.delete(LEASES, LEASE_NAMESPACE, leaseNameOf('data'));
    b.acquire('wal');
    await world.clock.run(60_000);
    assert.deepEqual([stateOf(world.leaseOf('wal')), b.imageOf('wal').volume], ['detached', undefined]);
    await world.api.delete(LEASES, LEASE_NAMESPACE, leaseNameOf('wal'));
    await until('the pod runs where it did', () => world.writer === a && membersOf(world.lease).length === 1);
  });

  for (const peers of [2, 3])
    for (const laggard of [undefined, 'a'])
      it(`is made under a running pod, with ${peers} peers${laggard ? ' and a holder that knows only level 1' : ''}`, async () => {
        await found(1, peers);
        assert.ok(world.api.all(LEASES).every(isPreviousLayout));
        world.laggard = laggard;
        void world.raiseLevel();
        await world.clock.run(60_000);
        const disturbances = ['start', 'frozen', 'killed'].map((what) => world.tally.get(what) ?? 0);
        assert.deepEqual([world.api.all(LEASES).some(isPreviousLayout), disturbances], [false, [1, 0, 0]]);
        assert.deepEqual([membersOf(world.lease), b.image.trash, b.imageOf('wal').trash], [['wal'], [], []]);
      });

  it('reads the same after each write of its migration, whichever write of a merge or a split came before', async () => {
    const parts = [
      ['data', 'wal'],
      ['base', 'log'],
    ];
    world = Object.assign(new World(1), { level: 1, parts, uses: parts });
    world.found(3, 2, parts.flat());
    await world.clock.run(20_000);
    const states: Lease[][] = [];
    world.onTorn = () => states.push(world.api.all(LEASES));
    for (const uses of [undefined, parts]) {
      world.uses = uses;
      await world.clock.run(15_000);
    }
    world.onTorn = undefined;
    assert.ok(states.length > 6);
    for (const state of states) {
      const leases = new Map(state.map((one) => [one.metadata.name, one]));
      const meaning = () =>
        parts.flat().map((volume) => {
          const group = groupAt(volume, (one) => leases.get(leaseNameOf(one)));
          const lease = leaseIn(group, volume) as Lease;
          return [
            group.volumes,
            lease.spec,
            stateOf(lease),
            lineageOf(lease),
            leastOf(lease),
            isQuiet(lease),
            instanceOf(lease),
          ];
        });
      const before = meaning();
      const next = () => migration.plan(() => [...leases.values()] as never)[0]?.object as Lease | undefined;
      for (let written = next(); written; written = next()) {
        leases.set(written.metadata.name, written);
        assert.deepEqual(meaning(), before);
      }
      assert.ok(![...leases.values()].some(isPreviousLayout));
    }
  });
});
