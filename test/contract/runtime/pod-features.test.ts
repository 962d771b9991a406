/** Resizing, pod-level limits, image volumes, group policies and user namespaces, as a program in the container sees them. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { ContainerdRuntime } from '../../../src/node/runtime/containerd/containerd-runtime.js';
import { readHost } from '../../../src/node/runtime/containerd/host.js';
import { DockerRuntime } from '../../../src/node/runtime/docker/docker-runtime.js';
import { memoryCgroupOf } from '../../../src/node/runtime/oom.js';
import { pidsCgroupOf, ProcessLimits } from '../../../src/node/runtime/process-limits.js';
import { systemCommand } from '../../../src/platform/host/command.js';
import { eventually } from '../../support/eventually.js';
import type { ContainerConfig, Mount, Runtime, Sandbox } from '../../../src/node/runtime/runtime.js';
import { startContainerd } from '../../simulator/containerd-host.js';
import { busyboxRoot, findOrStartDocker } from '../../simulator/docker-host.js';
import { archiveOf, containerIn, NO_NETWORK, podOf, removeAll, shell, tarOf } from './fixtures.js';

const IMAGE = 'features:skein';
const DATA = 'data:skein';
const POD_PIDS = 40;
const MIB = 1 << 20;
const limits = (mebibytes: number, cpuQuotaUs = 0) => ({
  cpuShares: 2,
  cpuQuotaUs,
  cpuPeriodUs: 100_000,
  memoryLimitBytes: mebibytes * MIB,
});
/** The memory limit and the CPU quota, on either version of cgroups. */
const LIMITS =
  'cd /sys/fs/cgroup; cat memory.max memory/memory.limit_in_bytes cpu.max cpu/cpu.cfs_quota_us 2>/dev/null | cut -d" " -f1';

async function loadImages(runtime: Runtime): Promise<void> {
  const users = await tarOf([
    { name: 'etc/passwd', body: 'root:x:0:0::/:/bin/sh\nalice:x:1000:1001::/:/bin/sh\n' },
    { name: 'etc/group', body: 'root:x:0:\nalice:x:1001:\nhidden:x:50000:alice\n' },
  ]);
  await runtime.loadImage(await archiveOf(IMAGE, [await buffer(await busyboxRoot()), users], { Env: ['PATH=/bin'] }));
  const lower = await tarOf([{ name: 'first', body: 'one', mode: 0o600 }]);
  const upper = await tarOf([
    { name: 'dir', type: 'directory', mode: 0o755 },
    { name: 'dir/second', body: 'two' },
    { name: 'out', type: 'symlink', linkname: '../../../../../../../../../../etc' },
  ]);
  await runtime.loadImage(await archiveOf(DATA, [lower, upper], {}));
}

