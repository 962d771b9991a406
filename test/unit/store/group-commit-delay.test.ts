import assert from 'node:assert/strict';
import { Company } from '../../../src/store/group-commit-delay.js';
import { ManualClock } from '../../../src/testing/manual-clock.js';

describe('the company of a write', () => {
  function setUp() {
    const clock = new ManualClock();
    const state = { alone: 0 };
    const company = new Company(clock, () => {
      state.alone += 1;
      company.left();
    });
    return { clock, state, company };
  }

  it('is not waited for by one who writes alone, nor by two or three', () => {
    const { company } = setUp();
    for (let i = 0; i < 3; i++) {
      assert.equal(company.isThere(1, 0), true);
      company.left();
    }
    assert.equal(company.isThere(1, 1), true);
    company.left();
    assert.equal(company.isThere(1, 2), true);
  });

  it('is half of those who wrote at once before', () => {
    const { company } = setUp();
    assert.equal(company.isThere(64, 0), true);
    company.left();
    for (let waiting = 1; waiting < 32; waiting++) assert.equal(company.isThere(waiting, 0), false);
    assert.equal(company.isThere(32, 0), true);
  });

  it('is waited for while it comes, and not for long', async () => {
    const { clock, state, company } = setUp();
    company.isThere(200, 0);
    company.left();
    for (let waiting = 1; state.alone === 0; waiting++) {
      assert.equal(company.isThere(waiting, 0), false);
      await clock.advance(0.5);
    }
    assert.equal(clock.monotonicMs(), 20);
  });

  it('is forgotten when it does not come', async () => {
    const { clock, state, company } = setUp();
    company.isThere(64, 0);
    company.left();
    assert.equal(company.isThere(1, 0), false);
    await clock.advance(2);
    assert.equal(state.alone, 1);
    assert.equal(company.isThere(1, 0), true);
  });
});
