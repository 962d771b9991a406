import assert from 'node:assert/strict';
import { silentLogger, type LogFields } from '../../../../../src/base/log.js';
import { everyTick, TICK_MS } from '../../../../../src/features/federation/protection/repeat.js';
import { ManualClock } from '../../../../simulator/manual-clock.js';

describe('a step of a protection that keeps failing', () => {
  it('is a warning with its namespace at once, and then ever more rarely', async () => {
    const [clock, stop] = [new ManualClock(), new AbortController()];
    const warnings: (LogFields | undefined)[] = [];
    const log = { ...silentLogger, warn: (_: string, fields?: LogFields) => void warnings.push(fields) };
    const fail = () => Promise.reject(new Error('no answer'));
    const running = everyTick({ environment: { clock, log }, namespace: 'shop' }, 'report', stop.signal, fail);
    for (let tick = 0; tick < 100; tick++) await clock.advance(TICK_MS);
    stop.abort();
    await running;
    const common = { namespace: 'shop', step: 'report', error: 'no answer' };
    assert.deepEqual(
      warnings,
      [1, 10, 20, 40].map((failures) => ({ ...common, failures })),
    );
  });
});
