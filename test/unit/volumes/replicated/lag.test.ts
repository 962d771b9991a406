import assert from 'node:assert/strict';
import { durationText, mostBehindMs, shownSeconds } from '../../../../src/volumes/replicated/lag.js';

describe('how far behind a copy may be', () => {
  it('is the time until the next one is there, and more when that is late', () => {
    const copy = { takenMs: 1_000, tookMs: 400 };
    assert.equal(mostBehindMs(copy, 5_000, 1_500), 5_400);
    assert.equal(mostBehindMs(copy, 5_000, 6_300), 5_400);
    assert.equal(mostBehindMs(copy, 5_000, 40_000), 39_000);
  });

  it('is never told as less than it is, and not anew for a little less', () => {
    assert.equal(shownSeconds(5_400), 10);
    assert.equal(shownSeconds(10_001, 10), 20);
    assert.equal(shownSeconds(9_000, 20), 20);
    assert.equal(shownSeconds(6_000, 20), 10);
    assert.equal(shownSeconds(40_000_000), 86_400);
    assert.equal(shownSeconds(90_000_000), 172_800);
  });

  it('is told in units that people read', () => {
    assert.deepEqual([10, 120, 1_800, 21_600].map(durationText), ['10 s', '2 min', '30 min', '6 h']);
  });
});
