import assert from 'node:assert/strict';
import { systemClock } from '../../../src/base/clock.js';
import { CoalescedIntervals } from '../../../src/base/coalesced-intervals.js';

describe('intervals that share their wake-ups', () => {
  it('are called at the same moments, whenever they began, and as often as they ask for', async () => {
    const pulse = new CoalescedIntervals();
    const calls = { often: 0, likewise: 0, rarely: 0 };
    /** Turns of the event loop in which somebody was called. */
    let wakes = 0;
    let awake = false;
    const join = (name: keyof typeof calls, everyMs: number) =>
      pulse.join(everyMs, () => {
        calls[name]++;
        if (awake) return;
        awake = true;
        wakes++;
        // Before the next timer has its turn.
        queueMicrotask(() => (awake = false));
      });
    const began = systemClock.monotonicMs();
    const ends = [join('often', 40)];
    await systemClock.sleep(13);
    ends.push(join('rarely', 120));
    await systemClock.sleep(13);
    const headStart = calls.often;
    ends.push(join('likewise', 40));
    while (calls.rarely < 4) await systemClock.sleep(5);
    const periods = (systemClock.monotonicMs() - began) / 40;
    for (const end of ends) end();
    assert.ok(wakes <= calls.often + 1, `${wakes} wake-ups for ${JSON.stringify(calls)}`);
    assert.ok(Math.abs(calls.often - headStart - calls.likewise) <= 1, JSON.stringify(calls));
    // A busy machine leaves some out.
    assert.ok(calls.often <= periods + 1, `${calls.often} calls in ${periods} periods`);
    const before = { ...calls };
    await systemClock.sleep(150);
    assert.deepEqual(calls, before, 'nobody is called who has left');
  });

  it('come to round times of day, as those of other machines do', async () => {
    const pulse = new CoalescedIntervals();
    const everyMs = 100;
    const besideMs: number[] = [];
    await systemClock.sleep((150 - (Date.now() % everyMs)) % everyMs);
    const beganMs = systemClock.monotonicMs();
    let firstAfterMs: number | undefined;
    const end = pulse.join(everyMs, () => {
      firstAfterMs ??= systemClock.monotonicMs() - beganMs;
      const afterMs = Date.now() % everyMs;
      besideMs.push(Math.min(afterMs, everyMs - afterMs));
    });
    // Half a period away at first. A busy machine calls some of them late, but not all.
    while (besideMs.slice(8).filter((ms) => ms <= 5).length < 3) await systemClock.sleep(20);
    end();
    // The first call is not brought forward to a round time, which is half a period earlier.
    assert.ok((firstAfterMs ?? 0) > 0.6 * everyMs, `first called after ${firstAfterMs} ms`);
  });

  it('go on when one of them throws', async () => {
    const pulse = new CoalescedIntervals();
    const thrown: unknown[] = [];
    const listeners = process.listeners('uncaughtException');
    process.removeAllListeners('uncaughtException');
    process.once('uncaughtException', (error) => thrown.push(error));
    let calls = 0;
    const ends = [
      pulse.join(20, () => {
        if (thrown.length === 0 && calls === 0) throw new Error('once');
      }),
      pulse.join(20, () => calls++),
    ];
    while (calls < 3 || thrown.length === 0) await systemClock.sleep(5);
    for (const end of ends) end();
    for (const listener of listeners) process.on('uncaughtException', listener);
    assert.equal((thrown[0] as Error).message, 'once');
  });
});
