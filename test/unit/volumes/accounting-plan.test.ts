import assert from 'node:assert/strict';
import {
  FIRST_PAUSE_MS,
  firstState,
  LONGEST_PAUSE_MS,
  mayPauseOn,
  MIN_TREE_BYTES,
  nextState,
} from '../../../src/volumes/pool/accounting-plan.js';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;

/** Returns the times at which the state changed. `load` gives the milliseconds that commits take in one second. */
function changes(forMs: number, load: (isPaused: boolean, atMs: number) => number, treeBytes = MIN_TREE_BYTES) {
  let state = firstState({ atMs: 0, commitMs: 0 });
  let commitMs = 0;
  const times: number[] = [];
  for (let atMs = 1_000; atMs <= forMs; atMs += 1_000) {
    commitMs += load(state.isPaused, atMs);
    const next = nextState(state, { atMs, commitMs }, () => treeBytes);
    if (next.isPaused !== state.isPaused) times.push(atMs);
    state = next;
  }
  return times;
}

describe('the counting of quotas', () => {
  it('goes on while commits are short', () => {
    assert.deepEqual(
      changes(HOUR_MS, (_, atMs) => (atMs % 5_000 === 0 ? 200 : 0)),
      [],
    );
  });

  it('goes on in a small pool on a slow disk', () => {
    assert.deepEqual(
      changes(HOUR_MS, () => 900, MIN_TREE_BYTES - 1),
      [],
    );
  });

  it('pauses at the first long commit, however long it was calm before', () => {
    assert.deepEqual(
      changes(HOUR_MS, (_, atMs) => (atMs === HOUR_MS ? 1_000 : 0)),
      [HOUR_MS],
    );
  });

  it('starts no scan beside a busy writer, and resumes within two minutes after it', () => {
    const [paused, resumed = NaN, ...more] = changes(6 * HOUR_MS, (_, atMs) => (atMs <= 5 * HOUR_MS ? 400 : 0));
    assert.deepEqual([paused, more], [1_000, []]);
    assert.ok(resumed > 5 * HOUR_MS && resumed <= 5 * HOUR_MS + 2 * MINUTE_MS);
  });

  it('is tried ever more rarely where it alone is slow, but daily', () => {
    const times = changes(72 * HOUR_MS, (isPaused) => (isPaused ? 2 : 800));
    const pauses = times.flatMap((atMs, at) => (at % 2 === 1 ? atMs - (times[at - 1] ?? NaN) : []));
    assert.deepEqual(pauses, [...[1, 4, 16, 64].map((n) => n * FIRST_PAUSE_MS), LONGEST_PAUSE_MS, LONGEST_PAUSE_MS]);
  });

  for (const [versions, may] of [
    ['5.15.0-130-generic #140-Ubuntu SMP Ubuntu 5.15.0-130.140-generic 5.15.168', false],
    ['6.0.19 #1 SMP', false],
    ['6.1.0-18-amd64 #1 SMP PREEMPT_DYNAMIC Debian 6.1.76-1 (2024-02-01)', false],
    ['6.1.0-37-amd64 #1 SMP PREEMPT_DYNAMIC Debian 6.1.140-1 (2025-05-22)', true],
    ['6.1.75-vendor-rk35xx #1 SMP 26.1.100', false],
    ['6.5.0-44-generic #44~22.04.1-Ubuntu Ubuntu 6.5.0-44.44~22.04.1-generic 6.5.13', false],
    ['6.6.51+rpt-rpi-v8 #1 SMP PREEMPT Debian 1:6.6.51-1+rpt3 (2024-10-08)', true],
    ['6.8.0-31-generic #31-Ubuntu Ubuntu 6.8.0-31.31-generic 6.8.1', false],
    ['6.8.0-45-generic #45-Ubuntu Ubuntu 6.8.0-45.45-generic 6.8.12', true],
    ['6.12.43+deb13-amd64 #1 SMP', true],
    ['7.0.0 #1 SMP', true],
    ['', false],
  ] as const)
    it(`${may ? 'may pause' : 'never pauses'} on Linux "${versions}"`, () => assert.equal(mayPauseOn(versions), may));
});
