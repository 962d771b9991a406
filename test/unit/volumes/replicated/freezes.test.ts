import assert from 'node:assert/strict';
import { Freezes } from '../../../../src/volumes/replicated/freezes.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

describe('the freeze at the stop of an agent', () => {
  for (const [title, ageMs, lastsMs, waitsMs] of [
    ['waits for a probe that has just begun', 100, 2_100, 2_000],
    ['does not wait for a shell that has long been open', 60_000, 600_000, 0],
    ['waits only so long for a command that does not end', 0, 600_000, 5_000],
  ] as const) {
    it(title, async () => {
      const clock = new ManualClock();
      const freezes = new Freezes(clock);
      void freezes.exec('db', () => clock.sleep(lastsMs));
      await clock.advance(ageMs);
      const beganMs = clock.monotonicMs();
      const waited = freezes.commandsStarted().then(() => clock.monotonicMs() - beganMs);
      await clock.advance(10_000);
      assert.equal(await waited, waitsMs);
    });
  }
});
