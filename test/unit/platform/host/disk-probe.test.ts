import assert from 'node:assert/strict';
import { mkdtemp, open, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { diskProbe } from '../../../../src/platform/host/disk-probe.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { eventually } from '../../../support/eventually.js';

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
      () => 0,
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

  it('does not report a write that waits behind others, until the disk stops', async () => {
    const clock = new ManualClock();
    const reports: (string | undefined)[] = [];
    const gauge = () => 8_000 * Math.min(clock.monotonicMs() - beganMs, 120_000);
    const beganMs = clock.monotonicMs();
    await diskProbe(
      clock,
      '/data',
      (cause) => void reports.push(cause),
      () => new Promise(() => undefined),
      gauge,
    ).start();
    await clock.advance(130_000);
    assert.equal(reports.length, 0);
    await clock.advance(10_000);
    assert.equal(reports.length, 1);
  });

  it('overwrites its file in place, because a new file costs several more writes', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'skein-probe-'));
    const file = await open(join(directory, 'disk-probe'), 'w+');
    const clock = new ManualClock();
    const probe = diskProbe(clock, directory, (cause) => assert.fail(cause));
    try {
      await probe.start();
      await file.write('ab', 0);
      await clock.advance(0);
      const read = async () => (await file.read({ position: 0 })).buffer.toString('latin1', 0, 2);
      await eventually('the probe has written', 20_000, async () => (await read()) === '\nb');
      assert.equal((await file.stat()).nlink, 1);
    } finally {
      await probe.stop();
      await file.close();
      await rm(directory, { recursive: true });
    }
  });
});
