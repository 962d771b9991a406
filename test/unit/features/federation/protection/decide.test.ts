import assert from 'node:assert/strict';
import { decide, mayHaveDeposedHome, type Facts } from '../../../../../src/features/federation/protection/decide.js';
import type { Report } from '../../../../../src/features/federation/protection/messages.js';
import type { State } from '../../../../../src/features/federation/protection/state.js';

const READY = { checkedAtMs: 0, ageSeconds: 5, blockers: [], problems: [], snapshots: [['data', 'last']] } as const;
const BUNDLE = { slot: 'a', digest: 'digest', parts: 1 } as const;
const STANDBY: State = {
  uid: 'uid',
  id: 'id',
  mode: 'Exclusive',
  peerId: 'a',
  witnessId: 'w',
  epoch: 4,
  phase: 'Dormant',
  sinceMs: 0,
  complete: true,
  bundle: BUNDLE,
  readiness: READY,
};
const watched = (idleMs: number, holder = 'a', epoch = 4, armed = true) => ({
  idleMs,
  isFailing: false,
  register: { holder, epoch, armed, version: 9 },
});
const SILENT = { third: watched(30_000), own: watched(30_000) };
const report = (fields: Partial<Report>): Report => ({ epoch: 4, phase: 'Active', current: true, ...fields });

function factsOf(state: Partial<State>, more: Partial<Facts> = {}): Facts {
  return {
    ownId: 'b',
    state: { ...STANDBY, ...state },
    request: undefined,
    isEnding: false,
    peer: undefined,
    isPeerCurrent: more.peer !== undefined,
    silentMs: 30_000,
    isUnlinked: false,
    registers: {},
    dataAgeMs: 35_000,
    maxDataAgeMs: 300_000,
    volumesMayDiverge: true,
    isDone: true,
    ...more,
  };
}

function next(state: Partial<State>, more: Partial<Facts> = {}): string {
  const step = decide(factsOf(state, more));
  if (step.type === 'change') return `${step.state.phase} ${step.state.epoch}`;
  return step.type === 'take' ? `take ${step.site}` : 'stay';
}

