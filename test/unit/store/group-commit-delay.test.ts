import assert from 'node:assert/strict';
import { GroupCommitDelay } from '../../../src/store/group-commit-delay.js';
import { ManualClock } from '../../simulator/manual-clock.js';

describe('the group commit delay', () => {
  function setUp() {
    const clock = new ManualClock();
    const state = { alone: 0 };
    const delay = new GroupCommitDelay(clock, () => {
      state.alone += 1;
      delay.left();
    });
    return { clock, state, delay };
  }

  it('is not waited for by one who writes alone, nor by two or three', () => {
    const { delay } = setUp();
    for (let i = 0; i < 3; i++) {
      assert.equal(delay.isBatchReady(1, 0), true);
      delay.left();
    }
    assert.equal(delay.isBatchReady(1, 1), true);
    delay.left();
    assert.equal(delay.isBatchReady(1, 2), true);
  });

  it('is half of those who wrote at once before', () => {
    const { delay } = setUp();
    assert.equal(delay.isBatchReady(64, 0), true);
    delay.left();
    for (let waiting = 1; waiting < 32; waiting++) assert.equal(delay.isBatchReady(waiting, 0), false);
    assert.equal(delay.isBatchReady(32, 0), true);
  });

  it('is waited for while it comes, and not for long', async () => {
    const { clock, state, delay } = setUp();
    delay.isBatchReady(200, 0);
    delay.left();
    for (let waiting = 1; state.alone === 0; waiting++) {
      assert.equal(delay.isBatchReady(waiting, 0), false);
      await clock.advance(0.5);
    }
    assert.equal(clock.monotonicMs(), 20);
  });

  it('is forgotten when it does not come', async () => {
    const { clock, state, delay } = setUp();
    delay.isBatchReady(64, 0);
    delay.left();
    assert.equal(delay.isBatchReady(1, 0), false);
    await clock.advance(2);
    assert.equal(state.alone, 1);
    assert.equal(delay.isBatchReady(1, 0), true);
  });
});
