/** Faults of disks that last. The random histories end every fault, so they cannot show that nobody waits for that. */
import assert from 'node:assert/strict';
import { LEASES, PERSISTENTVOLUMES, PODS } from '../../src/api/resource.js';
import { nodesOfVolume } from '../../src/api/storage/claims.js';
import { copyStateOf } from '../../src/api/storage/current-copies.js';
import { GIVE_UP, LEFT_BEHIND } from '../../src/api/storage/lease-notes.js';
import { RECHECK_MS } from '../../src/volumes/replicated/copy-sender.js';
import { LEASE_NAMESPACE, leaseNameOf, leastOf, stateOf } from '../../src/volumes/replicated/lease-plan.js';
import { MOVED_LOOK_MS } from '../../src/volumes/replicated/moved-copies.js';
import { ADOPT_MS } from '../../src/volumes/replicated/repair-plan.js';
import { includes, type Content } from '../simulator/sim-snapshot-disk.js';
import type { VolumeMachine } from '../simulator/sim-volume-machine.js';
import { World } from './volume-world.js';

describe('the two volumes of a pod', function () {
  this.timeout(60_000);
  let world: World;
  let a: VolumeMachine, b: VolumeMachine, c: VolumeMachine;

  async function found(peers = 3, failover?: string): Promise<void> {
    world = new World(1);
    world.found(peers, 1, ['wal', 'data'], failover);
    [a, b, c] = world.machines as [VolumeMachine, VolumeMachine, VolumeMachine];
    await world.clock.run(20_000);
    assert.deepEqual([world.writer?.name, homes()], ['a', ['a,b', 'a,b']]);
  }
  const homes = () => world.api.all(PERSISTENTVOLUMES).map((one) => nodesOfVolume(one).join());
  const until = (what: string, isSo: () => boolean, limitMs = 100_000) => world.clock.run(isSo, { limitMs, what });
  const runsOn = (one: VolumeMachine) => until(`the pod runs on ${one.name}`, () => world.writer === one);
  function boot(machine: VolumeMachine): void {
    machine.boot();
    machine.startAgent();
  }

  afterEach(() => assert.deepEqual(world.problems, []));

  it('fail over together although their writer returns after the first was taken', async () => {
    await found();
    a.isCutOff = true;
    await until('the first is taken', () => world.lease?.spec?.holderIdentity === 'b');
    b.killAgent();
    a.isCutOff = false;
    await world.clock.run(30_000);
    b.startAgent();
    await until('the pod runs', () => world.writer !== undefined);
    assert.notDeepEqual(a.imageOf('wal').trash, []);
  });

  it('complete an interrupted failover although the copy of the second is found damaged', async () => {
    await found();
    a.switchOff(false);
    await until('the first is taken', () => world.lease?.spec?.holderIdentity === 'b');
    b.killAgent();
    b.imageOf('wal').isRotten = true;
    boot(a);
    await world.clock.run(30_000);
    b.startAgent();
    b.agent?.integrity.scrub(['wal']);
    await world.clock.run(3_000);
    // A repair comes before the takeover only now and then.
    void b.agent?.replica.setAsideDamaged('wal', 'a');
    await until('the pod runs on sound data', () => world.writer?.imageOf('wal').isRotten === false, 200_000);
  });

  for (const [lost, kept] of [
    ['wal', 'data'],
    ['data', 'wal'],
  ] as const) {
    it(`go back together on an old disk if only ${kept} has a newer copy`, async () => {
      await found();
      const old = a.image.copy();
      await world.clock.run(20_000);
      a.switchOff(true);
      b.imageOf(lost).snapshots.clear();
      a.image = old;
      boot(a);
      await world.clock.run(60_000);
      assert.equal(world.writer, undefined);
      for (const name of [lost, kept]) {
        const metadata = { annotations: { [GIVE_UP]: 'a' } };
        await world.api.patch(LEASES, LEASE_NAMESPACE, leaseNameOf(name), 'merge', { metadata });
      }
      await runsOn(a);
    });
  }

  it('say after which instant writes were left behind', async () => {
    await found();
    const copiedAtMs = copyStateOf(world.volume, world.lease, () => true)?.copiedAtMs.get('b') ?? 0;
    assert.ok((a.agent?.clock.nowMs() ?? 0) - copiedAtMs < 12_000);
    a.switchOff(false);
    await runsOn(b);
    const time = /without what node a wrote after (\S+)\. /.exec(
      world.lease?.metadata.annotations?.[LEFT_BEHIND] ?? '',
    );
    assert.equal(Date.parse(time?.[1] ?? ''), copiedAtMs);
  });

  it('move their copies to a node where the pod may run', async () => {
    await found();
    world.shunned = 'b';
    world.deletePod();
    await until('the copies have moved', () => homes().every((one) => one === 'a,c'));
    a.switchOff(false);
    await runsOn(c);
  });

  for (const peers of [2, 3]) {
    it(`leave a pool that hangs, with ${peers} peers`, async () => {
      await found(peers);
      world.note('hung pool');
      a.isHung = true;
      await runsOn(b);
    });

    it(`leave a pool that cannot be mounted after a power cut, with ${peers} peers`, async () => {
      await found(peers);
      a.switchOff(false);
      a.isUnreadable = true;
      boot(a);
      await runsOn(b);
    });
  }

  it('leave a read-only pool although their agent restarted before it noted the first copy in the Lease', async () => {
    world = new World(1);
    world.found(3, 1, ['data']);
    [a, b] = world.machines as [VolumeMachine, VolumeMachine];
    await until('the first copy is listed', () => homes().includes('a,b'));
    a.killAgent();
    assert.equal(world.lease && leastOf(world.lease), undefined);
    world.note('full disk');
    a.isReadOnly = true;
    a.startAgent();
    await runsOn(b);
  });

  for (const fault of ['isReadOnly', 'isUnreadable'] as const) {
    for (const peers of [2, 3]) {
      it(`leave a pool that fails between a snapshot and its transfer: ${fault}, ${peers} peers`, async () => {
        await found(peers);
        const before = new Set(a.image.snapshots.keys());
        await until('a snapshot is taken', () => [...a.image.snapshots.keys()].some((one) => !before.has(one)));
        world.note('full disk');
        a[fault] = true;
        await runsOn(b);
      });
    }

    it(`start at their copy if the pool fails while they are unused: ${fault}`, async () => {
      await found();
      world.isScaledUp = false;
      await until('they are released', () => !world.lease?.spec?.holderIdentity);
      world.note('full disk');
      a[fault] = true;
      await world.clock.run(3 * RECHECK_MS);
      assert.deepEqual(copyStateOf(world.volume, world.lease, () => true)?.current, ['b']);
      world.isScaledUp = true;
      await runsOn(b);
    });
  }

  it('leave a pool that hangs while their writers are fenced', async () => {
    await found();
    world.note('hung pool');
    a.isHung = true;
    // Without a majority, no other node takes over meanwhile.
    a.isCutOff = b.isCutOff = c.isCutOff = true;
    await until('the writers are frozen', () => a.isPaused);
    a.isCutOff = b.isCutOff = c.isCutOff = false;
    await runsOn(b);
    assert.ok(world.tally.has('VolumePoolFailed'));
  });

  it('leave a pool that hangs as their first copy after a failover arrives', async () => {
    await found();
    world.note('hung pool');
    a.switchOff(false);
    await until('the copy has arrived', () => c.image.snapshots.size > 0);
    b.isHung = true;
    await runsOn(c);
  });

  it('have their new copy noted for both, although their pool hangs as the first is noted', async () => {
    await found();
    b.switchOff(false);
    await until('one is noted', () => homes().includes('a,c'));
    a.isHung = true;
    await world.clock.run(1_000);
    assert.deepEqual(homes(), ['a,c', 'a,c']);
  });

  it('return to a pool that recovers before another node has taken them', async () => {
    await found();
    world.note('hung pool');
    a.isHung = true;
    world.isScaledUp = false;
    await until('one is abandoned', () => world.api.all(LEASES).some((one) => stateOf(one) === 'incomplete'));
    a.isHung = false;
    await until('its last writes are copied', () => b.image.has(a.image.volume as Content), 30_000);
    await until('it is handed over', () => !world.api.all(LEASES).some((one) => stateOf(one) === 'incomplete'), 30_000);
  });

  it('stay on a pool that hangs for less than a minute', async () => {
    await found();
    a.isHung = true;
    await world.clock.run(50_000);
    a.isHung = false;
    await world.clock.run(30_000);
    assert.deepEqual([world.writer?.name, world.tally.get('start')], ['a', 1]);
  });

  it('get their pod back from a copy that has no room for the last writes', async () => {
    await found();
    a.switchOff(true);
    boot(a);
    b.isCrowded = c.isCrowded = true;
    world.drained = 'a';
    await until('the pod waits at the copy', () => world.api.all(PODS)[0]?.spec?.nodeName === 'b');
    await until('the pod runs', () => world.writer !== undefined);
  });

  for (const where of ['writer', 'copy']) {
    it(`are repaired without a loss after rot at the ${where}`, async () => {
      await found();
      const machine = where === 'writer' ? a : b;
      machine.image.isRotten = true;
      machine.agent?.integrity.scrub(['data']);
      await until('the damaged data is in the trash', () => machine.image.trash.length > 0);
      await until('it has a sound copy', () => world.currentCopies.includes(machine.name));
      assert.deepEqual([machine.image.isRotten, world.tally.get('failover')], [false, undefined]);
    });
  }

  it('are repaired without a loss if one rots at the writer and the other at the copy', async () => {
    await found();
    a.imageOf('wal').isRotten = b.image.isRotten = true;
    for (const one of [a, b]) one.agent?.integrity.scrub(world.volumeNames);
    await until('both are sound', () => !a.imageOf('wal').isRotten && !b.image.isRotten, 200_000);
    await until('they have a copy', () => world.writer !== undefined && world.currentCopies.length > 0);
    assert.equal(world.tally.get('failover'), undefined);
  });

  it('have two damaged copies replaced within a minute', async () => {
    world = new World(1);
    world.found(3, 2, ['wal', 'data']);
    await world.clock.run(20_000);
    const copies = world.machines.slice(1);
    for (const one of copies) {
      one.image.isRotten = true;
      one.agent?.integrity.scrub(['data']);
    }
    await until('both are new', () => copies.every(({ image }) => !image.isRotten && image.snapshots.size > 0), 60_000);
  });

  it('get their pod back if a damaged writer cannot send its last writes', async () => {
    await found();
    a.image.isRotten = true;
    a.agent?.integrity.scrub(['data']);
    await until('the pod is evicted', () => world.tally.has('VolumePodsMoved'));
    b.isCrowded = c.isCrowded = true;
    await until('it has stopped', () => !world.writer);
    await runsOn(a);
  });

  it('stay as they are if all holders are damaged', async () => {
    await found();
    b.image.isRotten = a.image.isRotten = true;
    for (const one of [a, b]) one.agent?.integrity.scrub(['data']);
    await world.clock.run(60_000);
    assert.deepEqual([world.writer?.name, a.image.trash, b.image.trash], ['a', [], []]);
  });

  it('keep a damaged copy whose writer has damage that nobody has met yet', async () => {
    await found();
    a.agent?.integrity.scrub(['data']);
    b.image.isRotten = a.image.isRotten = true;
    b.agent?.integrity.scrub(['data']);
    await world.clock.run(60_000);
    assert.deepEqual([a.agent?.integrity.of('data').damaged.includes('volume'), b.image.trash], [true, []]);
  });

  for (const isSafe of [true, false]) {
    it(`${isSafe ? 'drop' : 'keep'} a copy that has moved to a machine that is ${isSafe ? 'up' : 'down'}`, async () => {
      await found();
      world.shunned = 'b';
      world.deletePod();
      await until('the copies have moved', () => homes().every((one) => one === 'a,c'));
      world.isScaledUp = false;
      if (!isSafe) c.switchOff(false);
      await world.clock.run(2 * MOVED_LOOK_MS + 10_000);
      assert.deepEqual([b.image.snapshots.size === 0, b.image.trash.length], [isSafe, Number(isSafe)]);
    });
  }

  it('wait for a pool that hangs if their class says so', async () => {
    await found(3, 'manual');
    a.isHung = true;
    await world.clock.run(120_000);
    a.isHung = false;
    assert.deepEqual([world.writer?.name, world.tally.get('start')], ['a', 1]);
  });

  it('are copied anew from their copy when their last writer stays away', async () => {
    await found();
    world.isScaledUp = false;
    await world.clock.run(10_000);
    a.switchOff(false);
    await until('a third machine has them', () => homes().every((one) => one === 'b,c'), ADOPT_MS + 60_000);
    assert.ok(a.image.volume && c.image.has(a.image.volume));
  });

  it('wait for their machine if their class says so', async () => {
    await found(3, 'manual');
    a.switchOff(false);
    const last = a.image.volume;
    await world.clock.run(90_000);
    assert.equal(world.tally.get('start'), 1);
    boot(a);
    await until('the pod runs', () => world.writer !== undefined);
    assert.ok(last && includes(world.writer?.image.volume, last));
  });
});
