import assert from 'node:assert/strict';
import { EvictionDelays } from '../../../src/cluster/eviction-delays.js';
import { NO_DELAYS } from '../../../src/control/controllers/nodelifecycle/eviction-limits.js';
import { ManualClock } from '../../simulator/manual-clock.js';

/** A peer that watches one other machine. */
async function peer(minorityMs = 60_000) {
  const clock = new ManualClock();
  const own = { majority: true, link: true };
  const listeners = new Set<(name: string) => void>();
  let leftMs: number | undefined;
  const watch = {
    traceOf: () => (leftMs === undefined ? undefined : { answers: false, forMs: clock.monotonicMs() - leftMs }),
    onChange(listener: (name: string) => void) {
      listeners.add(listener);
      return () => void listeners.delete(listener);
    },
  };
  const delays = new EvictionDelays(
    { clock, watch, hearsMajority: () => own.majority, hasLink: () => own.link },
    minorityMs,
  );
  await delays.start();
  const lose = () => {
    leftMs = clock.monotonicMs();
    for (const listener of listeners) listener('n');
  };
  const flap = async (majority = true) => {
    own.majority = majority;
    lose();
    await clock.advance(2_000);
    [leftMs, own.majority] = [undefined, true];
    await clock.advance(2_000);
  };
  return { clock, own, lose, flap, now: () => delays.of('n') };
}

describe('eviction delays', () => {
  it('make a minority wait, and a returned majority wait for the rest', async () => {
    const { clock, own, lose, now } = await peer();
    own.majority = false;
    lose();
    await clock.advance(20_000);
    assert.deepEqual(now(), { ...NO_DELAYS, minorityMs: 40_000 });
    own.majority = true;
    await clock.advance(2_000);
    assert.deepEqual(now(), { ...NO_DELAYS, ownFaultMs: 10_000 });
  });

  it('count from when the link is back', async () => {
    const { clock, own, lose, now } = await peer();
    Object.assign(own, { majority: false, link: false });
    lose();
    await clock.advance(100_000);
    own.link = true;
    await clock.advance(10_000);
    assert.deepEqual(now(), { ...NO_DELAYS, ownFaultMs: 50_000 });
  });

  it('grow with the returns of a machine, which are forgotten after five minutes', async () => {
    const { clock, lose, flap, now } = await peer();
    for (const seconds of [0, 0, 15, 30, 60, 60]) {
      await flap();
      lose();
      assert.equal(now().flappingMs, seconds * 1_000);
    }
    await clock.advance(300_000);
    lose();
    assert.deepEqual(now(), NO_DELAYS);
  });

  it("do not hold this peer's own past cuts against a machine that dies", async () => {
    const { lose, flap, now } = await peer();
    for (let i = 0; i < 5; i++) await flap(false);
    lose();
    assert.deepEqual(now(), NO_DELAYS);
  });

  it('are all off with a setting of 0', async () => {
    const { own, lose, flap, now } = await peer(0);
    for (let i = 0; i < 5; i++) await flap();
    Object.assign(own, { majority: false, link: false });
    lose();
    assert.deepEqual(now(), NO_DELAYS);
  });
});
