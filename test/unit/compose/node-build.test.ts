import assert from 'node:assert/strict';
import { untilRunning } from '../../../src/compose/images/node-build.js';

describe('the wait for the pod of a build', () => {
  /** Resolves with the outcome, and the minutes until then. */
  async function waitFor(waiting: object | undefined, runsAtMinute = Infinity) {
    let nowMs = 0;
    const clock = { monotonicMs: () => nowMs, sleep: (ms: number) => Promise.resolve(void (nowMs += ms)) };
    const pending = { phase: 'Pending', containerStatuses: waiting && [{ state: { waiting } }] };
    const find = () => Promise.resolve({ status: nowMs < runsAtMinute * 60_000 ? pending : { phase: 'Running' } });
    const outcome = await untilRunning({ find } as never, clock as never, {} as never).then(
      () => 'runs',
      (error: Error) => error.message,
    );
    return [outcome, Math.round(nowMs / 60_000)];
  }

  it('lasts while a slow node makes its image, but not for ever', async () => {
    assert.deepEqual(await waitFor({ reason: 'ContainerCreating' }, 5), ['runs', 5]);
    assert.deepEqual(await waitFor({ reason: 'ContainerCreating' }), ['the pod of the build does not start', 15]);
  });

  it('ends sooner if the node reports a failure, or nothing', async () => {
    assert.deepEqual(await waitFor({ reason: 'ErrImagePull', message: 'no room' }), ['no room', 2]);
    assert.deepEqual(await waitFor(undefined), ['the pod of the build does not start', 2]);
  });
});