describe('the decision of a protection', () => {
  it('takes the third site first, then its own register, and starts only with both', () => {
    const mine = watched(0, 'b', 5);
    assert.equal(next({}, { registers: SILENT }), 'take third');
    assert.equal(next({}, { registers: { third: mine, own: watched(29_999) } }), 'stay');
    assert.equal(next({}, { registers: { ...SILENT, third: mine } }), 'take own');
    assert.equal(next({}, { registers: { third: mine, own: mine } }), 'Starting 5');
  });

  it('keeps the copy from its attempt to take a register until it sees that the attempt has failed', () => {
    const mustKeep = (state: Partial<State>, registers: Facts['registers']) => {
      const facts = factsOf(state, { registers });
      const step = decide(facts);
      return mayHaveDeposedHome(step.type === 'change' ? { ...facts, state: step.state } : facts);
    };
    assert.equal(mustKeep({}, {}), false);
    assert.equal(mustKeep({}, { third: watched(0, 'b', 3) }), false);
    assert.equal(mustKeep({}, { own: watched(0, 'b', 5) }), true);
    assert.equal(mustKeep({ takenVersion: 9 }, {}), true);
    assert.equal(mustKeep({ takenVersion: 9 }, { third: watched(0) }), true);
    assert.equal(mustKeep({ takenVersion: 8 }, { third: watched(0, 'b', 5) }), true);
    assert.equal(mustKeep({ takenVersion: 8 }, { third: watched(0) }), false);
  });

  it('starts after a handover only while this cluster accepts the namespace', () => {
    const peer = report({ epoch: 5, phase: 'Dormant', released: true });
    assert.equal(next({}, { peer, silentMs: 0 }), 'Starting 5');
    assert.equal(next({}, { peer, silentMs: undefined }), 'stay');
  });

  it('waits while either register is renewed or unknown, or the nodes of the home were not all fenced', () => {
    const unarmed = watched(30_000, 'a', 4, false);
    const earlier = watched(30_000, 'b', 3);
    for (const changes of [
      { third: watched(29_999) },
      { own: watched(29_999) },
      { third: undefined },
      { third: unarmed, own: unarmed },
      { third: earlier, own: unarmed },
      { third: unarmed },
      { own: unarmed },
    ]) {
      assert.equal(next({}, { registers: { ...SILENT, ...changes } }), 'stay');
    }
  });

  it('does not start by itself without data, with old data, or for a cluster that it no longer accepts', () => {
    const mode = 'Available';
    assert.equal(next({ mode }), 'Starting 5');
    assert.equal(next({ mode }, { silentMs: 29_999 }), 'stay');
    assert.equal(next({ mode, readiness: undefined }), 'stay');
    assert.equal(next({ mode, readiness: { ...READY, blockers: ['volume data has no copy yet'] } }), 'stay');
    assert.equal(next({ mode }, { dataAgeMs: 330_001 }), 'stay');
    assert.equal(next({ mode }, { silentMs: undefined }), 'stay');
  });

  it('runs volumes in both clusters only by choice', () => {
    const steps = [[], [['data', 'one']] as const].map((snapshots) =>
      next({ mode: 'Available', readiness: { ...READY, snapshots } }, { volumesMayDiverge: false }),
    );
    assert.deepEqual(steps, ['Starting 5', 'stay']);
  });

  it('takes over from a home that has removed the link only on command', () => {
    const request = { id: 'one', to: 'Here', epoch: 4, force: true } as const;
    assert.equal(next({ mode: 'Available' }, { isUnlinked: true }), 'stay');
    assert.equal(next({}, { isUnlinked: true, registers: SILENT }), 'stay');
    assert.equal(next({ mode: 'Available', witnessId: undefined }, { isUnlinked: true, request }), 'Starting 5');
  });

  it('starts at once only in an epoch that the other cluster released, not in one to which it yielded', () => {
    assert.equal(next({}, { peer: report({ epoch: 5, phase: 'Dormant', released: true }) }), 'Starting 5');
    assert.equal(next({}, { peer: report({ epoch: 5, phase: 'Dormant' }) }), 'stay');
    assert.equal(next({}, { peer: report({ epoch: 4, phase: 'Dormant', released: true }) }), 'stay');
  });

  it('obeys a forced request once, in its epoch, and not against a home that answers', () => {
    const request = { id: 'one', to: 'Here', epoch: 4, force: true } as const;
    assert.equal(next({ witnessId: undefined }, { request }), 'Starting 5');
    assert.equal(next({}, { request, peer: report({}) }), 'Dormant 4');
    assert.equal(next({ witnessId: undefined, handled: 'one' }, { request }), 'stay');
    assert.equal(next({ witnessId: undefined }, { request: { ...request, epoch: 3 } }), 'stay');
  });

  it('lets a forced request wait for a valid lease, and take every register that answers', () => {
    const request = { id: 'one', to: 'Here', epoch: 4, force: true } as const;
    const forced = (registers: Facts['registers']) => next({ readiness: undefined }, { request, registers });
    const mine = watched(0, 'b', 5);
    const failing = (idleMs: number) => ({ ...watched(idleMs), isFailing: true });
    assert.equal(forced({}), 'stay');
    assert.equal(forced({ ...SILENT, third: watched(29_000) }), 'stay');
    assert.equal(forced({ ...SILENT, own: watched(29_000) }), 'stay');
    assert.equal(forced({ ...SILENT, third: failing(29_000) }), 'stay');
    assert.equal(forced(SILENT), 'take third');
    assert.equal(forced({ ...SILENT, third: mine }), 'take own');
    assert.equal(forced({ third: mine, own: watched(0) }), 'stay');
    assert.equal(forced({ third: mine, own: mine }), 'Starting 5');
    assert.equal(forced({ ...SILENT, third: failing(30_000) }), 'take own');
    assert.equal(forced({ third: failing(30_000), own: mine }), 'Starting 5');
    assert.equal(forced({ own: mine }), 'Starting 5');
  });

  it('lets exactly one of two homes of one epoch yield', () => {
    assert.equal(next({ phase: 'Active' }, { peer: report({}) }), 'Demoting 4');
    assert.equal(next({ phase: 'Active', peerId: 'c' }, { peer: report({}) }), 'stay');
  });

  it('hands over only when the standby has the saved objects and each last snapshot', () => {
    const request = { id: 'one', to: 'Peer', epoch: 4 } as const;
    const handingOver = (final: string | undefined, digest: string, isDone = true) =>
      next(
        { phase: 'HandingOver', move: 'one', claims: [['data', { type: 'copied', source: {}, final }]] },
        { request, isDone, peer: report({ phase: 'Dormant', digest, readiness: READY }) },
      );
    assert.equal(handingOver('last', 'digest'), 'Dormant 5');
    const peer = report({ phase: 'Dormant', digest: 'digest', readiness: READY });
    const claims = [['data', { type: 'uncopied', why: 'its node is down' }]] as const;
    assert.equal(next({ phase: 'HandingOver', move: 'one', claims }, { request, peer }), 'stay');
    assert.deepEqual(
      [
        handingOver('newer', 'digest'),
        handingOver(undefined, 'digest'),
        handingOver('last', 'older'),
        handingOver('last', 'digest', false),
      ],
      Array(4).fill('stay'),
    );
  });
});