for (const kind of ['containerd', 'docker'] as const) {
  describe(`pod features on ${kind}`, function () {
    this.timeout(120_000);
    let stopHost: (() => Promise<void>) | undefined;
    let directory: string;
    let runtime: Runtime;
    let sandbox: Sandbox;

    async function run(name: string, change: Partial<ContainerConfig> = {}, within = sandbox): Promise<string> {
      const id = await runtime.createContainer({ ...containerIn(within, IMAGE, name), ...change });
      await runtime.startContainer(id);
      return id;
    }

    async function imageMount(containerPath: string, subPath = ''): Promise<Mount> {
      const image = { id: (await runtime.imageStatus(DATA))!.id, subPath };
      return { hostPath: '', containerPath, readOnly: true, propagation: 'private', image };
    }

    const containerOf = async (id: string) => (await runtime.list()).containers.find((one) => one.id === id)!;

    before(async function () {
      const host = kind === 'docker' ? await findOrStartDocker() : await startContainerd();
      if ('unavailable' in host) {
        process.stderr.write(`SKIPPED pod features on ${kind}: ${host.unavailable}\n`);
        this.skip();
      }
      stopHost = () => host.stop();
      directory = await mkdtemp(join(tmpdir(), 'skein-features-'));
      const processLimits = new ProcessLimits(
        { log: silentLogger, command: systemCommand },
        { podPidsLimit: POD_PIDS },
      );
      const deps = { clock: systemClock, log: silentLogger, network: NO_NETWORK, processLimits };
      const options = { stateDirectory: directory, scope: `features-${process.pid}` };
      runtime =
        'address' in host
          ? new ContainerdRuntime(deps, { ...options, address: host.address })
          : new DockerRuntime(deps, { ...options, dockerHost: host.dockerHost });
      await runtime.start();
      await loadImages(runtime);
      sandbox = await runtime.runSandbox(podOf('features'));
    });

    after(async () => {
      if (!stopHost) return;
      await removeAll(runtime);
      for (const image of [IMAGE, DATA]) await runtime.removeImage(image);
      await runtime.stop();
      await stopHost();
      assert.ok(!(await readFile('/proc/self/mounts', 'utf8')).includes(directory));
      await rm(directory, { recursive: true });
    });

    it('adds, raises and lowers the limits of a running container', async () => {
      const id = await run('resized');
      for (const [mebibytes, quota] of [
        [64, 20_000],
        [128, 50_000],
        [32, 10_000],
      ] as const) {
        await runtime.updateContainer(id, limits(mebibytes, quota));
        assert.equal(await shell(runtime, id, LIMITS), `${mebibytes * MIB}\n${quota}`);
      }
    });

    it("keeps a pod's containers in one cgroup with the pod's limits, and removes it", async () => {
      const pod = await runtime.runSandbox({ ...podOf(`limited-${process.pid}`), limits: limits(64, 50_000) });
      const id = await run('inside', {}, pod);
      const cgroup = (await memoryCgroupOf(id, (await containerOf(id)).pid))!;
      const parent = dirname(cgroup.directory);
      const limit = async () =>
        Number(await readFile(join(parent, cgroup.version === 1 ? 'memory.limit_in_bytes' : 'memory.max'), 'utf8'));
      assert.equal(await limit(), 64 * MIB);
      await runtime.updateSandbox(pod.id, limits(96, 50_000));
      assert.equal(await limit(), 96 * MIB);
      await runtime.removeContainer(id);
      await runtime.removeSandbox(pod.id);
      assert.equal(existsSync(parent), false);
    });

    it("limits the processes of a pod's containers together, and those of all pods", async () => {
      const pod = await runtime.runSandbox({ ...podOf(`leaking-${process.pid}`), limits: limits(0) });
      // A shell exits when a fork fails, so a subshell forks.
      const leak = { command: ['sh', '-c', '(for i in $(seq 30); do sleep 600 & done); exec sleep 600'], args: [] };
      const ids = [await run('first', leak, pod), await run('second', leak, pod)];
      const { root, parts } = await pidsCgroupOf(pod.pid);
      const figure = async (up: number, name: string) =>
        Number(await readFile(join(root, ...parts.slice(0, -up), name), 'utf8'));
      await eventually(
        'the pod is at its limit',
        60_000,
        async () => (await figure(1, 'pids.current')) >= POD_PIDS - 2,
      );
      assert.equal(await figure(1, 'pids.max'), POD_PIDS);
      assert.match(parts.at(-3)!, /^kubepods/);
      assert.ok((await figure(2, 'pids.max')) < Number(await readFile('/proc/sys/kernel/pid_max', 'utf8')));
      for (const id of ids) await runtime.removeContainer(id);
      await runtime.removeSandbox(pod.id);
    });

    it("leaves out the image's groups only under the strict policy, and reports the user", async () => {
      const user = { user: '1000', groups: [60_000] };
      const [merged, strict] = [await run('merged', user), await run('strict', { ...user, strictGroups: true })];
      assert.equal(await shell(runtime, merged, 'id -G'), '1001 50000 60000');
      assert.equal(await shell(runtime, strict, 'id -G'), '1001 60000');
      assert.deepEqual((await containerOf(strict)).user, { uid: 1000, gid: 1001, additionalGids: [1001, 60_000] });
    });

    it('adds groups by their names in the image, and refuses one that it lacks', async () => {
      const id = await run('named', { user: '7:8', groups: [9], groupNames: ['hidden'] });
      assert.equal(await shell(runtime, id, 'id -G'), '8 9 50000');
      await assert.rejects(run('unnamed', { groupNames: ['video'] }), /unable to find group video/i);
    });

    it("takes a variable away from the image's, unless the container sets it", async () => {
      const id = await run('unset', { env: [['KEPT', 'yes']], unsetEnv: ['KEPT', 'HOSTNAME'] });
      assert.equal(
        await shell(runtime, id, "tr '\\0' '\\n' </proc/1/environ | grep -E '^(KEPT|HOSTNAME)'"),
        'KEPT=yes',
      );
    });

    it('counts the inodes that a container has written', async () => {
      const id = await run('writer');
      const before = (await runtime.diskUse(id, true))!;
      await shell(runtime, id, 'touch /a /b /c');
      assert.equal((await runtime.diskUse(id, true))!.writtenInodes! - before.writtenInodes!, 3);
    });

    it('mounts an image, or a directory of it, read-only', async () => {
      const mounts = [await imageMount('/whole'), await imageMount('/part', 'dir')];
      assert.ok(runtime.features().imageVolumes);
      const script = 'cat /whole/first /whole/dir/second /part/second; touch /whole/new';
      assert.match(await shell(runtime, await run('reader', { mounts }), `(${script}) 2>&1`), /^onetwotwo.*Read-only/);
      // With the containerd image store, Docker mounts the image itself, and refuses in its own words.
      const refusal = /has no "out"|escapes the base directory.*subpath: out$/;
      await assert.rejects(run('escaper', { mounts: [await imageMount('/host', 'out')] }), refusal);
    });

    it('runs a pod in a user namespace of its own, or refuses it', async () => {
      const start = (uid: string) => runtime.runSandbox({ ...podOf(uid), userNamespace: true });
      assert.equal(runtime.features().userNamespaces, kind === 'containerd' && (await readHost()).userNamespaces);
      if (!runtime.features().userNamespaces) return assert.rejects(start('mapped'), /user namespace|not permitted/);
      const [pod, other] = await Promise.all([start('mapped'), start('other')]);
      const hostPath = join(directory, 'volume');
      await mkdir(hostPath);
      await writeFile(join(hostPath, 'secret'), 'kept', { mode: 0o600 });
      const volume = { hostPath, propagation: 'private' } as const;
      const mounts = [
        { ...volume, containerPath: '/rw', readOnly: false },
        { ...volume, containerPath: '/ro', readOnly: true },
        await imageMount('/image'),
      ];
      const command = ['sh', '-c', 'echo reopened >/dev/stdout; exec sleep 600'];
      const id = await run('root', { mounts, command }, pod);
      const firstIdOf = async ({ pid }: { pid: number }) =>
        Number((await readFile(`/proc/${pid}/uid_map`, 'utf8')).trim().split(/ +/)[1]);
      const firstId = await firstIdOf(await containerOf(id));
      assert.ok(firstId >= 65_536);
      assert.equal(await firstIdOf(pod), firstId);
      assert.ok(Math.abs((await firstIdOf(other)) - firstId) >= 65_536);

      const script = 'id -u; stat -c %u /etc/passwd /rw/secret; cat /ro/secret /image/first; touch /rw/new /new';
      assert.equal(await shell(runtime, id, `${script}; echo x >>/etc/group; echo >/dev/stdout`), '0\n0\n0\nkeptone');
      assert.equal((await stat(join(hostPath, 'new'))).uid, 0);
      assert.match(await shell(runtime, id, 'touch /ro/other'), /Read-only/);
      assert.deepEqual(await readdir(join(directory, 'mounts')), []);
      const options = { follow: true, tailLines: undefined, sinceMs: undefined, timestamps: false };
      for await (const { data } of runtime.logs(id, { ...options, signal: new AbortController().signal })) {
        assert.equal(Buffer.from(data).toString(), 'reopened\n');
        break;
      }

      const masks = 'grep -c " /proc/" /proc/mounts';
      assert.notEqual(await shell(runtime, id, masks), '0');
      return assert.equal(await shell(runtime, await run('unmasked', { unmaskedProc: true }, pod), masks), '0');
    });
  });
}
