import assert from 'node:assert/strict';
import { hasSeen, MAX_SEEN_TERMS, withSeen, type SeenTerm } from '../../../src/store/seen-writes.js';
import { StampClock } from '../../../src/store/stamp.js';

const at = (ms: number, run = 'first') => new StampClock('peer', () => ms, run).next();
const term = (epoch: number, fromMs: number, toMs: number, run?: string): SeenTerm => [
  epoch,
  at(fromMs, run),
  at(toMs, run),
];

describe('the writes that a replica has seen', () => {
  it('are those of a term from the first to the last that it applied', () => {
    const seen = withSeen([], [term(1, 10, 20), term(1, 30, 40)]);
    assert.deepEqual(seen, [term(1, 10, 40)]);
    assert.deepEqual(
      [9, 10, 25, 40, 41].map((ms) => hasSeen(seen, at(ms))),
      [false, true, true, true, false],
    );
  });

  it('do not include what another writer wrote at the same time', () => {
    assert.equal(hasSeen([term(1, 10, 40)], at(25, 'second')), false);
  });

  it('do not include the end of a term that its writer discarded before it led again', () => {
    assert.equal(hasSeen(withSeen([term(1, 10, 20)], [term(3, 30, 40)]), at(25)), false);
  });

  it('do not include what an old disk lacks, although its peer leads the same epoch again', () => {
    const seen = withSeen([term(1, 10, 20)], [term(1, 30, 40, 'second')]);
    assert.deepEqual([at(15), at(25), at(25, 'second')].map(hasSeen.bind(null, seen)), [true, false, false]);
  });

  it('keep the newest terms, and do not change when nothing is added', () => {
    const terms = Array.from({ length: MAX_SEEN_TERMS + 5 }, (_, i) => term(i, 10 * i, 10 * i + 5));
    const seen = withSeen([], terms);
    assert.deepEqual(seen, terms.slice(5).toReversed());
    assert.equal(withSeen(seen, terms), seen);
  });
});
