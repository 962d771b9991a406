import assert from 'node:assert/strict';
import {
  isWaitOver,
  LEAVING_MS,
  nextHoldState,
  type HoldEvent,
  type HoldState,
} from '../../../src/store/replication/hold-state.js';

const PAUSE_MS = 1_000;
const QUORATE: HoldState = { name: 'quorate' };
const LEAVING: HoldState = { name: 'leaving' };

function observed(from: HoldState, event: HoldEvent, fromMs: number, toMs = fromMs): HoldState {
  let state = from;
  for (let ms = fromMs; ms <= toMs; ms += PAUSE_MS) state = nextHoldState(state, event, ms, PAUSE_MS);
  return state;
}

describe('the wait for a quorum', () => {
  const states: HoldState[] = [QUORATE, observed(QUORATE, 'no-view', 0), { name: 'alone' }, LEAVING];
  const table: Record<HoldEvent, string> = {
    majority: 'quorate quorate quorate leaving',
    half: 'quorate quorate quorate leaving',
    'follows-too-few': 'quorate quorate quorate leaving',
    'leads-too-few': 'waiting waiting waiting leaving',
    minority: 'alone alone alone leaving',
    'no-view': 'waiting waiting alone leaving',
    'removal-expected': 'leaving leaving leaving leaving',
  };
  for (const [event, expected] of Object.entries(table)) {
    it(`goes from quorate, waiting, alone and leaving to ${expected} on ${event}`, () => {
      assert.equal(states.map((state) => observed(state, event as HoldEvent, 1).name).join(' '), expected);
    });
  }

  it('is skipped by a peer that is alone, and with a hold of zero by all but a leaving one', () => {
    const over = (holdMs: number) => states.filter((state) => isWaitOver(state, 0, holdMs)).map(({ name }) => name);
    assert.deepEqual([over(1), over(0)], [['alone'], ['quorate', 'waiting', 'alone']]);
  });

  it('ends after the hold, and starts again after a pause', () => {
    const state = observed(QUORATE, 'no-view', 0, 9_000);
    assert.deepEqual(
      [9_999, 10_000, 10_001].map((ms) => isWaitOver(state, ms, 10_000)),
      [false, true, false],
    );
    assert.equal(isWaitOver(observed(state, 'no-view', 11_000, 20_000), 20_000, 10_000), false);
  });

  it('stops expecting a removal only after an unbroken time in a majority', () => {
    const almost = observed(LEAVING, 'majority', 0, LEAVING_MS - PAUSE_MS);
    assert.equal(observed(almost, 'majority', LEAVING_MS).name, 'quorate');
    assert.equal(observed(almost, 'majority', 2 * LEAVING_MS).name, 'leaving');
    for (const event of ['half', 'no-view', 'removal-expected'] as const)
      assert.equal(observed(observed(almost, event, LEAVING_MS), 'majority', LEAVING_MS).name, 'leaving');
  });
});
