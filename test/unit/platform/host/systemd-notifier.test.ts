import assert from 'node:assert/strict';
import { ServiceGroup } from '../../../../src/base/lifecycle.js';
import { silentLogger } from '../../../../src/base/log.js';
import type { Command } from '../../../../src/platform/host/command.js';
import { SystemdNotifier } from '../../../../src/platform/host/systemd-notifier.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

describe('a start under systemd', () => {
  /** Starts services that take these seconds each; resolves with the messages and their times. */
  async function start(socket: string | undefined, ...seconds: number[]): Promise<string[]> {
    const clock = new ManualClock();
    const origin = clock.monotonicMs();
    const sent: string[] = [];
    const command: Command = {
      run(program, args) {
        sent.push(`${(clock.monotonicMs() - origin) / 1000} s: ${program} ${args.join(' ')}`);
        return Promise.resolve({ code: 0, stdout: '', stderr: '' });
      },
    };
    const systemd = new SystemdNotifier({ clock, command }, socket);
    const services = seconds.map((s) => ({
      name: 'slow',
      start: async () => clock.advance(s * 1000),
      stop: () => Promise.resolve(),
    }));
    await new ServiceGroup('agent', services, silentLogger).start(() => systemd.progress());
    systemd.ready();
    return sent;
  }

  it('extends the timeout after each slow step, and never during one', async () => {
    assert.deepEqual(await start('/run/notify', 100, 1, 1, 150), [
      '100 s: systemd-notify EXTEND_TIMEOUT_USEC=180000000',
      '252 s: systemd-notify EXTEND_TIMEOUT_USEC=180000000',
      '252 s: systemd-notify --ready',
    ]);
  });

  it('runs no program where systemd is not listening', async () => {
    assert.deepEqual(await start(undefined, 100), []);
  });
});
