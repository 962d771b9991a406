import assert from 'node:assert/strict';
import { silentLogger } from '../../../../src/base/log.js';
import { seededRandom } from '../../../../src/base/random.js';
import { ENDPOINTSLICES } from '../../../../src/api/resource.js';
import type { EndpointConditions, EndpointSlice } from '../../../../src/api/types/discovery-v1.js';
import { Informer } from '../../../../src/client/informer.js';
import { EndpointDrain } from '../../../../src/node/kubelet/endpoint-drain.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { MemoryClient } from '../../../simulator/memory-client.js';

const POD = { metadata: { namespace: 'default', name: 'web', uid: 'u1' } };
const ASKED = { ready: true, serving: true, terminating: false };
const LEAVING = { ready: false, serving: true, terminating: true };

describe('pods that Services send requests to', () => {
  let clock: ManualClock;
  let client: MemoryClient;
  let slices: Informer<EndpointSlice>;
  let endpointDrain: EndpointDrain;

  beforeEach(async () => {
    clock = new ManualClock();
    client = new MemoryClient({ clock, random: seededRandom(1) });
    slices = new Informer({ client, clock, log: silentLogger }, ENDPOINTSLICES);
    endpointDrain = new EndpointDrain(clock, slices);
    await slices.start();
    await slices.synced;
  });

  afterEach(() => slices.stop());

  const told = (conditions: EndpointConditions, labels: Record<string, string> = {}) =>
    client.create(ENDPOINTSLICES, {
      metadata: { namespace: 'default', name: 'web-1', labels },
      addressType: 'IPv4',
      endpoints: [{ addresses: ['10.0.0.1'], conditions, targetRef: { uid: 'u1' } }],
    });

  /** After how many milliseconds it may stop. */
  async function waits(graceSeconds: number, change?: () => Promise<unknown>) {
    let over = false;
    const began = clock.monotonicMs();
    const task = endpointDrain.of(POD, graceSeconds).then(() => (over = true));
    await clock.advance(0);
    for (let step = 0; !over && step < 100; step++) {
      if (step === 2) await change?.();
      await clock.advance(50);
    }
    await task;
    return clock.monotonicMs() - began;
  }

  it('stop at once when none does', async () => {
    assert.equal(await waits(30), 0);
    await told({ ready: false, serving: false, terminating: true });
    await clock.advance(0);
    assert.equal(await waits(30), 0, 'it never was ready');
  });

  it('stop at once when clients only look up its address', async () => {
    await told(ASKED, { 'service.kubernetes.io/headless': '' });
    await clock.advance(0);
    assert.equal(await waits(30), 0);
  });

  it('go on until the proxies know that it ends', async () => {
    await told(ASKED);
    await clock.advance(0);
    const change = () =>
      client.patch(ENDPOINTSLICES, 'default', 'web-1', 'merge', {
        endpoints: [{ addresses: ['10.0.0.1'], conditions: LEAVING, targetRef: { uid: 'u1' } }],
      });
    assert.equal(await waits(30, change), 400);
    assert.equal(await waits(30), 300, 'known before it was asked');
  });

  it('stop after a while when nobody tells the proxies, with most of their grace left', async () => {
    await told(ASKED);
    await clock.advance(0);
    assert.equal(await waits(30), 2_000);
    assert.equal(await waits(2), 500);
  });
});
