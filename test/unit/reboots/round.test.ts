import assert from 'node:assert/strict';
import type { ClusterState } from '../../../src/reboots/cluster-state.js';
import type { Round } from '../../../src/reboots/record.js';
import { automaticPause } from '../../../src/reboots/required.js';
import { cancelRound, step, type Observed } from '../../../src/reboots/round.js';
import { cluster, MINUTE, node, NOW, peers, pod, round, volume } from './states.js';

const CORDONED = [node('a', { cordoned: true }), node('b'), node('c')];
const GONE = { nodes: [node('a', { isReady: false }), node('b'), node('c')], peers: peers('-a b c') };
const FAILURE = { node: 'a', reason: 'DrainBlocked', message: 'm' } as const;
const NEW_BOOT = { machine: { boot: 'a2', nowMs: 0 } };

const next = (from: Round, state: Partial<ClusterState> = {}, more: Partial<Observed> = {}) =>
  step(from, {
    cluster: cluster(state),
    machine: { boot: 'a1', nowMs: 0 },
    watchedMs: 0,
    refusals: new Map(),
    ...more,
  });
const after = (minutes: number) => ({ nowMs: NOW + minutes * MINUTE });
const outcome = ({ round: { phase, failures } }: { round: Round }) => [phase, ...failures.map(({ reason }) => reason)];

describe('the state machine of a round of reboots', () => {
  it('takes a machine through its phases and passes the turn on', () => {
    assert.equal(next(round('waiting')).round.phase, 'draining');
    assert.deepEqual(next(round('draining')).round.waitingFor, ['node a to be cordoned']);
    assert.equal(next(round('draining'), { nodes: CORDONED }).round.phase, 'rebooting');
    assert.equal(next(round('rebooting')).reboot, true);
    assert.equal(next(round('rebooting'), {}, NEW_BOOT).round.phase, 'settling');
    assert.equal(next(round('settling'), {}, { watchedMs: 19_000 }).round.phase, 'settling');
    const second = next(round('settling', { failures: [FAILURE] }), {}, { watchedMs: 20_000 }).round;
    assert.deepEqual(
      [second.phase, second.rebooted, second.queue[0]?.node, second.failures],
      ['waiting', ['a'], 'b', []],
    );
    assert.equal(next({ ...second, phase: 'settling' }, {}, { watchedMs: 20_000 }).round.phase, 'done');
  });

  it('does not reboot a machine that has booted since the request', () => {
    for (const phase of ['waiting', 'draining', 'rebooting'] as const)
      assert.equal(next(round(phase), { nodes: CORDONED }, NEW_BOOT).reboot, undefined);
    assert.deepEqual(next(round('waiting'), {}, NEW_BOOT).round.rebooted, ['a']);
  });

  it('counts a machine as back only when it is ready and votes', () => {
    assert.equal(next(round('rebooting'), { peers: GONE.peers }, NEW_BOOT).round.phase, 'rebooting');
    assert.equal(next(round('rebooting'), { nodes: GONE.nodes }, NEW_BOOT).round.phase, 'rebooting');
    assert.equal(next(round('rebooting'), {}, { machine: undefined }).round.phase, 'rebooting');
  });

  it('sends the command once, early in the phase, and not if another peer has failed since the drain', () => {
    const machine = { boot: 'a1', nowMs: 0, attempt: { round: 'r' } };
    assert.equal(next(round('rebooting'), {}, { machine }).reboot, undefined);
    assert.equal(next(round('rebooting', { id: 'later' }), {}, { machine }).reboot, true);
    assert.equal(next(round('rebooting'), after(5)).reboot, undefined);
    const late = next(round('rebooting', { allowDowntime: true }), { peers: peers('a b -c') });
    assert.deepEqual([late.reboot, late.round.waitingFor], [undefined, ['peer c to return']]);
  });

  it('fails at the deadline of each phase, even if the machine could go on', () => {
    assert.deepEqual(outcome(next(round('waiting'), after(60))), ['failed', 'CannotBeSpared']);
    assert.deepEqual(outcome(next(round('draining'), { nodes: CORDONED, ...after(10) })), ['failed', 'DrainBlocked']);
    const watched = { watchedMs: 2 * MINUTE };
    assert.deepEqual(outcome(next(round('rebooting'), after(15), watched)), ['failed', 'NotRebooted']);
    const lost = next(round('rebooting'), { ...GONE, ...after(15) }, { ...watched, machine: undefined });
    assert.deepEqual(outcome(lost), ['failed', 'NotReturned']);
    assert.deepEqual(next(lost.round), { round: lost.round });
  });

  it('gives a machine time if the coordinator has only just started', () => {
    assert.deepEqual(outcome(next(round('rebooting'), { ...GONE, ...after(600) }, { machine: undefined })), [
      'rebooting',
    ]);
  });

  it('fails at once if the command does', () => {
    const machine = { boot: 'a1', nowMs: 0, attempt: { round: 'r', failure: 'no such program' } };
    const [failure] = next(round('rebooting'), {}, { machine }).round.failures;
    assert.match(`${failure?.reason} ${failure?.message}`, /^CommandFailed .*no such program.*rebootCommand/);
  });

  it('waits for a copy, and for only 5 minutes if downtime is accepted', () => {
    const volumes = [volume('a', { copies: 'a,b', behind: 'b' })];
    const accepting = round('waiting', { allowDowntime: true });
    assert.match(
      `${next(round('waiting'), { volumes, ...after(59) }).round.waitingFor[0]}`,
      /current copy of claim ns\/data/,
    );
    assert.equal(next(accepting, { volumes, ...after(4) }).round.phase, 'waiting');
    assert.equal(next(accepting, { volumes, ...after(5) }).round.phase, 'draining');
  });

  it('does not cause downtime that has appeared since the request', () => {
    const state = {
      nodes: CORDONED,
      volumes: [volume('a')],
      pods: [pod('db', 'a', 'StatefulSet/db', { claim: 'data' })],
    };
    assert.equal(next(round('draining'), state).round.phase, 'draining');
    assert.equal(next(round('draining', { allowDowntime: true }), state).round.phase, 'rebooting');
  });

  it('skips a machine that was removed', () => {
    const { rebooted, queue } = next(round('draining'), { nodes: [node('b')], peers: peers('b') }).round;
    assert.deepEqual([rebooted, queue[0]?.node], [[], 'b']);
  });

  it('keeps the turn of a machine that may have received the command when it is cancelled', () => {
    assert.equal(cancelRound(round('draining'), NOW).phase, 'cancelled');
    const cancelled = cancelRound(round('rebooting'), NOW);
    assert.equal(cancelled.phase, 'rebooting');
    assert.equal(next({ ...cancelled, phase: 'settling' }, {}, { watchedMs: MINUTE }).round.phase, 'cancelled');
    assert.deepEqual(cancelRound(round('failed', { failures: [FAILURE] }), NOW).failures, []);
  });

  it('pauses windows after a failure, and for 12 hours after a cancellation', () => {
    assert.equal(automaticPause(round('done', { failures: [FAILURE] }), cluster()), 'the reboot of a has failed');
    assert.equal(automaticPause(round('failed', { failures: [FAILURE] }), cluster({ nodes: [node('b')] })), undefined);
    assert.match(`${automaticPause(round('cancelled'), cluster(after(719)))}`, /cancelled/);
    assert.equal(automaticPause(round('cancelled'), cluster(after(720))), undefined);
  });
});
