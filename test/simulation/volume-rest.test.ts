/** A replicated volume costs nothing at rest, and ordinary events lose no write that an intact disk has. */
import assert from 'node:assert/strict';
import { NODES } from '../../src/api/resource.js';
import { formatMaintenance, MAINTENANCE } from '../../src/api/skein/maintenance.js';
import { markOf } from '../../src/api/storage/journal.js';
import { LEFT_BEHIND } from '../../src/api/storage/lease-notes.js';
import { isQuiet, VOLUME_CHALLENGE_MS } from '../../src/volumes/replicated/lease-plan.js';
import { COLD_START_MS } from '../../src/volumes/replicated/liveness.js';
import { includes, type Content } from '../simulator/sim-snapshot-disk.js';
import type { VolumeMachine } from '../simulator/sim-volume-machine.js';
import { World } from './volume-world.js';

class CountingWorld extends World {
  writes = 0;
  override onApiWrite(machine: VolumeMachine, object: unknown): void {
    this.writes++;
    super.onApiWrite(machine, object);
  }
}

for (const volumes of [['data'], ['wal', 'data']]) {
  describe(`a pod with ${volumes.length} replicated volumes`, function () {
    this.timeout(120_000);
    let world: CountingWorld;
    let a: VolumeMachine, b: VolumeMachine, c: VolumeMachine;

    async function found(peers = 3, worker?: string, hasJournal = false): Promise<void> {
      // With the first seed, a pod gets its volumes without a daemon.
      world = Object.assign(new CountingWorld(hasJournal ? 2 : 1), { worker, hasJournal }, hasJournal && { lossy: [] });
      world.found(peers, 1, volumes);
      [a, b, c] = world.machines as [VolumeMachine, VolumeMachine, VolumeMachine];
      await world.clock.run(20_000);
      assert.equal(world.writer, a);
    }
    async function rest(): Promise<void> {
      world.isIdle = true;
      await world.clock.run(70_000);
    }
    const until = (what: string, isSo: () => boolean, limitMs = 100_000) => world.clock.run(isSo, { limitMs, what });
    const runsOn = (one: VolumeMachine, ms?: number) => until(`a pod on ${one.name}`, () => world.writer === one, ms);
    const hasAllOf = (content: Content | undefined) =>
      assert.ok(content && includes(world.writer?.image.volume, content));
    function boot(machine: VolumeMachine): void {
      machine.boot();
      machine.startAgent();
    }

    afterEach(() => assert.deepEqual(world.problems, []));

    for (const peers of [1, 2, 3]) {
      it(`writes no object and takes no snapshot at rest, with ${peers} peers`, async () => {
        await found(peers);
        await rest();
        const state = () => [world.writes, world.machines.map(({ image }) => [...image.snapshots.keys()])];
        const before = state();
        await world.clock.run(10 * 60_000);
        assert.deepEqual(state(), before);
        assert.deepEqual([world.writer, world.tally.get('frozen')], [a, undefined]);
      });
    }

    it('gets its journal in sync again at rest, and then rests and fails over', async () => {
      await found(3, undefined, true);
      await rest();
      await world.clock.run(15 * 60_000);
      const logOf = () => markOf(world.lease)?.log;
      const before = logOf();
      assert.ok(before);
      b.journal?.killReceiver();
      await until('another log is in sync', () => ![before, undefined].includes(logOf()), 30_000);
      await world.clock.run(15 * 60_000);
      const { writes } = world;
      await world.clock.run(10 * 60_000);
      assert.equal(world.writes, writes);
      const content = a.image.volume;
      a.switchOff(false);
      await runsOn(b, 30_000);
      hasAllOf(content);
    });

    for (const isRestarted of [true, false]) {
      const event = isRestarted ? "its writer's agent restarts" : 'a question to that machine fails';
      it(`writes no object at rest while its copy is off without a spare, after ${event}`, async () => {
        await found();
        await world.api.patch(NODES, '', 'c', 'merge', { spec: { unschedulable: true } });
        await rest();
        if (!isRestarted) world.notReadyMs = 70_000;
        b.switchOff(false);
        await until('the node is not ready', () => !world.isReady('b'));
        if (isRestarted) a.killAgent();
        a.startAgent();
        await world.clock.run(120_000);
        const before = world.writes;
        await world.clock.run(10 * 60_000);
        assert.deepEqual([world.writes - before, world.writer], [0, a]);
      });
    }

    describe('on a worker', () => {
      beforeEach(async () => {
        await found(3, 'a');
        await rest();
        await until('rest', () => isQuiet(world.lease!));
      });

      it('writes only after a proof was too slow', async () => {
        const before = world.writes;
        await world.clock.run(10 * 60_000);
        assert.ok(world.writes - before < 30, `${world.writes - before} of 300 renewals were written`);
        assert.deepEqual([world.writer, world.tally.get('frozen')], [a, undefined]);
      });

      it('fails over as soon as the Node is not ready, also to a peer that has just booted', async () => {
        b.switchOff(false);
        boot(b);
        await world.clock.run(15_000);
        world.notReadyMs = 50_000;
        a.isCutOff = true;
        await until('the node is not ready', () => !world.isReady('a'));
        await runsOn(b, VOLUME_CHALLENGE_MS - 2_000);
        assert.ok(a.isPaused);
      });

      it('comes to rest again without a freeze when either peer is lost', async () => {
        for (const peer of [b, c]) {
          peer.switchOff(false);
          await world.clock.run(10_000);
          await until('rest', () => isQuiet(world.lease!));
          boot(peer);
          await world.clock.run(10_000);
        }
        assert.deepEqual([world.writer, world.tally.get('frozen')], [a, undefined]);
      });

      it('gets only a few reads at a time from a peer, and only of its own Leases', async () => {
        const reads = Promise.allSettled(Array.from({ length: 50 }, () => b.agent!.liveness.readFor('other')));
        await world.clock.run(2_000);
        const answers = (await reads).flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []));
        assert.deepEqual(answers, [[], [], [], []]);
      });
    });

    it('writes each Lease once for a round of copies', async () => {
      await found();
      const before = world.writes;
      await world.clock.run(200_000);
      assert.ok(world.writes - before <= 1.15 * 40 * volumes.length, `${world.writes - before} writes`);
    });

    it('is frozen before it fails over at rest, and the claim says that it had written nothing', async () => {
      await found();
      await rest();
      a.isCutOff = true;
      await until('the node is not ready', () => !world.isReady('a'));
      await runsOn(b, VOLUME_CHALLENGE_MS + 6_000);
      assert.ok(a.isPaused);
      assert.match(world.lease?.metadata.annotations?.[LEFT_BEHIND] ?? '', /nothing, except perhaps in its last/);
    });

    it('answers a challenge after a short cut, and comes to rest again', async () => {
      await found();
      await rest();
      a.isCutOff = true;
      await until('a challenge', () => JSON.stringify(world.lease).includes('challenged'));
      a.isCutOff = false;
      await until('an answer', () => !isQuiet(world.lease!));
      assert.equal(world.lease?.spec?.holderIdentity, 'a');
      await until('rest', () => isQuiet(world.lease!));
    });

    it('fails over with every write when its agent is stopped', async () => {
      await found();
      void a.stopAgent();
      await runsOn(b);
      hasAllOf(a.image.volume);
      assert.equal(world.tally.get('VolumeFailedOver'), undefined);
      assert.equal(world.lease?.metadata.annotations?.[LEFT_BEHIND], undefined);
    });

    it('reports the loss when its machine fails just after a stopped agent came back', async () => {
      await found();
      void a.stopAgent();
      await until('the agent has stopped', () => !a.agent);
      a.startAgent();
      await runsOn(a);
      a.switchOff(false);
      await runsOn(b);
      assert.equal(world.tally.get('VolumeFailedOver'), volumes.length);
    });

    it('continues when its stopped agent is back in time', async () => {
      await found();
      void a.stopAgent();
      await until('the agent has stopped', () => !a.agent);
      a.startAgent();
      await runsOn(a);
      assert.equal(world.tally.get('killed'), undefined);
    });

    it('runs on when its agent stops for an upgrade, and waits for that agent', async () => {
      await found();
      const mark = formatMaintenance({ reason: 'upgrade', until: world.clock.nowMs() + 600_000 });
      await world.api.patch(NODES, '', 'a', 'merge', { metadata: { annotations: { [MAINTENANCE]: mark } } });
      await world.clock.run(1_000);
      void a.stopAgent();
      await until('the agent has stopped', () => !a.agent);
      assert.equal(world.writer, a);
      await world.clock.run(180_000);
      const last = a.image.volume;
      assert.equal(world.writer, undefined);
      a.startAgent();
      await until('a pod', () => world.writer !== undefined);
      hasAllOf(last);
    });

    for (const worker of [undefined, 'a', 'b']) {
      describe(worker ? `with the worker ${worker}` : 'on peers', () => {
        it('loses no write when all machines lose power and its own boots last', async () => {
          await found(3, worker);
          const last = a.image.volume;
          for (const one of world.machines) one.switchOff(false);
          await world.clock.run(10_000);
          [b, c].forEach(boot);
          await world.clock.run(120_000);
          boot(a);
          await until('a pod', () => world.writer !== undefined);
          hasAllOf(last);
          assert.equal(world.tally.get('failover'), undefined);
        });

        it('fails over after some minutes if that machine does not boot', async () => {
          await found(3, worker);
          for (const one of world.machines) one.switchOff(false);
          [b, c].forEach(boot);
          await runsOn(b, COLD_START_MS + 20_000);
        });

        it('does not wait for a machine that it has heard from since its own boot', async () => {
          await found(3, worker);
          await rest();
          b.switchOff(false);
          boot(b);
          await world.clock.run(3_000);
          a.switchOff(false);
          await runsOn(b, 25_000);
        });
      });
    }

    for (const isReleased of [true, false]) {
      it(`gets a second copy without a pod when its last writer is removed${isReleased ? '' : ' while it holds the volume'}`, async () => {
        await found();
        if (!isReleased) a.switchOff(false);
        world.isScaledUp = false;
        await world.clock.run(20_000);
        a.switchOff(false);
        await world.clock.run(10_000);
        world.deleted.add('a');
        world.peers = ['b', 'c'];
        await world.api.delete(NODES, '', 'a');
        await until('a copy on c', () => volumes.every((name) => c.imageOf(name).snapshots.size > 0), 60_000);
      });
    }
  });
}
