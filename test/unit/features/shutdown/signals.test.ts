import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { isMachineShutdown } from '../../../../src/platform/host/run-options.js';
import { listenForStop } from '../../../../src/features/shutdown/signals.js';

/** @param state what systemd says of the system. Undefined for an agent that systemd did not start. */
function agent(state: string | Error | undefined, shutdownSeconds = 90) {
  const seen = { exits: [] as number[], extensions: [] as number[], warnings: [] as string[] };
  const env = state === undefined ? {} : { INVOCATION_ID: '1' };
  const process = Object.assign(new EventEmitter(), { env, exit: (code: number) => void seen.exits.push(code) });
  const run = () =>
    typeof state === 'string'
      ? Promise.resolve({ code: 1, stdout: `${state}\n`, stderr: 'no bus' })
      : Promise.reject(state ?? new Error('systemd was asked'));
  const { signal } = listenForStop(
    {
      process,
      command: { run },
      systemd: { extendStop: (seconds) => void seen.extensions.push(seconds) },
      warn: (text) => void seen.warnings.push(text),
    },
    shutdownSeconds,
  );
  async function send(name: NodeJS.Signals): Promise<boolean> {
    process.emit(name, name);
    if (!signal.aborted) await once(signal, 'abort');
    return isMachineShutdown(signal);
  }
  return { ...seen, send };
}

describe('the signals that stop an agent', () => {
  it('mean a shutdown when systemd stops the system, and get the time for it', async () => {
    const { send, extensions } = agent('stopping');
    assert.equal(await send('SIGTERM'), true);
    assert.deepEqual(extensions, [150]);
  });

  it('leave pods running in every other state, and without systemd', async () => {
    for (const state of ['running', 'degraded', 'starting', undefined]) {
      const { send, extensions, warnings } = agent(state);
      assert.equal(await send('SIGTERM'), false);
      assert.deepEqual([extensions, warnings], [[], []]);
    }
    assert.equal(await agent('stopping').send('SIGINT'), false);
  });

  it('leave pods running with a warning when systemd does not answer', async () => {
    for (const state of ['', new Error('no bus')]) {
      const { send, warnings } = agent(state);
      assert.equal(await send('SIGTERM'), false);
      assert.match(warnings.join(), /pods are left running: no bus/);
    }
  });

  it('mean a shutdown with SIGPWR, which only another signal cuts short', async () => {
    const { send, exits } = agent(undefined);
    assert.equal(await send('SIGPWR'), true);
    await send('SIGPWR');
    assert.deepEqual(exits, []);
    await send('SIGTERM');
    assert.deepEqual(exits, [143]);
  });

  it('mean no shutdown without a budget', async () => {
    assert.equal(await agent('stopping', 0).send('SIGTERM'), false);
    assert.equal(await agent(undefined, 0).send('SIGPWR'), false);
  });
});
