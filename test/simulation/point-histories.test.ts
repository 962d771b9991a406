/**
 * The histories of `volume-history.ts`, in which a user also takes points and rewinds, on any machine and at any time.
 * `SEED=N` replays one with a trace.
 */
import assert from 'node:assert/strict';
import { historyCount } from '../support/history-count.js';
import { runPointHistory } from './volume-history.js';

const { SEED, FIRST = '1' } = process.env;
const [first, count] = SEED ? [Number(SEED), 1] : [Number(FIRST), historyCount(125)];
/** Without these the histories would prove little. */
const OUTCOMES = ['point copied', 'rewound', 'rewound to a point of another writer', 'stale point gone'];

describe('the points of a replicated volume under faults', () => {
  it(`are earlier states of the writer's data, and a rewind loses nothing (${count} histories)`, async function () {
    this.timeout(60_000 + count * 3_000);
    const problems: string[] = [];
    const seen = new Set<string>();
    for (let seed = first; seed < first + count; seed++) {
      const world = await runPointHistory(seed, SEED !== undefined);
      problems.push(...world.problems.slice(0, 1).map((problem) => `SEED=${seed} ${problem}`));
      for (const what of world.tally.keys()) seen.add(what);
    }
    assert.deepEqual(problems, []);
    if (count >= 20) for (const outcome of OUTCOMES) assert.ok(seen.has(outcome), `no history had ${outcome}`);
  });

  it('go with the snapshot that a stale writer completes when its pool stops hanging', async function () {
    this.timeout(60_000);
    for (const seed of [150, 382]) assert.deepEqual((await runPointHistory(seed)).problems, [], `SEED=${seed}`);
  });
});
