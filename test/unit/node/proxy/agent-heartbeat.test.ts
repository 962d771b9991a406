import assert from 'node:assert/strict';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Command } from '../../../../src/platform/host/command.js';
import { systemClock } from '../../../../src/base/clock.js';
import { AgentHeartbeat } from '../../../../src/node/proxy/agent-heartbeat.js';

const command: Command = { run: () => Promise.resolve({ code: 1, stdout: '', stderr: '' }) };

describe('signs of life of an agent', () => {
  let folder: string;
  beforeEach(async () => (folder = await mkdtemp(join(tmpdir(), 'signs-'))));
  afterEach(() => rm(folder, { recursive: true }));
  const sign = (where = folder) => new AgentHeartbeat({ clock: systemClock, command }, ['10.96.0.10'], where);
  const list = () => readFile(join(folder, 'skein-agent'), 'utf8');

  it('are renewed while it answers, and taken back when it stops', async () => {
    await writeFile(join(folder, 'skein-agent'), '');
    const signs = sign();
    signs.begin();
    while ((await list()) !== '+10.96.0.10\n') await systemClock.sleep(5);
    await writeFile(join(folder, 'skein-agent'), '');
    while ((await list()) !== '+10.96.0.10\n') await systemClock.sleep(5);
    signs.end();
    assert.equal(await list(), '-10.96.0.10\n');
  });

  it('need a kernel that keeps them, and a rule that asks for them', async () => {
    assert.equal(await sign().isSupported(), true);
    assert.equal(await sign(join(folder, 'none')).isSupported(), false);
    // No rule yet: nothing is made.
    sign().end();
    await assert.rejects(list(), { code: 'ENOENT' });
  });
});
