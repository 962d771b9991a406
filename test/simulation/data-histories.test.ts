/**
 * No fault or command destroys data: seeded histories of whole agents whose pods write to volumes. `SEED=n` replays one with its
 * logs, `SKEIN_HISTORY_SCALE` sets how many run, and `FIRST=n` where they begin. The histories with workers and key rotation have seeds
 * of their own, and so have those with promotions and demotions, and with passwords and salvages: `SEED=wn`, `rn` and `dn` replay one.
 * `SEED=tn` replays one without memory for tombstones.
 */
import assert from 'node:assert/strict';
import { historyCount } from '../support/history-count.js';
import { runDoubtHistory } from './data/doubts.js';
import {
  runDataHistory,
  runRoleHistory,
  runTombstoneHistory,
  runWorkerHistory,
  type DataHistory,
} from './data/history.js';

const say = (line: string) => process.stdout.write(`${line}\n`);
const only = process.env['SEED'];
const count = historyCount(40);
const workerCount = historyCount(6);
const roleCount = historyCount(2);
const doubtCount = historyCount(6);
const tombstoneCount = historyCount(6);
const first = Number(process.env['FIRST'] ?? 1);
/** The outcomes that a run must reach, each from the number of histories at which it cannot be missing by chance. */
const COVERAGE = { kept: 20, erased: 20, 'crowd-trash': 40, takeovers: 200, retained: 200, 'kept-with-witness': 100 };
const WORKER_COVERAGE = {
  'kept-on-workers': 6,
  'erased-on-workers': 40,
  'rotations-done': 6,
  'rotation-waits': 40,
  'peers-rejoined': 100,
};
const ROLE_COVERAGE = { promoted: 20, demoted: 20, 'promoted-with-data': 40, 'demoted-with-data': 40 };

describe('data histories', function () {
  this.timeout(Math.max(600_000, Math.max(count, workerCount, roleCount) * 30_000));

  if (only !== undefined) {
    it(`seed ${only}`, async () => {
      const run =
        { w: runWorkerHistory, r: runRoleHistory, d: runDoubtHistory, t: runTombstoneHistory }[only.charAt(0)] ??
        runDataHistory;
      const result = await run(Number(only.replace(/^[wrdt]/, '')), (ms, peer, level, message, fields) =>
        say(`${ms.toFixed(1).padStart(9)} ${peer} ${level} ${message} ${fields ? JSON.stringify(fields) : ''}`),
      );
      assert.deepEqual(result.problems, []);
    });
    return;
  }

  it(`keep claims, Jobs and locks intact in ${count} histories`, () => check(runDataHistory, '', count, COVERAGE));

  it('stop a pod whose claim another partition created or provisioned too', async () => {
    for (const seed of [28470295, 28470588, 31505869])
      assert.deepEqual((await runDataHistory(seed)).problems, [], `SEED=${seed}`);
  });

  it('keep what an isolated peer created, and the pods that a merge has no reason to delete', async () => {
    for (const seed of [28470619, 28470777, 28470806])
      assert.deepEqual((await runDataHistory(seed)).problems, [], `SEED=${seed}`);
  });

  it('keep an object whose predecessor of the same name was created just before a partition of days', async () => {
    for (const seed of [344069, 28470114, 31505925])
      assert.deepEqual((await runDataHistory(seed)).problems, [], `SEED=${seed}`);
    assert.deepEqual((await runWorkerHistory(31505143)).problems, [], 'SEED=w31505143');
  });

  it('keep the objects of those histories without memory for tombstones too', async () => {
    const extras = { lacksMemory: true };
    for (const seed of [28470619, 28470777, 28470806, 344069, 28470114, 31505925])
      assert.deepEqual((await runDataHistory(seed, undefined, extras)).problems, [], `seed ${seed}`);
    assert.deepEqual((await runWorkerHistory(31505143, undefined, extras)).problems, [], 'seed w31505143');
  });

  it(`keep them intact on workers and through key rotations in ${workerCount} histories`, () =>
    check(runWorkerHistory, 'w', workerCount, WORKER_COVERAGE));

  it(`keep them intact through promotions and demotions in ${roleCount} histories`, () =>
    check(runRoleHistory, 'r', roleCount, ROLE_COVERAGE));

  it(`keep them intact without memory for tombstones in ${tombstoneCount} histories`, () =>
    check(runTombstoneHistory, 't', tombstoneCount, { 'set-aside': 60 }));

  it('keep them intact when a merge sets objects aside', async () => {
    const { problems, outcomes } = await runTombstoneHistory(6);
    assert.deepEqual(problems, [], 'SEED=t6');
    assert.ok(outcomes['set-aside'], 'SEED=t6 sets nothing aside any more: pin another seed');
  });

  it('finish a demotion whose machine loses power before it has joined as a worker', async () => {
    assert.deepEqual((await runRoleHistory(20596047)).problems, [], 'SEED=r20596047');
  });

  it('lose no write to a demoted peer that was frozen during its removal', async () => {
    assert.deepEqual((await runRoleHistory(20596086)).problems, [], 'SEED=r20596086');
  });

  it(`keep passwords with their volumes, and what a salvage has left, in ${doubtCount} histories`, () =>
    check(runDoubtHistory, 'd', doubtCount, { 'rival-passwords': 20, 'lost-in-salvage': 6 }));
});

async function check(
  run: (seed: number) => Promise<DataHistory>,
  prefix: string,
  histories: number,
  coverage: Readonly<Record<string, number>>,
): Promise<void> {
  const failures: string[] = [];
  const totals = new Map<string, number>();
  const add = (name: string, n: number) => totals.set(name, (totals.get(name) ?? 0) + n);
  let firstHistory: DataHistory | undefined;
  for (let seed = first; seed < first + histories; seed++) {
    try {
      const history = await run(seed);
      firstHistory ??= history;
      for (const step of history.steps) add(step.split(' ', 1)[0] ?? '', 1);
      for (const [outcome, n] of Object.entries(history.outcomes)) add(outcome, n);
      if (history.problems.length > 0)
        failures.push(`SEED=${prefix}${seed}: ${history.problems.slice(0, 3).join('; ')}`);
    } catch (error) {
      failures.push(`SEED=${prefix}${seed}: ${error instanceof Error ? error.stack : String(error)}`);
    }
  }
  say(`      ${[...totals].map(([name, n]) => `${n} ${name}`).join(', ')}`);
  assert.deepEqual(failures, []);
  assert.deepEqual(await run(first), firstHistory, 'a replay from the same seed');
  for (const [outcome, least] of Object.entries(coverage))
    assert.ok(histories < least || totals.get(outcome), `no history ended with: ${outcome}`);
}
