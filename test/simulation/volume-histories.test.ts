/**
 * Seeded histories of faults around a replicated volume: see `volume-history.ts` for the faults and `volume-world.ts` for the invariants.
 * `SEED=N` replays one with a trace; `FIRST` and `SKEIN_HISTORY_SCALE` choose others. The seed also chooses
 * the cluster's level, unless `LEVELS` is `level 1`, `level 2` or `switch`.
 */
import assert from 'node:assert/strict';
import { historyCount } from '../support/history-count.js';
import {
  runJournalHistory,
  runLosslessHistory,
  runRegroupingHistory,
  runVolumeHistory,
  runWorkerHistory,
} from './volume-history.js';

const { SEED, FIRST = '1' } = process.env;
const [first, count] = SEED ? [Number(SEED), 1] : [Number(FIRST), historyCount(200)];
/** Without these the histories would prove little. */
const OUTCOMES = [
  'failover',
  'frozen',
  'thawed',
  'killed',
  'trash',
  'VolumeRolledBack',
  'VolumePoolFailed',
  'torn',
  'migrated',
  'CopyDamaged',
  'VolumePodsMoved',
  'VolumeDataMissing',
];
/** Old disks in the move or failover of a group, pools that hang or recover, rounds that outlast their Leases, and a copy that moves away. */
const RARE = [
  216, 230, 247, 327, 419, 681, 1921, 1993, 2047, 2287, 2694, 3037, 3358, 3965, 4328, 4622, 5008, 5219, 5476, 6828,
  10287, 12706, 13413, 13433, 15650, 17432, 19004, 19046, 19376, 21704, 23417, 23960, 32814, 32944,
];

describe('a replicated volume under faults', () => {
  it(`has one writer, never goes back to older data, and loses data only to the trash (${count} histories)`, async function () {
    this.timeout(60_000 + count * 2_000);
    const problems: string[] = [];
    const seen = new Set<string>();
    for (let seed = first; seed < first + count; seed++) {
      const world = await runVolumeHistory(seed, SEED !== undefined);
      problems.push(...world.problems.slice(0, 1).map((problem) => `SEED=${seed} ${problem}`));
      for (const what of world.tally.keys()) seen.add(what);
    }
    assert.deepEqual(problems, []);
    if (count >= 100) for (const outcome of OUTCOMES) assert.ok(seen.has(outcome), `no history had ${outcome}`);
  });

  it('loses no acknowledged write by default, until a user accepts that', async function () {
    this.timeout(60_000 + count * 1_000);
    const problems: string[] = [];
    const seen = new Set<string>();
    for (let seed = first; seed < first + count / 3; seed++) {
      const world = await runLosslessHistory(seed, SEED !== undefined);
      problems.push(...world.problems.slice(0, 1).map((problem) => `SEED=${seed} ${problem}`));
      for (const what of world.tally.keys()) seen.add(what);
    }
    assert.deepEqual(problems, []);
    if (count >= 100) for (const outcome of ['accepted failover', 'thawed']) assert.ok(seen.has(outcome), outcome);
  });

  it('fails over by itself with a journal, and never lacks an acknowledged write', async function () {
    this.timeout(60_000 + count * 2_000);
    const problems: string[] = [];
    const seen = new Set<string>();
    for (let seed = first; seed < first + count / 2; seed++) {
      const world = await runJournalHistory(seed, SEED !== undefined);
      problems.push(...world.problems.slice(0, 1).map((problem) => `SEED=${seed} ${problem}`));
      for (const what of world.tally.keys()) seen.add(what);
    }
    assert.deepEqual(problems, []);
    if (count >= 40) for (const outcome of ['replayed', 'thawed']) assert.ok(seen.has(outcome), outcome);
  });

  it('keeps the volumes of each pod at one instant while their groups merge and split', async function () {
    this.timeout(60_000 + count * 1_000);
    for (let seed = first; seed < first + count / 20; seed++)
      for (const levels of SEED ? [undefined] : (['level 1', 'level 2', 'switch'] as const))
        assert.deepEqual(
          (await runRegroupingHistory(seed, SEED !== undefined, levels)).problems,
          [],
          `SEED=${seed} LEVELS='${levels}'`,
        );
  });

  for (const [worker, what, share] of [
    ['a', 'on a worker', 5],
    ['b', 'with its copy on a worker', 20],
  ] as const) {
    it(`keeps these promises ${what}`, async function () {
      this.timeout(60_000 + count * 1_000);
      for (let seed = first; seed < first + count / share; seed++)
        assert.deepEqual((await runWorkerHistory(seed, worker, SEED !== undefined)).problems, [], `SEED=${seed}`);
    });
  }

  it('survives the rare histories that once failed', async function () {
    this.timeout(120_000);
    for (const seed of RARE)
      for (const levels of ['level 1', 'level 2'] as const)
        assert.deepEqual((await runVolumeHistory(seed, false, levels)).problems, [], `SEED=${seed} LEVELS='${levels}'`);
  });

  it('has the same history for the same seed', async () => {
    const [one, other] = [await runVolumeHistory(7), await runVolumeHistory(7)];
    assert.deepEqual([one.clock.eventCount, one.tally], [other.clock.eventCount, other.tally]);
  });
});
