import assert from 'node:assert/strict';
import { LEASES, NODES } from '../../../../../src/api/resource.js';
import { rfc3339Micro } from '../../../../../src/base/clock.js';
import { LeaseLiveness } from '../../../../../src/control/controllers/nodelifecycle/lease-liveness.js';
import type { NodeTrace } from '../../../../../src/control/controllers/nodelifecycle/liveness.js';
import { harness, type Harness } from '../harness.js';

describe('liveness of a node that is not a peer', () => {
  let h: Harness;
  let liveness: LeaseLiveness;
  let trace: NodeTrace;
  let changes: string[];
  let relay: (name: string) => void;

  const register = async (
    name: string,
    ready: string,
    labels: Record<string, string> = { 'skein.dev/kubelet': 'upstream' },
  ) => {
    h.client.seed(NODES, {
      metadata: { name, labels },
      status: { conditions: [{ type: 'Ready', status: ready }] },
    });
    await h.client.create(LEASES, { metadata: { namespace: 'kube-node-lease', name }, spec: {} });
    await h.clock.advance(0);
  };
  // The node's clock is an hour behind.
  const renew = async (name: string) => {
    await h.client.patch(LEASES, 'kube-node-lease', name, 'merge', {
      spec: { renewTime: rfc3339Micro(h.clock.nowMs() - 3_600_000) },
    });
    await h.clock.advance(0);
  };

  beforeEach(async () => {
    h = harness();
    [trace, changes] = [{ answers: true, forMs: 999_000 }, []];
    liveness = new LeaseLiveness(h, {
      isAlive: () => undefined,
      hasDiskFault: () => false,
      traceOf: () => trace,
      renewals: { onRenewal: (listener) => ((relay = listener), () => undefined) },
      onChange: () => () => undefined,
    });
    liveness.onChange((name) => changes.push(name));
    await h.run(liveness);
  });
  afterEach(() => h.stop());

  it('lasts for 50 s after each renewal of its Lease', async () => {
    await register('a', 'True');
    for (let round = 0; round < 3; round++) {
      await h.clock.advance(49_000);
      assert.equal(liveness.isAlive('a'), true);
      await renew('a');
    }
    await h.clock.advance(53_000);
    assert.deepEqual([liveness.isAlive('a'), changes], [false, ['a']]);
    await renew('a');
    assert.deepEqual([liveness.isAlive('a'), changes], [true, ['a', 'a']]);
  });

  it('lasts as long after a renewal that was not written', async () => {
    await register('a', 'True');
    await h.clock.advance(49_000);
    for (const name of ['a', 'unknown']) relay(name);
    await h.clock.advance(49_999);
    assert.deepEqual([liveness.isAlive('a'), liveness.isAlive('unknown')], [true, undefined]);
    await h.clock.advance(1);
    assert.equal(liveness.isAlive('a'), false);
  });

  it('counts silence from the expiry while the machine answers', async () => {
    await register('a', 'True');
    await h.clock.advance(53_000);
    assert.deepEqual(liveness.traceOf('a'), { answers: true, forMs: 3_000 });
    trace = { answers: false, forMs: 40_000 };
    assert.deepEqual(liveness.traceOf('a'), trace);
  });

  it('does not revive a lost node when the controller moves, and says nothing about peers', async () => {
    await register('lost', 'Unknown');
    await register('peer', 'True', {});
    await renew('peer');
    assert.deepEqual([liveness.isAlive('lost'), liveness.isAlive('peer')], [false, undefined]);
  });
});
