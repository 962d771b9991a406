/** The checks of `scripts/chaos --patroni` can fail. */
import assert from 'node:assert/strict';
import { commitsOfSecondPrimaries, longestPauseMs, lostCommits, type Commit } from '../../chaos/patroni/commits.js';

const commit = (number: number, timeline: number, sentMs: number, acknowledgedMs: number): Commit => ({
  number,
  host: timeline,
  timeline,
  sentMs,
  acknowledgedMs,
});
const numbers = (commits: readonly Commit[]) => commits.map(({ number }) => number);

describe('the ledger of commits to Patroni', () => {
  const ledger = [commit(1, 1, 0, 10), commit(2, 2, 100, 110), commit(3, 1, 105, 115), commit(4, 1, 120, 130)];

  it('finds acknowledged commits without a row, and accepts rows whose outcome was unknown', () => {
    assert.deepEqual(numbers(lostCommits(ledger, ['1', '2', '5'])), [3, 4]);
  });

  it('finds what a former primary accepted after its successor, but not an answer that was only late', () => {
    assert.deepEqual(numbers(commitsOfSecondPrimaries(ledger)), [4]);
  });

  it('measures the longest pause from the start of a fault', () => {
    assert.deepEqual([longestPauseMs(ledger, 0), longestPauseMs(ledger, 50)], [100, 60]);
  });
});
