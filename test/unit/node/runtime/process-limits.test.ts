import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { silentLogger } from '../../../../src/base/log.js';
import { planProcesses, ProcessLimits, type ProcessSettings } from '../../../../src/node/runtime/process-limits.js';

describe('the limits of processes', () => {
  it('reserves a share that suits the machine, and limits single pods by default only on a small one', () => {
    assert.deepEqual(planProcesses(500, {}), { all: 250, each: 200 });
    assert.deepEqual(planProcesses(4_000, {}), { all: 3_000, each: 2_400 });
    assert.deepEqual(planProcesses(32_768, {}), { all: 29_492, each: undefined });
    assert.deepEqual(planProcesses(500, { reservedPids: 0, podPidsLimit: -1 }), { all: 500, each: undefined });
    assert.deepEqual(planProcesses(500, { reservedPids: 9_000, podPidsLimit: 20 }), { all: 50, each: 20 });
  });

  describe('on cgroup files', () => {
    let root: string;
    let commands: string[];
    const put = async (path: string, text: string) => {
      await mkdir(dirname(join(root, path)), { recursive: true });
      await writeFile(join(root, path), text);
    };
    const limitOf = (group: string) => readFile(join(root, 'cgroup', group, 'pids.max'), 'utf8');

    /** Confines the container `c0ffee`, whose process has this line in its list of cgroups. */
    async function confine(line: string, limits: Record<string, string>, settings: ProcessSettings = {}) {
      await put('proc/7/cgroup', `${line}\n`);
      for (const [group, limit] of Object.entries(limits)) await put(join('cgroup', group, 'pids.max'), limit);
      const run = (program: string, args: readonly string[]) => {
        commands.push([program, ...args].join(' '));
        return Promise.resolve({ code: 0, stdout: '', stderr: '' });
      };
      const kernel = { proc: join(root, 'proc'), cgroups: join(root, 'cgroup') };
      await new ProcessLimits({ log: silentLogger, command: { run } }, settings, kernel).confine('c0ffee', 7);
    }

    beforeEach(async () => {
      root = await mkdtemp(join(tmpdir(), 'skein-pids-'));
      commands = [];
      await put('proc/sys/kernel/pid_max', '4194304\n');
      await put('proc/sys/kernel/threads-max', '60000\n');
    });
    afterEach(() => rm(root, { recursive: true }));

    it('takes the limit of a cgroup that is the machine', async () => {
      const groups = { 'pids/h1': '500', 'pids/h1/kubepods': 'max', 'pids/h1/kubepods/c0ffee': 'max' };
      await confine('8:pids:/h1/kubepods/c0ffee\n0::/', groups);
      assert.deepEqual(await Promise.all(Object.keys(groups).map(limitOf)), ['500', '250', '200']);
      assert.deepEqual(commands, []);
    });

    it('takes the limit at the root of a cgroup namespace', async () => {
      await confine('0::/docker/kubepods/c0ffee', { '': '20000', 'docker/kubepods': 'max' });
      assert.equal(await limitOf('docker/kubepods'), '18000');
    });

    it('tells systemd of the limits, once', async () => {
      const groups = { 'kubepods.slice': 'max', 'kubepods.slice/kubepods-poda.slice': 'max' };
      const line = '0::/kubepods.slice/kubepods-poda.slice/docker-c0ffee.scope';
      await confine(line, groups, { podPidsLimit: 100 });
      await confine(line, {}, { podPidsLimit: 100 });
      assert.deepEqual(commands, [
        'systemctl set-property --runtime kubepods.slice TasksMax=54000',
        'systemctl set-property --runtime kubepods-poda.slice TasksMax=100',
      ]);
    });

    it('limits only the container itself if an earlier release started it outside the common cgroup', async () => {
      await confine('0::/docker/c0ffee', { docker: 'max', 'docker/c0ffee': 'max' }, { podPidsLimit: 100 });
      assert.deepEqual([await limitOf('docker'), await limitOf('docker/c0ffee')], ['max', '100']);
    });

    it('leaves the cgroups of another process that has got the pid', async () => {
      await confine('0::/kubepods/other', { kubepods: 'max', 'kubepods/other': 'max' }, { podPidsLimit: 100 });
      assert.deepEqual([await limitOf('kubepods'), await limitOf('kubepods/other')], ['max', 'max']);
    });
  });
});
