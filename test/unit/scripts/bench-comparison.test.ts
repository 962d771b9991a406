import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import type { Figure } from '../../bench/bench.js';
import { compareRounds, regressionsOf, renderComparison } from '../../bench/comparison.js';

type Pair = readonly [before: number | undefined, now: number | undefined];

const outcome = (...figures: Figure[]) => ({ bench: 'writes', figures, loadBefore: 0 });
const figure = (skein: number | undefined, better: Figure['better'] = 'lower', what = 'a row'): Figure => ({
  what,
  unit: 'ms',
  better,
  skein,
});
const rounds = (better: Figure['better'], ...pairs: Pair[]) =>
  pairs.map(([before, now]) => ({ before: outcome(figure(before, better)), now: outcome(figure(now, better)) }));

describe('a benchmark against an earlier commit', () => {
  it('fails on a row that is more than 10 % worse, in either direction', () => {
    assert.deepEqual(regressionsOf(rounds('lower', [100, 110])), []);
    assert.deepEqual(regressionsOf(rounds('lower', [100, 111])), ['a row: 11 % worse']);
    assert.deepEqual(regressionsOf(rounds('higher', [100, 200])), []);
    assert.deepEqual(regressionsOf(rounds('higher', [100, 89])), ['a row: 11 % worse']);
  });

  it('ignores a slow minute and a drifting machine, but not a steady loss', () => {
    assert.deepEqual(regressionsOf(rounds('lower', [100, 100], [100, 180], [100, 104])), []);
    assert.deepEqual(regressionsOf(rounds('lower', [100, 102], [200, 204], [150, 153])), []);
    assert.deepEqual(regressionsOf(rounds('lower', [100, 120], [200, 240], [300, 150])), ['a row: 20 % worse']);
  });

  it('fails when a count rises from zero', () => {
    assert.deepEqual(regressionsOf(rounds('lower', [0, 0])), []);
    assert.deepEqual(regressionsOf(rounds('lower', [0, 1])), ['a row: worse']);
  });

  it('fails when a row can no longer be measured, or the benchmark fails', () => {
    assert.deepEqual(regressionsOf(rounds('lower', [5, undefined])), ['a row: can no longer be measured']);
    const failed = { before: outcome(figure(5)), now: { ...outcome(), failure: 'no answer' } };
    assert.deepEqual(regressionsOf([...rounds('lower', [5, 5]), failed]), ['it failed: no answer']);
  });

  it('lists a row that only one commit has, and fails if there is no other', () => {
    const renamed = { before: outcome(figure(5, 'lower', 'old')), now: outcome(figure(50, 'lower', 'new')) };
    assert.deepEqual(
      compareRounds([renamed]).map(({ what, verdict }) => `${what}: ${verdict}`),
      ['new: not compared', 'old: not compared'],
    );
    assert.deepEqual(regressionsOf([renamed]), ['no row was measured at both commits']);
    assert.deepEqual(regressionsOf([renamed, ...rounds('lower', [5, 5])]), []);
  });

  it('prints both figures and the change', () => {
    const table = renderComparison('writes', 'abc', rounds('lower', [200, 150]));
    assert.ok(table.includes('| a row | 200 ms | 150 ms | 25 % better | ok |'), table);
  });
});

describe('scripts/bench', () => {
  it('compiles, and lists its benchmarks', async function () {
    this.timeout(120_000);
    const script = fileURLToPath(new URL('../../../scripts/bench', import.meta.url));
    assert.match((await promisify(execFile)(script, ['--help'])).stdout, /^ {2}writes /m);
  });
});
