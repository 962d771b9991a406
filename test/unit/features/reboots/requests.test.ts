import assert from 'node:assert/strict';
import type { GroupResource } from '../../../../src/api/resource.js';
import { KUBELET_LABEL } from '../../../../src/api/skein/node-kinds.js';
import type { KubeObject } from '../../../../src/api/object.js';
import { systemClock } from '../../../../src/base/clock.js';
import { seededRandom } from '../../../../src/base/random.js';
import { describeReboots } from '../../../../src/cli/commands/reboot.js';
import { readRound, rebootExecutor } from '../../../../src/features/reboots/record.js';
import { cancelReboots, rebootStatus, requestReboots } from '../../../../src/features/reboots/requests.js';
import type { RoundDeps } from '../../../../src/features/reboots/round-store.js';
import { node } from './states.js';

/** The peers a (the sequencer), b and the witness w, the workers x and y, and a node with an upstream kubelet. */
function world(answers: Record<string, Error | object> = {}) {
  const kubelet = { ...node('k'), metadata: { name: 'k', labels: { [KUBELET_LABEL]: 'upstream' } } };
  const nodes = [node('a'), node('b'), kubelet, node('x'), node('y', { isReady: false })];
  let stored: KubeObject | undefined;
  const store = { get: () => stored, put: (_: unknown, object: KubeObject) => (stored = object) };
  const execute = rebootExecutor(() => assert.fail('another write'));
  const replica = {
    ...store,
    registry: { peers: ['a', 'b', 'w'].map((name) => ({ id: name, name, witness: name === 'w' || undefined })) },
    view: { voters: ['a', 'b', 'w'], epoch: { leader: 'a' } },
    list: ({ resource }: GroupResource) => (resource === 'nodes' ? nodes : []),
    barrier: () => Promise.resolve(),
    write: (_: string, request: object) => Promise.resolve(execute(store as never, request)),
  };
  const call = (name: string) => {
    const answer = answers[name];
    return answer instanceof Error
      ? Promise.reject(answer)
      : Promise.resolve({ boot: `${name}1`, nowMs: 0, ...answer });
  };
  const deps = { clock: systemClock, random: seededRandom(1), replica, calls: { call } } as unknown as RoundDeps;
  const request = (body: unknown) =>
    requestReboots(deps, Buffer.from(typeof body === 'string' ? body : JSON.stringify(body)));
  return { deps, request, round: () => readRound(store) };
}

describe('a request for reboots', () => {
  it('takes workers first and the sequencer last, binds each to its boot, and names what it leaves out', async () => {
    const { request, round } = world();
    const { skipped } = await request({ dryRun: true });
    assert.deepEqual(skipped, ['k: it runs no skein agent', 'y: it is not ready', 'w: it is a witness']);
    assert.equal(round(), undefined);
    await request({});
    assert.deepEqual(
      round()?.queue.map(({ node: name, boot }) => `${name} ${boot}`),
      ['x x1', 'b b1', 'a a1'],
    );
  });

  it('is refused for a named machine that cannot be rebooted', async () => {
    const { request, round } = world({ x: new Error('timed out'), b: { refusal: 'it is no service' } });
    for (const [name, why] of Object.entries({
      x: /does not answer \(timed out\)/,
      b: /no service/,
      y: /not ready/,
      w: /witness/,
      z: /not found/,
    }))
      await assert.rejects(request({ nodes: ['a', name] }), why);
    assert.equal(round(), undefined);
  });

  it('never means all nodes by mistake', async () => {
    const { request, round } = world();
    for (const body of [
      '',
      '{',
      'null',
      [],
      { node: ['a'] },
      { nodes: [] },
      { nodes: null },
      { nodes: 'a' },
      { nodes: [1] },
      { dryRun: 'yes' },
    ])
      await assert.rejects(request(body), { code: 400 }, JSON.stringify(body));
    assert.equal(round(), undefined);
  });

  it('wins or loses against a simultaneous one', async () => {
    const { request } = world();
    const results = await Promise.allSettled([request({ nodes: ['a'] }), request({ nodes: ['b'] })]);
    assert.deepEqual(
      results.map(({ status }) => status),
      ['fulfilled', 'rejected'],
    );
  });

  it('is shown, and cancelled', async () => {
    const { deps, request } = world();
    assert.deepEqual(describeReboots(await cancelReboots(deps)), ['there has been no round']);
    await request({ nodes: ['b', 'a', 'b'] });
    const shown = describeReboots(await rebootStatus(deps)).join('\n');
    assert.match(shown, /^the round of \S+ is in progress\nb: checking that the cluster can spare it\nnext: a$/);
    assert.match(describeReboots(await cancelReboots(deps)).join('\n'), /was cancelled\nnot finished: b, a$/);
  });
});
