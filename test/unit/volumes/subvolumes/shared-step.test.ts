import assert from 'node:assert/strict';
import { SharedStep } from '../../../../src/volumes/subvolumes/shared-step.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

describe('a step that copies share', () => {
  let clock: ManualClock;
  let step: SharedStep;
  let runs: number;
  const work = () => {
    runs++;
    return Promise.resolve();
  };

  beforeEach(() => {
    clock = new ManualClock();
    step = new SharedStep(clock);
    runs = 0;
  });

  it('runs once, when all that arrive together are ready or have failed', async () => {
    const failing = step.expect();
    const done = Promise.all([step.expect(), step.expect()].map((ticket) => ticket.share(work)));
    await clock.advance(100);
    assert.equal(runs, 0);
    failing.drop();
    await done;
    assert.equal(runs, 1);
  });

  it('waits briefly for a large copy, which then gets a run of its own', async () => {
    const large = step.expect();
    const first = step.expect().share(work);
    await clock.advance(1_000);
    await first;
    await step.expect().share(work);
    await large.share(work);
    assert.equal(runs, 3);
  });

  it('fails for all if its work fails', async () => {
    const shares = [step.expect(), step.expect()].map((one) => one.share(() => Promise.reject(new Error('EIO'))));
    await Promise.all(shares.map((one) => assert.rejects(one, /EIO/)));
  });
});
