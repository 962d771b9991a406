import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdirSync, mkdtempSync, openSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { systemClock } from '../../../src/base/clock.js';
import { stopAgentsOf } from '../../../src/installation/running-agent.js';

describe('an agent that was started by hand', function () {
  this.timeout(120_000);
  let folder: string;
  const children: ChildProcess[] = [];

  /** Starts a process that has the file open, and resolves with the signal that ends it. */
  async function holder(file: string, flags: string): Promise<unknown> {
    mkdirSync(dirname(join(folder, file)), { recursive: true });
    const fd = openSync(join(folder, file), flags);
    const child = spawn('sleep', ['3600'], { stdio: [fd, 'ignore', 'ignore'] });
    closeSync(fd);
    children.push(child);
    return (await once(child, 'exit'))[1];
  }

  before(() => (folder = mkdtempSync(join(tmpdir(), 'skein-running-'))));
  after(() => rmSync(folder, { recursive: true }));

  it('is stopped, unlike the agent of another directory and programs that read or inherited its files', async () => {
    const opensStore = `(globalThis.db = new (require('classic-level').ClassicLevel)(process.argv[1])).open().then(console.log); process.stdin.resume()`;
    const peer = spawn(process.execPath, ['-e', opensStore, join(folder, 'ours/store')]);
    children.push(peer);
    await once(peer.stdout, 'data');
    const agents = [once(peer, 'exit').then(([, signal]) => signal), holder('ours/worker.running', 'a')];
    const others = [
      holder('other/worker.running', 'a'),
      holder('ours/worker.running', 'r'),
      holder('ours/store/LOCK', 'a'),
    ];
    try {
      for (const name of ['missing', 'ours']) assert.deepEqual(await stopAgentsOf(systemClock, join(folder, name)), []);
    } finally {
      for (const child of children) child.kill('SIGKILL');
    }
    assert.deepEqual(await Promise.all([...agents, ...others]), [
      'SIGTERM',
      'SIGTERM',
      'SIGKILL',
      'SIGKILL',
      'SIGKILL',
    ]);
  });
});
