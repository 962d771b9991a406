import assert from 'node:assert/strict';
import { writeCosts } from '../../bench/write-costs.js';
import { note } from '../../e2e/harness/report.js';

/** The lower bounds fail if the counters miss the agent's thread. `test/bench/write-costs.ts` shows who allocates. */
const BOUNDS = { bytes: [40_000, 98_000], copies: [2, 4.8], promises: [10, 56] } as const;

describe('a write over HTTPS', function () {
  this.timeout(300_000);

  it('stays within its budget of allocated bytes, copies of the body and promises', async () => {
    const costs = await writeCosts();
    note(`${costs.bytes.toFixed(0)} bytes, ${costs.copies.toFixed(1)} copies, ${costs.promises.toFixed(1)} promises`);
    for (const name of ['bytes', 'copies', 'promises'] as const) {
      const [least, most] = BOUNDS[name];
      assert.ok(least <= costs[name] && costs[name] <= most, `${name}: ${costs[name]} is not in ${least} to ${most}`);
    }
  });
});
