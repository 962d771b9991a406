import assert from 'node:assert/strict';
import { seededRandom } from '../../../src/base/random.js';
import { Dialer } from '../../../src/p2p/libp2p/dialer.js';
import { ManualClock } from '../../simulator/manual-clock.js';

describe('the dialer', () => {
  it('tries often after a connection broke, and less often later', async () => {
    const clock = new ManualClock();
    const times: number[] = [];
    const dial = () => {
      times.push(clock.monotonicMs());
      return Promise.reject(new Error('no route'));
    };
    const options = { baseMs: 100, maxMs: 2_000, politenessMs: 0, maxTargets: 8 };
    const dialer = new Dialer('a', { clock, random: seededRandom(1) }, options, dial, () => undefined);
    dialer.connected('b', ['192.0.2.2:7000'], undefined, []);
    dialer.start();
    dialer.disconnected('b');
    await clock.advance(60_000);
    const waits = times.slice(1).map((ms, i) => ms - times[i]!);
    assert.ok(waits.length > 50);
    // Jitter adds up to half.
    assert.ok(Math.max(...waits.slice(0, 40)) <= 750 && Math.min(...waits.slice(40)) >= 2_000, waits.join());
  });
});
