import assert from 'node:assert/strict';
import { withTimeout } from '../../../src/base/timeout.js';
import { ManualClock } from '../../simulator/manual-clock.js';

describe('withTimeout', () => {
  it("aborts the work by the given clock's time", async () => {
    const clock = new ManualClock();
    const slow = withTimeout(clock, 1_000, (signal) => clock.sleep(5_000, signal));
    const rejected = assert.rejects(slow, { name: 'TimeoutError' });
    await clock.advance(1_000);
    await rejected;
  });

  it('does not abort work that has ended', async () => {
    const clock = new ManualClock();
    const signal = await withTimeout(clock, 1_000, (given) => Promise.resolve(given));
    await clock.advance(2_000);
    assert.equal(signal.aborted, false);
  });
});
