import assert from 'node:assert/strict';
import { seededRandom } from '../../../../src/base/random.js';
import { Contention } from '../../../../src/control/apiserver/writes/contention.js';
import type { WriteRequest } from '../../../../src/control/apiserver/writes/write-request.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

describe('writes that lose every race', () => {
  it('end with a timeout at their deadline, also those that wait for their turn', async () => {
    const clock = new ManualClock();
    const contention = new Contention({ clock, random: seededRandom(1) });
    const codes: number[] = [];
    const writes = ['a', 'b'].map(async (id) => {
      codes.push((await contention.retry({ id, name: 'x' } as WriteRequest, () => Promise.resolve(undefined))).code);
    });
    await clock.advance(33_000);
    assert.equal(codes.length, 0);
    await clock.advance(2_000);
    await Promise.all(writes);
    assert.deepEqual(codes, [504, 504]);
  });
});
