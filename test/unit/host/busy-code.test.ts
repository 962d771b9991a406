import assert from 'node:assert/strict';
import { compileWhatIsBusy } from '../../../src/host/busy-code.js';
import { ManualClock } from '../../../src/testing/manual-clock.js';

describe('code of a process', () => {
  it('is optimized while the process has been busy for some seconds, until it rests', async () => {
    const clock = new ManualClock();
    const changes: string[] = [];
    let cpuMs = 0;
    const stop = compileWhatIsBusy(clock, {
      cpuMs: () => cpuMs,
      more: () => changes.push('more'),
      less: () => changes.push('less'),
    });
    const run = async (seconds: number, share: number) => {
      for (let i = 0; i < seconds; i++) {
        cpuMs += 1_000 * share;
        await clock.advance(1_000);
      }
    };
    await run(60, 0.05);
    await run(4, 0.9);
    await run(1, 0.05);
    await run(4, 0.9);
    assert.deepEqual(changes, []);
    await run(10, 0.9);
    assert.deepEqual(changes, ['more']);
    await run(10, 0.05);
    assert.deepEqual(changes, ['more', 'less']);
    stop();
    await run(10, 0.9);
    assert.deepEqual(changes, ['more', 'less']);
  });
});
