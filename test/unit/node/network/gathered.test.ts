import assert from 'node:assert/strict';
import { Gathered } from '../../../../src/node/network/paths/gathered.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

describe('work over all nodes', () => {
  it('is done at once among few, and once for many changes among many', async () => {
    const clock = new ManualClock();
    let [nodes, runs] = [3, 0];
    const gathered = new Gathered(
      clock,
      () => nodes,
      () => {
        runs++;
      },
    );
    gathered.ask();
    assert.equal(runs, 1);
    nodes = 1_000;
    for (const expected of [2, 3]) {
      for (let change = 0; change < nodes; change++) gathered.ask();
      await clock.advance(1_000);
      assert.equal(runs, expected);
    }
    gathered.ask();
    gathered.cancel();
    await clock.advance(1_000);
    assert.equal(runs, 3);
  });
});
