import assert from 'node:assert/strict';
import { silentLogger } from '../../../../src/base/log.js';
import type { Stored } from '../../../../src/api/object.js';
import type { Pod, PodStatus } from '../../../../src/api/types/core-v1.js';
import type { Client } from '../../../../src/client/client.js';
import { newPodState } from '../../../../src/node/kubelet/pod-worker.js';
import { StatusWriter } from '../../../../src/node/kubelet/status-writer.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

const podNamed = (name: string): Stored<Pod> => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name, namespace: 'default', uid: name, resourceVersion: '1' },
  spec: { containers: [{ name: 'main', image: 'app' }] },
});

const RUNNING: PodStatus = { phase: 'Running' };
const STARTING: PodStatus = { phase: 'Pending', podIP: '10.0.0.1' };

/** An API that takes its time for each write. */
function slowApi(writeMs: number) {
  const clock = new ManualClock();
  const written: string[] = [];
  const client = {
    async patch(
      _resource: unknown,
      _namespace: string,
      name: string,
      _type: string,
      { status }: { status: PodStatus },
    ) {
      await clock.sleep(writeMs);
      written.push(name);
      return { ...podNamed(name), metadata: { ...podNamed(name).metadata, resourceVersion: '2' }, status };
    },
  } as unknown as Client;
  return { clock, written, writer: new StatusWriter({ client, clock, log: silentLogger }) };
}

describe('statuses of pods on their way to the API', () => {
  it('are written at once where others wait for them, and within a second where they only show a step', async () => {
    const { clock, written, writer } = slowApi(10);
    writer.report(newPodState(podNamed('runs'), false), RUNNING);
    await clock.advance(10);
    assert.deepEqual(written, ['runs']);
    writer.report(newPodState(podNamed('starts'), false), STARTING);
    await clock.advance(900);
    assert.deepEqual(written, ['runs']);
    await clock.advance(200);
    assert.deepEqual(written, ['runs', 'starts']);
  });

  it('show the steps of few pods where many start together', async () => {
    const { clock, written, writer } = slowApi(10);
    const states = ['a', 'b', 'c', 'd'].map((name) => newPodState(podNamed(name), false));
    for (const state of states) writer.report(state, STARTING);
    await clock.advance(1_500);
    assert.deepEqual(written, ['a']);
    for (const state of states) writer.report(state, RUNNING);
    await clock.advance(10_000);
    assert.deepEqual(written, ['a', 'a', 'b', 'c', 'd']);
  });

  it('go together where pods begin to run one after the other, and with the last of them at once', async () => {
    const { clock, written, writer } = slowApi(10);
    const states = ['a', 'b', 'c', 'd'].map((name) => newPodState(podNamed(name), false));
    for (const state of states) writer.report(state, STARTING);
    const counts = [];
    for (const [i, state] of states.entries()) {
      writer.report(state, RUNNING);
      await clock.advance(i < 2 ? 160 : 10);
      counts.push(written.length);
    }
    assert.deepEqual(counts, [0, 2, 2, 4]);
  });

  it('do not wait for others to tell of a failure', async () => {
    const { clock, written, writer } = slowApi(10);
    writer.report(newPodState(podNamed('starts'), false), STARTING);
    writer.report(newPodState(podNamed('fails'), false), { phase: 'Failed' });
    await clock.advance(10);
    assert.deepEqual(written, ['fails']);
  });

  it('show fewer steps while the API is busy', async () => {
    const { clock, written, writer } = slowApi(300);
    writer.report(newPodState(podNamed('runs'), false), RUNNING);
    await clock.advance(300);
    const state = newPodState(podNamed('starts'), false);
    writer.report(state, STARTING);
    await clock.advance(5_000);
    assert.deepEqual(written, ['runs']);
    // What matters does not wait, and the step before it is not written any more.
    writer.report(state, { ...STARTING, ...RUNNING });
    await clock.advance(300);
    await clock.advance(20_000);
    assert.deepEqual(written, ['runs', 'starts']);
  });
});
