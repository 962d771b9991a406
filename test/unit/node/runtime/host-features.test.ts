import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { readCgroup } from '../../../../src/node/runtime/cgroup-use.js';
import { devicesAt } from '../../../../src/node/runtime/containerd/devices.js';
import { readHost } from '../../../../src/node/runtime/containerd/host.js';
import { enableGroupKill, memoryCgroupOf, wasOomKilled } from '../../../../src/node/runtime/oom.js';
import { openFilesLimit } from '../../../../src/node/runtime/open-files.js';

describe("runtimes and the kernel's files", () => {
  let root: string;
  beforeEach(async () => (root = await mkdtemp(join(tmpdir(), 'skein-kernel-'))));
  afterEach(() => rm(root, { recursive: true, force: true }));

  const put = async (files: Record<string, string>) => {
    for (const [path, text] of Object.entries(files)) {
      await mkdir(dirname(join(root, path)), { recursive: true });
      await writeFile(join(root, path), text);
    }
  };
  const kernel = () => ({ proc: join(root, 'proc'), cgroups: join(root, 'cgroup'), log: join(root, 'kmsg') });
  const SCOPE = 'kubepods.slice/docker-c0ffee.scope';

  it("sets memory.oom.group on the container's own cgroup, and on no other", async () => {
    await put({
      'proc/1/cgroup': `0::/${SCOPE}/init.scope\n`,
      'proc/2/cgroup': '0::/ssh.service\n',
      'proc/3/cgroup': '0::/docker-without-memory.scope\n',
      [`cgroup/${SCOPE}/memory.oom.group`]: '0',
      'cgroup/ssh.service/memory.oom.group': '0',
    });
    for (const pid of [1, 2, 4]) await enableGroupKill('c0ffee', pid, kernel());
    await enableGroupKill('without-memory', 3, kernel());
    const value = (cgroup: string) => readFile(join(root, 'cgroup', cgroup, 'memory.oom.group'), 'utf8');
    assert.deepEqual([await value(SCOPE), await value('ssh.service')], ['1', '0']);
  });

  it("learns of an OOM kill from the cgroup, or from the kernel's log when the cgroup is gone", async () => {
    await put({ 'proc/1/cgroup': `0::/${SCOPE}\n`, [`cgroup/${SCOPE}/memory.events`]: 'oom 1\noom_kill 0\n' });
    const cgroup = await memoryCgroupOf('c0ffee', 1, kernel());
    assert.equal(await wasOomKilled('c0ffee', cgroup, kernel()), false);
    await put({ [`cgroup/${SCOPE}/memory.events`]: 'oom 1\noom_kill 2\n' });
    assert.equal(await wasOomKilled('c0ffee', cgroup, kernel()), true);
    await rm(join(root, 'cgroup'), { recursive: true });
    assert.equal(await wasOomKilled('c0ffee', cgroup, kernel()), false);
    await put({ kmsg: `6,1,2,-;oom-kill:constraint=CONSTRAINT_NONE,cpuset=other,task_memcg=/${SCOPE},task=a,pid=1\n` });
    assert.equal(await wasOomKilled('c0ffee', cgroup, kernel()), true);
    assert.equal(await wasOomKilled('other', undefined, kernel()), false);
  });

  it('reports CPU time without the memory cgroup', async () => {
    await put({
      'proc/1/cgroup': `0::/${SCOPE}\n`,
      [`cgroup/${SCOPE}/cpu.stat`]: 'usage_usec 1500000\n',
      'proc/2/cgroup': '2:cpu,cpuacct:/docker/a\n0::/\n',
      'cgroup/cpuacct/docker/a/cpuacct.usage': '2500000000\n',
    });
    const at = { proc: kernel().proc, groups: kernel().cgroups };
    const [v2, v1] = [await readCgroup(1, at), await readCgroup(2, at)];
    assert.deepEqual([v2?.cpuSeconds, v2?.workingSetBytes, v1?.cpuSeconds], [1.5, 0, 2.5]);
  });

  it('sees a missing memory controller and an AppArmor profile for crun', async () => {
    await put({
      'sys/fs/cgroup/cgroup.controllers': 'cpuset cpu io pids\n',
      'sys/kernel/security/apparmor/profiles': 'crun (unconfined)\ndocker-default (enforce)\n',
    });
    const { cgroupV2, memoryCgroup, crunIsConfined, appArmor } = await readHost(root);
    assert.deepEqual([cgroupV2, memoryCgroup, crunIsConfined, appArmor], [true, false, true, 'docker-default']);
  });

  it('gives containers 1,048,576 open files, or what the machine allows', async () => {
    await put({
      'proc/sys/fs/nr_open': '1073741816\n',
      'proc/self/limits': 'Max open files    1024    20000    files\n',
    });
    assert.equal(await openFilesLimit(true, kernel().proc), 1_048_576);
    assert.equal(await openFilesLimit(false, kernel().proc), 20_000);
    await put({ 'proc/sys/fs/file-max': '100000\n' });
    assert.equal(await openFilesLimit(true, kernel().proc), 75_000);
  });

  it('follows a link that names a device, but not the links in a directory of devices', async () => {
    await symlink('/dev/null', join(root, 'stdin'));
    assert.deepEqual(await devicesAt(root, '/dev'), []);
    assert.deepEqual(
      (await devicesAt(join(root, 'stdin'), '/dev/x')).map(({ major, minor }) => [major, minor]),
      [[1, 3]],
    );
  });
});
