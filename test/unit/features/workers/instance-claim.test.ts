import assert from 'node:assert/strict';
import { InstanceClaim } from '../../../../src/features/workers/machine/instance-claim.js';

describe('two instances of a worker', () => {
  const claim = (id: string, uptimeMs: number, run = id) => new InstanceClaim({ id, uptimeMs: () => uptimeMs }, run);

  /** They overwrite each other's claim in the Node until one yields. */
  function loser(present: InstanceClaim, newcomer: InstanceClaim): string | undefined {
    for (let round = 0; round < 3; round++) {
      if (newcomer.mustYieldTo(present.own)) return newcomer.own.id;
      if (present.mustYieldTo(newcomer.own)) return present.own.id;
    }
    return undefined;
  }

  it('leave the one that booted first, whichever connected first', () => {
    assert.equal(loser(claim('original', 900_000), claim('clone', 20_000)), 'clone');
    assert.equal(loser(claim('clone', 20_000), claim('original', 900_000)), 'clone');
  });

  it('leave the one that was there first when they are of one age', () => {
    assert.equal(loser(claim('original', 20_000), claim('clone', 21_000)), 'clone');
  });

  it('leave one of them when their answers cross', () => {
    const [one, other] = [claim('one', 20_000), claim('other', 21_000)];
    const cross = () => {
      const [first, second] = [one.own, other.own];
      return [one.mustYieldTo(second), other.mustYieldTo(first)];
    };
    assert.deepEqual(
      [cross(), cross(), cross()],
      [
        [false, false],
        [false, false],
        [false, true],
      ],
    );
  });

  it('are not seen in a reboot, however often the old claim shows up again', () => {
    const [before, after] = [claim('first boot', 900_000), claim('second boot', 9_000)];
    assert.deepEqual([after.mustYieldTo(before.own), after.mustYieldTo(before.own)], [false, false]);
  });

  it('are forgotten by an agent that an administrator starts again', () => {
    const original = claim('original', 900_000);
    assert.equal(loser(original, claim('clone', 20_000)), 'clone');
    assert.equal(claim('clone', 30_000, 'next run').mustYieldTo(original.own), false);
  });
});
