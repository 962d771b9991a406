/** Slow is not dead (P27): a replicated volume on a slow link or a slow disk. */
import assert from 'node:assert/strict';
import { PERSISTENTVOLUMES } from '../../src/api/resource.js';
import { MAX_LOSS_ANNOTATION } from '../../src/api/storage/max-loss.js';
import type { VolumeMachine } from '../simulator/sim-volume-machine.js';
import { historyCount } from '../support/history-count.js';
import { runSlowHistory } from './volume-history.js';
import { World } from './volume-world.js';

const { SEED, FIRST = '1' } = process.env;

describe('a replicated volume on cheap machines', function () {
  this.timeout(120_000);
  let world: World;
  let a: VolumeMachine;
  let b: VolumeMachine;

  async function found(copies = 1, seed = 1): Promise<void> {
    world = new World(seed);
    world.found(3, copies);
    [a, b] = world.machines as [VolumeMachine, VolumeMachine];
    await world.clock.run(20_000);
    assert.equal(world.writer, a);
  }
  const until = (what: string, isSo: () => boolean, limitMs = 100_000) => world.clock.run(isSo, { limitMs, what });
  const newestAt = ({ image }: VolumeMachine) => [...image.snapshots.keys()].at(-1);
  async function copyArrives(limitMs = 400_000): Promise<void> {
    const before = newestAt(b);
    await until('a copy arrives', () => newestAt(b) !== before, limitMs);
  }

  describe('in one course of events', () => {
    afterEach(() => assert.deepEqual(world.problems, []));

    it('waits for its writer if the copy that has just arrived is old', async () => {
      await found();
      a.uplinkMs = 150_000;
      await world.clock.run(10_000);
      await copyArrives();
      await world.clock.run(35_000);
      assert.deepEqual(world.currentCopies, []);
      const { volume } = a.image;
      a.switchOff(false);
      await world.clock.run(600_000);
      assert.equal(world.writer, undefined);
      a.boot();
      a.startAgent();
      await until('the pod runs', () => world.writer === a);
      assert.ok(volume && a.image.has(volume));
    });

    it('fails over again once a copy has caught up', async () => {
      await found();
      a.uplinkMs = 150_000;
      await world.clock.run(200_000);
      a.uplinkMs = 0;
      await world.clock.run(160_000);
      assert.deepEqual(world.currentCopies, ['b']);
      a.switchOff(false);
      await until('the pod runs at the copy', () => world.writer === b);
    });

    it('fails over with an older copy if its owner accepts that loss', async () => {
      await found();
      world.maxLostWrites = 600;
      const metadata = { annotations: { [MAX_LOSS_ANNOTATION]: '600' } };
      await world.api.patch(PERSISTENTVOLUMES, '', 'data', 'merge', { metadata });
      a.uplinkMs = 150_000;
      await world.clock.run(400_000);
      a.switchOff(false);
      await until('the pod runs at the copy', () => world.writer === b);
    });

    for (const stepMs of [0, 60_000, -60_000]) {
      it(`does not take a copy for younger after a crash of the agent, with a clock step of ${stepMs} ms`, async () => {
        await found();
        a.uplinkMs = 600_000;
        await world.clock.run(45_000);
        const skewMs = (a.agent?.clock.nowMs() ?? NaN) - world.clock.nowMs();
        a.killAgent();
        a.startAgent(skewMs + stepMs);
        await world.clock.run(40_000);
        assert.equal(world.writer, a);
        a.isCutOff = true;
        await world.clock.run(120_000);
        assert.equal(world.tally.has('failover'), false);
      });
    }

    it('completes a copy that takes seven hours', async () => {
      await found();
      world.isIdle = true;
      a.uplinkMs = 7 * 3_600_000;
      a.image.volume = { label: 'an import', depth: 1_000, before: a.image.volume };
      await until('the import is copied', () => b.image.has(a.image.volume as never), a.uplinkMs + 60_000);
    });

    it('keeps its pod on a disk that needs five minutes for its backlog', async () => {
      await found();
      const { runsSinceMs } = a;
      a.isBacklogged = true;
      await world.clock.run(300_000);
      a.isBacklogged = false;
      await copyArrives();
      assert.deepEqual([world.writer, a.runsSinceMs], [a, runsSinceMs]);
      assert.equal(world.tally.has('VolumePoolFailed'), false);
    });

    it('loses no more than a minute, whenever its writer is cut off', async () => {
      let failovers = 0;
      for (let seconds = 35; seconds < 75; seconds += 3) {
        await found(1 + (seconds % 2), seconds);
        a.uplinkMs = 600_000;
        await world.clock.run(seconds * 1000);
        a.isCutOff = true;
        await world.clock.run(60_000);
        assert.deepEqual(world.problems, [], `after ${seconds} s`);
        failovers += world.tally.get('failover') ?? 0;
      }
      assert.ok(failovers >= 3, `only ${failovers} failovers`);
    });
  });

  const [first, count] = SEED ? [Number(SEED), 1] : [Number(FIRST), historyCount(40)];
  it(`keeps its promises under faults (${count} histories)`, async function () {
    this.timeout(60_000 + count * 2_000);
    for (let seed = first; seed < first + count; seed++)
      assert.deepEqual((await runSlowHistory(seed, SEED !== undefined)).problems, [], `SEED=${seed}`);
  });
});
