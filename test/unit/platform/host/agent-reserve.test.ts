import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { protectedMebibytes, reserveForAgent } from '../../../../src/platform/host/agent-reserve.js';

describe("the agent's reserve", () => {
  /** The files of a machine after the agent has started on it. */
  function afterStart(files: Record<string, string>): Record<string, string> {
    const root = mkdtempSync(join(tmpdir(), 'skein-reserve-'));
    try {
      for (const [path, text] of Object.entries(files)) {
        mkdirSync(dirname(join(root, path)), { recursive: true });
        writeFileSync(join(root, path), text);
      }
      reserveForAgent(root);
      const texts = Object.keys(files).map((path) => [path, readFileSync(join(root, path), 'utf8')] as const);
      return Object.fromEntries(texts.filter(([path, text]) => text !== files[path]));
    } finally {
      rmSync(root, { recursive: true });
    }
  }
  const machine = (path: string, group = path) => ({
    'proc/self/oom_score_adj': '0\n',
    'proc/self/cgroup': `0::${path}\n`,
    'sys/fs/cgroup/cgroup.subtree_control': 'cpu io memory pids\n',
    [`sys/fs/cgroup${group}/cgroup.procs`]: '',
    [`sys/fs/cgroup${group}/memory.min`]: '0\n',
    [`sys/fs/cgroup${group}/io.weight`]: 'default 100\n',
    [`sys/fs/cgroup${group}/cpu.weight`]: '5000\n',
  });
  const SCORE = { 'proc/self/oom_score_adj': '-900' };
  const reserved = (group: string) => ({
    ...SCORE,
    [`sys/fs/cgroup${group}/memory.min`]: String(protectedMebibytes() * 2 ** 20),
    [`sys/fs/cgroup${group}/io.weight`]: '1000',
  });

  it('is set in the cgroup of its service, and lowers nothing', () => {
    assert.deepEqual(afterStart(machine('/openrc.skein')), reserved('/openrc.skein'));
  });

  it('needs a cgroup other than the root', () => {
    const moved = { 'sys/fs/cgroup/skein-agent/cgroup.procs': String(process.pid) };
    assert.deepEqual(afterStart(machine('/', '/skein-agent')), { ...reserved('/skein-agent'), ...moved });
  });

  it('leaves cgroups that systemd or somebody else manages', () => {
    assert.deepEqual(afterStart({ ...machine('/init.scope'), 'run/systemd/system/x': '' }), SCORE);
    assert.deepEqual(afterStart(machine('/users/1')), SCORE);
  });

  it('keeps an out-of-memory score that was chosen', () => {
    assert.deepEqual(afterStart({ 'proc/self/oom_score_adj': '-500\n' }), {});
  });
});
