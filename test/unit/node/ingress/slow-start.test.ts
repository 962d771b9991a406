import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemClock, type Clock } from '../../../../src/base/clock.js';
import type { Command } from '../../../../src/platform/host/command.js';
import { Haproxy } from '../../../../src/node/ingress/haproxy.js';

describe('the ports of an HAProxy whose start fails', () => {
  let directory: string;
  let master: ChildProcess | undefined;

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'skein-slow-start-'));
    await mkdir(join(directory, 'run'));
    await writeFile(join(directory, 'haproxy.cfg'), 'frontend web\n  bind :80 name 80\n  bind :443 name 443\n');
  });

  afterEach(async () => {
    master?.stdin?.end();
    await rm(directory, { recursive: true, force: true });
  });

  /** Every sleep lasts ten seconds on its clock. */
  function haproxyWith(run: Command['run']): Haproxy {
    let nowMs = 0;
    const clock: Clock = { ...systemClock, monotonicMs: () => nowMs, sleep: async () => void (nowMs += 10_000) };
    return new Haproxy({ clock, command: { run } }, directory);
  }

  it('are its own if it runs but did not answer in time', async () => {
    const haproxy = haproxyWith(async () => {
      // Has the command line of a master, and never opens its sockets.
      master = spawn('sh', ['-c', 'echo; read line', '-W', join(directory, 'haproxy.cfg')], { argv0: 'haproxy' });
      assert.ok(master.stdout);
      await once(master.stdout, 'data');
      await writeFile(join(directory, 'run/pid'), `${master.pid}\n`);
      return { code: 0, stdout: '', stderr: '' };
    });
    await assert.rejects(haproxy.load(), /did not start in time/);
    assert.deepEqual([...(await haproxy.ports())], [80, 443]);
  });

  it('are not its own if it exited', async () => {
    const haproxy = haproxyWith(async () => ({ code: 1, stdout: '', stderr: '[ALERT] cannot bind socket' }));
    await assert.rejects(haproxy.load(), /cannot bind socket/);
    assert.deepEqual([...(await haproxy.ports())], []);
  });
});
