import assert from 'node:assert/strict';
import { VOLUME_FENCE_MS } from '../../../../src/volumes/replicated/lease-plan.js';
import {
  RIGHTS,
  TRANSITIONS,
  type TenureEvent,
  type TenureState,
} from '../../../../src/volumes/replicated/tenure-state.js';
import { TenureTracker } from '../../../../src/volumes/replicated/tenure-tracker.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

const STATES = Object.keys(TRANSITIONS) as TenureState[];
const EVENTS = [...new Set(Object.values(TRANSITIONS).flatMap((row) => Object.keys(row)))] as TenureEvent[];

describe('the tenure of a volume Lease', () => {
  let clock: ManualClock;
  let reports: string[];

  /** It was renewed just now, and has then had these events. */
  function after(events: readonly TenureEvent[], isUnfenced = false): TenureTracker {
    reports = [];
    const tenure = new TenureTracker(clock, isUnfenced, (what) => reports.push(what));
    tenure.renewed(clock.monotonicMs());
    for (const event of events) tenure.apply(event);
    return tenure;
  }

  /** A shortest way to each state, with and without the comparison of the disk. */
  function ways(): TenureEvent[][] {
    const found = new Map<string, TenureEvent[]>([['checking false', []]]);
    for (const way of found.values()) {
      for (const event of EVENTS.filter((one) => after(way).allows(one))) {
        const { state, isChecked } = after([...way, event]);
        if (!found.has(`${state} ${isChecked}`)) found.set(`${state} ${isChecked}`, [...way, event]);
      }
    }
    return [...found.values()];
  }

  beforeEach(() => {
    clock = new ManualClock();
  });

  it('can reach every state', () => {
    assert.deepEqual(new Set(ways().map((way) => after(way).state)), new Set(STATES));
  });

  it('admits pods only while it is writing, and not before the disk was compared', () => {
    for (const way of ways()) {
      const { admitsPods, state, isChecked } = after(way);
      assert.equal(admitsPods, state === 'writing', way.join());
      assert.ok(isChecked || !admitsPods, way.join());
    }
  });

  it('permits nothing past the deadline, whatever its state says', async () => {
    const tenures = ways().map((way) => after(way));
    await clock.advance(VOLUME_FENCE_MS);
    for (const one of tenures) {
      assert.deepEqual([one.isValid, one.admitsPods, one.isRenewed], [false, false, false], one.state);
      assert.equal(one.isFreezeDue, one.state === 'checking' || one.state === 'writing', one.state);
    }
  });

  it('has no deadline while it is unfenced', async () => {
    const tenure = after(['checked'], true);
    await clock.advance(VOLUME_FENCE_MS);
    assert.deepEqual([tenure.admitsPods, tenure.isRenewed, tenure.isFreezeDue], [true, false, false]);
    tenure.fence();
    assert.deepEqual([tenure.admitsPods, tenure.isFreezeDue], [false, true]);
  });

  it('never gets a right back once it is lost', () => {
    for (const state of ['lost', 'ended'] as const)
      for (const next of Object.values(TRANSITIONS[state]))
        assert.ok(!Object.values(RIGHTS[next]).includes(true), `${state} leads to ${next}`);
  });

  it('reports every impossible event, and has no right afterwards', () => {
    for (const way of ways()) {
      for (const event of EVENTS.filter((one) => !after(way).allows(one))) {
        const { state } = after(way);
        const tenure = after([...way, event], true);
        assert.deepEqual(reports, [`the event ${event} in the state ${state}`]);
        assert.equal(tenure.state, state === 'ended' ? 'ended' : 'lost');
        assert.ok(!tenure.isValid && !tenure.admitsPods && !tenure.isRenewed && !tenure.extendsDeadline);
      }
    }
  });

  it('takes a proof only if it was requested after the last write was answered', async () => {
    const proves = (agoMs: number, isAnswered: boolean) => {
      const tenure = after(['checked']);
      tenure.written(false);
      if (!isAnswered) tenure.writeSent();
      return [tenure.proved(clock.monotonicMs() - agoMs), tenure.state];
    };
    await clock.advance(1_000);
    assert.deepEqual(proves(0, true), [true, 'writing']);
    assert.deepEqual(proves(1, true), [false, 'lost']);
    assert.deepEqual(proves(0, false), [false, 'lost']);
  });
});
