import assert from 'node:assert/strict';
import type { Round } from '../../../../src/features/reboots/record.js';
import { automaticPause } from '../../../../src/features/reboots/required.js';
import { cancelRound, step, type Observed } from '../../../../src/features/reboots/round.js';
import { cluster, MINUTE, node, NOW, peers, pod, round, volume, type State } from './states.js';

const CORDONED = [node('a', { cordoned: true }), node('b'), node('c')];
const GONE = { nodes: [node('a', { isReady: false }), node('b'), node('c')], peers: peers('-a b c') };
const FAILURE = { node: 'a', reason: 'DrainBlocked', message: 'm' } as const;
const NEW_BOOT = { machine: { boot: 'a2', nowMs: 0 } };

const next = (from: Round, state: State = {}, more: Partial<Observed> = {}) =>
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

  it('drains for as long as a final copy advances, but not for a volume that is still written', () => {
    const volumes = [{ ...volume('a', { copies: 'a,b', behind: 'b' }), isCopiedSlowly: true }];
    const waited = next(round('draining'), { nodes: CORDONED, volumes, ...after(50) }).round;
    assert.equal(waited.phase, 'draining');
    const stalled = [volume('a', { copies: 'a,b', behind: 'b' })];
    assert.equal(next(waited, { nodes: CORDONED, volumes: stalled, ...after(59) }).round.phase, 'draining');
    const failed = ['failed', 'DrainBlocked'];
    assert.deepEqual(outcome(next(waited, { nodes: CORDONED, volumes: stalled, ...after(60) })), failed);
    const pods = [pod('db', 'a', 'StatefulSet/db', { claim: 'data' })];
    assert.deepEqual(outcome(next(round('draining'), { nodes: CORDONED, volumes, pods, ...after(10) })), failed);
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

  describe('after the boot', () => {
    const db = (name: string, nodeName: string, isReady = true) => pod(name, nodeName, 'StatefulSet/db', { isReady });
    const broken = pod('broken', 'a', '', { isReady: false });
    const drained = next(round('waiting', { allowDowntime: true }), {
      pods: [db('db-0', 'a'), db('db-1', 'b'), broken],
    });
    const back = next(next(drained.round, { nodes: CORDONED }).round, {}, NEW_BOOT).round;
    const settle = (pods: NonNullable<State['pods']>, minutes: number, from = back) =>
      next(from, { pods, ...after(minutes) }, { ...NEW_BOOT, watchedMs: minutes * MINUTE });
    const recovering = [db('db-0', 'a', false), db('db-1', 'b'), broken];

    it('keeps the turn until the pods that were ready are ready again', () => {
      const { phase, waitingFor } = settle(recovering, 9).round;
      assert.deepEqual([phase, waitingFor], ['settling', ['pod ns/db-0 to be ready']]);
      const passed = settle([db('db-0', 'a'), db('db-1', 'b'), broken], 1).round;
      assert.deepEqual([passed.phase, passed.readyBefore], ['waiting', undefined]);
    });

    it('waits for the successor of a pod that is gone, but not for a workload that has shrunk', () => {
      assert.deepEqual(settle([db('new', '', false), db('db-1', 'b')], 1).round.waitingFor, ['pod ns/new to be ready']);
      assert.equal(settle([db('db-1', 'b')], 1).round.phase, 'waiting');
    });

    it('fails after 10 minutes and names the pods, unless it is cancelled', () => {
      const failed = settle(recovering, 10);
      assert.deepEqual(outcome(failed), ['failed', 'PodsNotReady']);
      assert.match(`${failed.round.failures[0]?.message}`, /: ns\/db-0\. /);
      assert.deepEqual(outcome(settle(recovering, 1, cancelRound(back, NOW))), ['cancelled']);
    });

    it('gives the pods of a machine that has booted by itself 10 minutes', () => {
      assert.deepEqual(settle(recovering, 9, round('waiting')).round.rebooted, []);
      assert.deepEqual(settle(recovering, 10, round('waiting')).round.rebooted, ['a']);
    });
  });

  it('sends no command after a cancellation, and ends when none can arrive any more', () => {
    const cancelled = cancelRound(round('rebooting'), NOW);
    const early = next(cancelled, {}, { watchedMs: MINUTE });
    assert.deepEqual([early.reboot, early.round.phase], [undefined, 'rebooting']);
    const watched = { watchedMs: 2 * MINUTE };
    const ended = next(cancelled, {}, watched);
    assert.deepEqual([ended.reboot, ended.round.rebooted, outcome(ended)], [undefined, [], ['cancelled']]);
    for (const machine of [undefined, { boot: 'a1', nowMs: 0, attempt: { round: 'r' } }])
      assert.equal(next(cancelled, {}, { ...watched, machine }).round.phase, 'rebooting');
  });

  it('blames rebootCommand only if the machine has run it', () => {
    const failure = (from: Round, minutes: number, more = {}) => {
      const [first] = next(from, after(minutes), { watchedMs: 2 * MINUTE, ...more }).round.failures;
      return `${first?.reason} ${first?.message}`;
    };
    const withheld = next(round('rebooting'), { peers: peers('a b -c') }).round;
    assert.match(failure(withheld, 7), /^CannotBeSpared .*peer c to return/);
    assert.match(failure(next(withheld).round, 15), /^NotRebooted (?!.*rebootCommand)/);
    const machine = { boot: 'a1', nowMs: 0, attempt: { round: 'r' } };
    assert.match(failure(withheld, 15, { machine }), /^NotRebooted .*rebootCommand/);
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
