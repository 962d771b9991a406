/** What the writer of a replicated volume makes of shutdowns: its own, and those of other machines. */
import assert from 'node:assert/strict';
import { formatMaintenance, MAINTENANCE } from '../../src/api/skein/maintenance.js';
import { NODES } from '../../src/api/resource.js';
import { lastHolderOf, leastOf } from '../../src/volumes/replicated/lease-plan.js';
import type { VolumeMachine } from '../simulator/sim-volume-machine.js';
import { historyCount } from '../support/history-count.js';
import { World } from './volume-world.js';

describe('a copy on a machine that is off', () => {
  /** Whether the copy may still take over 30 s later. No other node can get a copy. */
  async function mayTakeOver(isOnPurpose: boolean): Promise<boolean> {
    const world = new World(1);
    const { api, clock } = world;
    world.found(3, 1);
    await clock.run(30_000);
    const [copy = ''] = world.currentCopies;
    for (const name of world.peers) await api.patch(NODES, '', name, 'merge', { spec: { unschedulable: true } });
    const mark = formatMaintenance({ reason: 'shutdown', until: clock.nowMs() + 600_000 });
    if (isOnPurpose) await api.patch(NODES, '', copy, 'merge', { metadata: { annotations: { [MAINTENANCE]: mark } } });
    const machine = world.machines.find(({ name }) => name === copy);
    assert.ok(machine);
    machine.switchOff(true);
    await clock.run(30_000);
    assert.deepEqual(world.problems, []);
    assert.ok(world.lease && world.writer);
    return leastOf(world.lease)?.count !== 0;
  }

  it('is outdated at once after a shutdown', async () => assert.equal(await mayTakeOver(true), false));

  it('stays usable for a minute after a failure', async () => assert.equal(await mayTakeOver(false), true));
});

describe('orderly shutdowns around a replicated volume', function () {
  this.timeout(60_000);

  async function running(seed: number, peers: number, copies = 1) {
    const world = new World(seed);
    world.found(peers, copies);
    await world.clock.run(30_000);
    const { writer, machines, currentCopies } = world;
    assert.ok(writer);
    const homes = machines.filter(({ name }) => currentCopies.includes(name));
    assert.equal(homes.length, copies);
    return { world, writer, homes, rest: machines.filter((one) => one !== writer && !homes.includes(one)) };
  }

  async function shutDown(world: World, machines: readonly VolumeMachine[], graceMs = 6_000): Promise<void> {
    for (const machine of machines) world.shutDown(machine, graceMs);
    await world.clock.run(() => machines.every(({ isOn }) => !isOn), { limitMs: 100_000, what: 'they are off' });
  }

  /** The world's invariants tell whether the pod starts with every write. */
  async function bootWriterLast(world: World, writer: VolumeMachine): Promise<void> {
    for (const machines of [world.machines.filter((one) => one !== writer), [writer]]) {
      for (const machine of machines.filter(({ isOn }) => !isOn)) {
        machine.boot();
        machine.startAgent();
      }
      await world.clock.run(40_000);
    }
    assert.deepEqual(world.problems, []);
    assert.ok(world.writer);
  }

  for (const graceMs of [3_000, 70_000]) {
    it(`send the final copy to a machine that shuts down too, after a grace period of ${graceMs} ms`, async () => {
      const { world, writer, homes } = await running(1, 3);
      await shutDown(world, world.machines, graceMs);
      assert.equal(writer.image.volume && homes[0]?.image.has(writer.image.volume), true);
      assert.equal(world.tally.get('undelivered'), undefined);
      await bootWriterLast(world, writer);
    });
  }

  it('report a final copy that no machine was left to receive', async () => {
    const { world, writer, homes, rest } = await running(1, 3);
    for (const one of homes) one.switchOff(false);
    await shutDown(world, [writer, ...rest], 10_000);
    assert.equal(world.tally.get('undelivered'), 1);
    await bootWriterLast(world, writer);
  });

  it('keep the volume for a writer that loses its power before the final copy', async () => {
    const { world, writer } = await running(1, 3);
    world.shutDown(writer, 20_000);
    await world.clock.run(8_000);
    writer.switchOff(false);
    await world.clock.run(40_000);
    assert.equal(world.writer?.name, undefined);
    await bootWriterLast(world, writer);
  });

  it('keep every write if the majority ends while the copy is still ready', async () => {
    const { world, writer, homes, rest } = await running(1, 5);
    for (const machine of [...rest, ...homes, writer]) await shutDown(world, [machine]);
    await bootWriterLast(world, writer);
  });

  it('kill a writer only once it is frozen', async () => {
    const { world, writer, homes, rest } = await running(1, 3);
    await shutDown(world, [...rest, ...homes]);
    await shutDown(world, [writer], 30_000);
    assert.deepEqual([world.tally.get('frozen'), world.tally.get('killed')], [1, 1]);
    await bootWriterLast(world, writer);
  });

  it('outdate the copies if one machine has failed and the other was shut down', async () => {
    const { world, homes, rest } = await running(1, 5, 2);
    for (const { name } of rest) await world.api.patch(NODES, '', name, 'merge', { spec: { unschedulable: true } });
    homes[0]?.switchOff(false);
    await shutDown(world, homes.slice(1));
    await world.clock.run(10_000);
    assert.equal(world.lease && leastOf(world.lease)?.count, 0);
  });

  it('leave the copy usable while the majority stays', async () => {
    const { world, rest } = await running(1, 3);
    await shutDown(world, rest);
    await world.clock.run(10_000);
    assert.ok(world.lease && leastOf(world.lease)?.count);
  });

  const HISTORIES = historyCount(20);
  it(`keep every write in any order and at any pace (${HISTORIES} histories)`, async function () {
    this.timeout(60_000 + HISTORIES * 2_000);
    for (let seed = 1; seed <= HISTORIES; seed++) {
      const { world, writer } = await running(seed, 3 + (seed % 3), 1 + (seed % 2));
      const { random, clock } = world;
      for (const left = [...world.machines]; left.length > 0;) {
        world.shutDown(left.splice(random.int(left.length), 1)[0] as VolumeMachine, random.int(15_000));
        await clock.run(random.int([1_000, 8_000, 40_000][random.int(3)] ?? 0));
      }
      await clock.run(() => world.machines.every(({ isOn }) => !isOn), { limitMs: 100_000, what: 'all are off' });
      const last = world.machines.find(({ name }) => name === lastHolderOf(world.lease)) ?? writer;
      await bootWriterLast(world, last).catch((cause: unknown) => assert.fail(`seed ${seed}: ${String(cause)}`));
    }
  });
});
