import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PodCgroups } from '../../../../src/node/runtime/pod-cgroups.js';
import { readPressures } from '../../../../src/node/runtime/pressure.js';

describe('the cgroup of a pod on cgroup v2', () => {
  const limits = { cpuShares: 1024, cpuQuotaUs: 50_000, cpuPeriodUs: 100_000, memoryLimitBytes: 0 };
  const sandbox = { id: 's', uid: 'a-b', pid: 7 };
  let root: string;
  let commands: string[];
  let runtime: string;
  let cgroups: PodCgroups;

  beforeEach(async () => {
    root = await mkdtemp(join(tmpdir(), 'cgroups-'));
    await mkdir(join(root, '7'));
    commands = [];
    runtime = 'runc version 1.1.5+ds1';
    const run = (program: string, args: readonly string[]) => {
      if (args[0] === '--version')
        return Promise.resolve({ code: 0, stdout: runtime.startsWith(program) ? runtime : '', stderr: '' });
      commands.push([program, ...args].join(' '));
      return Promise.resolve({ code: 0, stdout: '', stderr: '' });
    };
    cgroups = new PodCgroups({ run }, join(root, 'state'), { proc: root, cgroups: root });
  });
  afterEach(() => rm(root, { recursive: true }));

  const runsIn = (path: string) => writeFile(join(root, '7', 'cgroup'), `0::${path}\n`);

  it('gets its limits from systemd where that keeps the cgroups', async () => {
    await runsIn('/kubepods.slice/kubepods-poda_b.slice/skein-s.scope');
    await cgroups.limit(sandbox, limits);
    await cgroups.remove('s');
    assert.deepEqual(commands, [
      'systemctl set-property --runtime kubepods-poda_b.slice CPUWeight=39 CPUQuota=50% MemoryMax=infinity',
      'systemctl stop kubepods-poda_b.slice',
    ]);
  });

  it('gets them in its files otherwise', async () => {
    await runsIn('/kubepods/poda_b/s');
    const files = ['cpu.weight', 'cpu.max', 'memory.max'].map((name) => join(root, 'kubepods/poda_b', name));
    await mkdir(join(root, 'kubepods/poda_b'), { recursive: true });
    for (const file of files) await writeFile(file, '');
    await cgroups.limit(sandbox, limits);
    assert.deepEqual(await Promise.all(files.map((file) => readFile(file, 'utf8'))), ['39', '50000 100000', 'max']);
  });

  it('weighs as much as the OCI runtime makes a container with the same request weigh', async () => {
    await runsIn('/kubepods.slice/kubepods-poda_b.slice/skein-s.scope');
    for (const [version, wanted] of Object.entries({
      'runc version 1.3.1': [1, 4, 39, 10_000],
      'runc version 1.3.2+ds1': [1, 17, 100, 10_000],
      'runc version 1.10.0': [1, 17, 100, 10_000],
      'crun version 1.21': [1, 4, 39, 10_000],
      'crun version 1.23.1': [1, 17, 100, 10_000],
    })) {
      [runtime, commands] = [version, []];
      for (const cpuShares of [2, 102, 1024, 262_144]) await cgroups.limit(sandbox, { ...limits, cpuShares });
      assert.deepEqual(
        commands.map((line) => Number(/CPUWeight=(\d+)/.exec(line)?.[1])),
        wanted,
        version,
      );
    }
  });

  it("is never another pod's or the machine's", async () => {
    await runsIn('/kubepods/s');
    await assert.rejects(cgroups.limit(sandbox, limits), /cgroup was not found/);
  });

  it('tells how long its processes were stalled', async () => {
    await writeFile(
      join(root, 'io'),
      'some avg10=1.50 avg60=0.25 avg300=0.00 total=900\nfull avg10=0.50 avg60=0.00 avg300=0.00 total=40\n',
    );
    assert.deepEqual(await readPressures((resource) => join(root, resource)), {
      cpu: undefined,
      memory: undefined,
      io: {
        some: { total: 900, avg10: 1.5, avg60: 0.25, avg300: 0 },
        full: { total: 40, avg10: 0.5, avg60: 0, avg300: 0 },
      },
    });
  });
});
