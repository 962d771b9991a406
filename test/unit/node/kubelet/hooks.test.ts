import assert from 'node:assert/strict';
import { execAnswer, runCommand } from '../../../../src/node/kubelet/hooks.js';
import type { ExecOptions } from '../../../../src/node/runtime/runtime.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

/** An engine that begins a command after `beginMs`, which then takes `takesMs`. */
function engine(clock: ManualClock, beginMs: number, takesMs: number) {
  const exec = (_id: string, { observe, signal }: ExecOptions): Promise<number> => {
    const beginsAt = clock.monotonicMs() + beginMs;
    observe?.(() => Promise.resolve(clock.monotonicMs() >= beginsAt));
    return clock.sleep(beginMs + takesMs, signal).then(() => 0);
  };
  return { exec };
}

describe('the command of a probe', () => {
  const answer = async (beginMs: number, takesMs: number, sinceBegun = true) => {
    const clock = new ManualClock();
    const run = runCommand(engine(clock, beginMs, takesMs), clock, 'id', ['check'], 1_000, { sinceBegun });
    const result = execAnswer(run, ['check']).then((given) => ({ ...given, atMs: clock.monotonicMs() }));
    const beganMs = clock.monotonicMs();
    for (let step = 0; step < 250; step++) await clock.advance(100);
    const { outcome, output, atMs } = await result;
    return { outcome, output, afterMs: atMs - beganMs };
  };

  it('has its time from when it runs, however long a busy engine takes to begin it', async () => {
    assert.equal((await answer(5_100, 400)).outcome, 'success');
    const { afterMs, ...late } = await answer(5_100, 60_000);
    assert.deepEqual(late, { outcome: 'failure', output: 'command "check" timed out' });
    assert(afterMs >= 5_600 && afterMs <= 6_100, `${afterMs} ms`);
  });

  it('is late at once where it began at once, and where its time counts from the question', async () => {
    assert.equal((await answer(0, 60_000)).afterMs, 1_000);
    assert.deepEqual((await answer(5_000, 0, false)).afterMs, 1_000);
  });

  it('says nothing of the container when it never begins', async () => {
    const { outcome, output } = await answer(60_000, 0);
    assert.equal(outcome, 'unknown');
    assert.match(output, /the command did not begin within 20 s/);
  });
});
