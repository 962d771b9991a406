/** What the writer of a replicated volume makes of a copy whose machine is off. */
import assert from 'node:assert/strict';
import { formatMaintenance, MAINTENANCE } from '../../src/api/maintenance.js';
import { NODES } from '../../src/api/resource.js';
import { leastOf } from '../../src/node/volumes/replicated/lease-plan.js';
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
