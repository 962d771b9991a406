import assert from 'node:assert/strict';
import { diskProbe } from '../../../../src/platform/host/disk-probe.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

describe('the disk probe', () => {
  it('reports a write that hangs and its end, begins no second one, and stops without waiting', async () => {
    const clock = new ManualClock();
    const reports: (string | undefined)[] = [];
    const writes: (() => void)[] = [];
    const probe = diskProbe(
      clock,
      '/data',
      (cause) => void reports.push(cause),
      () => new Promise((resolve) => writes.push(resolve)),
    );
    await probe.start();
    await clock.advance(300_000);
    assert.deepEqual([writes.length, reports.splice(0)], [1, ['A write to /data has taken more than 15 s.']]);
    writes[0]?.();
    await clock.advance(0);
    await clock.advance(31_000);
    await probe.stop();
    assert.deepEqual([writes.length, reports, clock.pending], [2, [undefined], 0]);
  });
});
