import assert from 'node:assert/strict';
import { poll, pollUntil } from '../../../src/base/poll.js';

function steppingClock() {
  let nowMs = 0;
  return {
    monotonicMs: () => nowMs,
    sleep(ms: number, signal?: AbortSignal) {
      signal?.throwIfAborted();
      nowMs += ms;
      return Promise.resolve();
    },
  };
}

describe('polling', () => {
  it('ends with the first result, also a false one', async () => {
    const clock = steppingClock();
    const found = await poll(clock, 10, 100, () => Promise.resolve(clock.monotonicMs() < 30 ? undefined : false));
    assert.deepEqual([found, clock.monotonicMs()], [false, 30]);
  });

  it('says whether a condition held in time, and looks once more when the time is over', async () => {
    const heldFrom = (ms: number) => {
      const clock = steppingClock();
      return pollUntil(clock, 10, 25, () => clock.monotonicMs() >= ms);
    };
    assert.deepEqual([await heldFrom(0), await heldFrom(30), await heldFrom(31)], [true, true, false]);
  });

  it('ends when its signal aborts', async () => {
    await assert.rejects(
      pollUntil(steppingClock(), 10, 100, () => false, AbortSignal.abort(new Error('stop'))),
      /stop/,
    );
  });
});
