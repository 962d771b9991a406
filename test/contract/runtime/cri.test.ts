/** The `cri` runtime against containerd's CRI plugin: the contract, and what only this runtime has to do. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { systemClock } from '../../../src/base/clock.js';
import { examineCri, loadForCri, removeFromCri } from '../../../src/installation/cri.js';
import { memoryCgroupOf } from '../../../src/node/runtime/oom.js';
import type { ContainerConfig, ExecOptions, Runtime, Sandbox } from '../../../src/node/runtime/runtime.js';
import { startContainerd } from '../../simulator/containerd-host.js';
import { busyboxRoot } from '../../simulator/docker-host.js';
import { eventually } from '../../support/eventually.js';
import { POD_PIDS, startCri, type CriHost } from './cri-host.js';
import { archiveOf, containerIn, podOf, removeAll, shell, tarOf } from './fixtures.js';
import { runtimeContract } from './runtime-contract.js';

runtimeContract('cri, on containerd', async () => {
  const host = await startCri();
  if ('unavailable' in host) return host;
  const runtime = host.make();
  await runtime.loadImage(await host.busybox());
  return {
    runtime,
    again: () => Promise.resolve(host.make({ imagePort: 0 })),
    image: host.image,
    server: ['nc', '-ll', '-p', '8080', '-e', 'echo', 'pong'],
    killsOnlyTheCommand: true,
    stop: () => host.stop(),
  };
});

const MIB = 1 << 20;
const WAIT_MS = 60_000;
const limits = (mebibytes: number, cpuQuotaUs: number) => ({
  cpuShares: 2,
  cpuQuotaUs,
  cpuPeriodUs: 100_000,
  memoryLimitBytes: mebibytes * MIB,
});

describe('the cri runtime', function () {
  this.timeout(120_000);
  let host: CriHost;
  let runtime: Runtime;
  let sandbox: Sandbox;

  async function run(name: string, change: Partial<ContainerConfig> = {}, within = sandbox): Promise<string> {
    const id = await runtime.createContainer({ ...containerIn(within, host.image, name), ...change });
    await runtime.startContainer(id);
    return id;
  }

  const containerOf = async (id: string) => (await runtime.list()).containers.find((one) => one.id === id)!;

  function streams(change: Partial<ExecOptions>) {
    const parts: Uint8Array[] = [];
    const take = (data: Uint8Array) => parts.push(data);
    const { signal } = new AbortController();
    const options = { command: [], tty: false, stdin: undefined, onStdout: take, onStderr: take, signal, ...change };
    return { options, output: () => Buffer.concat(parts) };
  }

  before(async () => {
    const started = await startCri();
    if ('unavailable' in started) assert.fail(started.unavailable);
    host = started;
    runtime = host.make({ log: { maxBytes: 1000, maxFiles: 3 } });
    await runtime.start();
    await runtime.loadImage(await host.busybox());
    sandbox = await runtime.runSandbox(podOf('shared'));
  });

  after(async () => {
    if (!host) return;
    await removeAll(runtime);
    await runtime.stop();
    await host.stop();
  });

  it("goes by the runtime's name, and declares what it can do", async () => {
    assert.equal(runtime.name, 'containerd');
    assert.match(await runtime.version(), /^\d+\.\d+\.\d+$/);
    const { handlers, userNamespaces, imageVolumes } = runtime.features();
    assert.deepEqual([handlers, userNamespaces, imageVolumes], [['runc', 'wrapped'], false, false]);
    assert.ok((await runtime.imageDirectory())?.startsWith(host.directory));
  });

  it('limits the processes of a container', async () => {
    const id = await run('counted');
    assert.equal(
      await shell(runtime, id, 'cd /sys/fs/cgroup; cat pids.max 2>/dev/null || cat pids/pids.max'),
      `${POD_PIDS}`,
    );
  });

  it('refuses what it has not declared', async () => {
    await assert.rejects(runtime.runSandbox({ ...podOf('mapped'), userNamespace: true }), /user namespaces are not/);
    const image = { id: 'sha256:0', subPath: '' };
    const mounts = [{ hostPath: '', containerPath: '/data', readOnly: true, propagation: 'private', image } as const];
    await assert.rejects(run('mounting', { mounts }), /image volumes are not supported with containerd/);
  });

  it('gives a sandbox the addresses of the pod network, and frees them', async () => {
    const own = await runtime.runSandbox(podOf('connected'));
    assert.equal(own.ips.length, 2);
    assert.deepEqual(own.ips, host.network.attached.get(own.id));
    await runtime.stopSandbox(own.id);
    assert.equal(host.network.attached.has(own.id), false);
    const onHost = await runtime.runSandbox({ ...podOf('on-host'), hostNetwork: true });
    assert.deepEqual([onHost.ips, host.network.attached.has(onHost.id)], [[], false]);
  });

  it('leaves nothing of a sandbox that the pod network refuses', async () => {
    const logs = () => readdir(join(host.options.stateDirectory, 'cri/logs'));
    const before = await logs();
    host.network.failure = new Error('no free address');
    const refused = runtime.runSandbox(podOf('refused')).finally(() => (host.network.failure = undefined));
    await assert.rejects(refused, { code: 'ERR_SANDBOX', message: /no free address/ });
    assert.deepEqual((await runtime.listPod('refused')).sandboxes, []);
    assert.deepEqual(await logs(), before);
  });

  it('refuses a sandbox that got another network than ours', async () => {
    const ips = [{ version: '4', address: '233.252.0.250/32', interface: 0 }];
    const result = JSON.stringify({ cniVersion: '0.3.1', interfaces: [{ name: 'eth0' }], ips });
    await writeFile(join(host.directory, 'cni/bin/other'), `#!/bin/sh\necho '${result}'\n`, { mode: 0o755 });
    const file = join(host.directory, 'cni/conf/00-other.conf');
    await writeFile(file, JSON.stringify({ cniVersion: '0.3.1', name: 'other', type: 'other' }));
    // The runtime reads its directory a moment after each change.
    const attempt = () =>
      runtime.runSandbox(podOf('elsewhere')).then(
        ({ id }) => runtime.removeSandbox(id).then(() => 'connected'),
        (error: Error) => error.message,
      );
    await eventually('it is refused', WAIT_MS, async () => (await attempt()).includes('another CNI network'));
    assert.deepEqual((await runtime.listPod('elsewhere')).sandboxes, []);
    await rm(file);
    await eventually('it is connected', WAIT_MS, async () => (await attempt()) === 'connected');
  });

  it('keeps the exited containers of a sandbox that is replaced, and removes it after them', async () => {
    const first = await runtime.runSandbox(podOf('replaced'));
    const id = await run('main', {}, first);
    await runtime.stopContainer(id, 0);
    await runtime.removeSandbox(first.id);
    const second = await runtime.runSandbox({ ...podOf('replaced'), attempt: 1 });
    const { sandboxes, containers } = await runtime.listPod('replaced');
    assert.deepEqual([sandboxes, containers.map((one) => [one.id, one.exitCode])], [[second], [[id, 137]]]);
    const folder = dirname(dirname((await runtime.logFile?.(id))!));
    await runtime.removeContainer(id);
    assert.equal(existsSync(folder), false);
    await runtime.removeSandbox(second.id);
    assert.deepEqual(await runtime.listPod('replaced'), { sandboxes: [], containers: [] });
  });

  it('tells of a container that ends by itself', async () => {
    const own = await runtime.runSandbox(podOf('ending'));
    const id = await run('main', { command: ['sh', '-c', 'until [ -e /end ]; do sleep 0.05; done'] }, own);
    const states: string[] = [];
    const off = runtime.onEvent(({ podUid }) => {
      if (podUid === own.uid) void containerOf(id).then(({ state }) => states.push(state));
    });
    await shell(runtime, id, 'touch /end').catch(() => undefined);
    await eventually('an event after its end', WAIT_MS, () => Promise.resolve(states.includes('exited')));
    off();
  });

  it('rotates a log, and reads it across its files', async () => {
    const script = 'seq 100; until [ -e /more ]; do sleep 0.05; done; seq 101 103';
    const id = await run('talking', { command: ['sh', '-c', script] });
    const file = (await runtime.logFile?.(id))!;
    const { signal } = new AbortController();
    const options = { follow: true, tailLines: undefined, sinceMs: undefined, timestamps: false, signal };
    const followed = buffer(Readable.from(runtime.logs(id, options)).map(({ data }: { data: Uint8Array }) => data));
    await eventually('it is rotated', WAIT_MS, () => Promise.resolve(existsSync(`${file}.1`) && existsSync(file)));
    await shell(runtime, id, 'touch /more').catch(() => undefined);
    const lines = Array.from({ length: 103 }, (_, at) => `${at + 1}\n`).join('');
    assert.equal((await followed).toString(), lines);
    assert.ok((await runtime.diskUse(id))!.logBytes > lines.length);
  });

  it('passes megabytes through a command unchanged', async () => {
    const data = randomBytes(4 * MIB);
    const { options, output } = streams({ command: ['cat'], stdin: Readable.from([data]) });
    assert.equal(await runtime.exec(await run('copying'), options), 0);
    assert.ok(output().equals(data));
  });

  it('kills a command whose time runs out while it is being started', async () => {
    const id = await run('probed');
    const late = async (abortsAfterMs: number) => {
      const limit = { signal: AbortSignal.timeout(abortsAfterMs), killOnAbort: true, abortsAfterMs };
      const { options } = streams({ command: ['tail', '-f', '/dev/null'], ...limit });
      await assert.rejects(runtime.exec(id, options), { name: 'TimeoutError' });
    };
    await Promise.all([5, 10, 20, 40, 80, 160].map(late));
    await eventually('none is left', WAIT_MS, async () => {
      return (await runtime.exec(id, streams({ command: ['pidof', 'tail'] }).options)) === 1;
    });
  });

  it('gives a command a terminal of the size that the client has', async () => {
    const command = ['sh', '-c', 'until [ "$(stty size 2>&1)" = "33 111" ]; do sleep 0.05; done; tty'];
    const resize = Readable.from([{ columns: 111, rows: 33 }]);
    const { options, output } = streams({ command, tty: true, stdin: new PassThrough(), resize });
    assert.equal(await runtime.exec(await run('terminal'), options), 0);
    assert.match(output().toString(), /^\/dev\/pts\/\d+\r\n$/);
  });

  it("attaches to a container's input and output", async () => {
    const id = await run('attached', { command: ['sh', '-c', 'read word; echo "got $word"; exec cat'], stdin: true });
    const [stdin, abort] = [new PassThrough(), new AbortController()];
    const { options, output } = streams({ stdin, signal: abort.signal });
    const attached = runtime.attach(id, options);
    // The runtime connects the input a moment before the output.
    await eventually('it answers', WAIT_MS, () => {
      stdin.write('hello\n');
      return Promise.resolve(output().includes('hello\n'));
    });
    abort.abort();
    await attached;
    assert.equal((await containerOf(id)).state, 'running');
  });

  it('applies the security context, and reports the user', async () => {
    const seccomp = JSON.stringify({
      defaultAction: 'SCMP_ACT_ALLOW',
      syscalls: [{ names: ['mkdir', 'mkdirat'], action: 'SCMP_ACT_ERRNO' }],
    });
    const wishes = { user: '1000:1001', groups: [7], noNewPrivileges: true, readOnlyRootfs: true, seccomp };
    const id = await run('confined', { ...wishes, dropCapabilities: ['ALL'], addCapabilities: ['CAP_CHOWN'] });
    const script = `id -u; id -G; awk '/CapBnd|NoNewPrivs/ { print $2 }' /proc/1/status; mkdir /dev/shm/x; touch /x; wc -c </proc/keys`;
    const lines = (await shell(runtime, id, `(${script}) 2>&1`)).split('\n').map((line) => line.replace(/^.*: /, ''));
    const refusals = ['Operation not permitted', 'Read-only file system'];
    assert.deepEqual(lines, ['1000', '1001 7', '0000000000000001', '1', ...refusals, '0']);
    const { uid, gid, additionalGids } = (await containerOf(id)).user!;
    assert.deepEqual([uid, gid, new Set(additionalGids)], [1000, 1001, new Set([7, 1001])]);
  });

  it('lets a container see the processes of its target', async () => {
    const target = await run('target', { command: ['sleep', '4711'] });
    assert.match(await shell(runtime, await run('doctor', { processesOf: target }), 'ps'), /sleep 4711/);
  });

  it("resizes a container and its pod's cgroup", async () => {
    const pod = await runtime.runSandbox({ ...podOf(`limited-${process.pid}`), limits: limits(128, 50_000) });
    const id = await run('inside', {}, pod);
    const cgroup = (await memoryCgroupOf(id, (await containerOf(id)).pid))!;
    const limitIn = async (directory: string) =>
      Number(await readFile(join(directory, cgroup.version === 1 ? 'memory.limit_in_bytes' : 'memory.max'), 'utf8'));
    for (const mebibytes of [64, 96, 32]) {
      await runtime.updateContainer(id, limits(mebibytes, 20_000));
      assert.equal(await limitIn(cgroup.directory), mebibytes * MIB);
    }
    const parent = dirname(cgroup.directory);
    await runtime.updateSandbox(pod.id, limits(100, 50_000));
    assert.equal(await limitIn(parent), 100 * MIB);
    await runtime.removeContainer(id);
    await runtime.removeSandbox(pod.id);
    assert.equal(existsSync(parent), false);
  });

  it('passes devices, and refuses CDI hooks that the runtime would ignore', async () => {
    const cdi = { names: ['example.com/gpu=0'], nodes: [], mounts: [], hooks: [] };
    const node = (hostPath: string, containerPath: string) => [{ hostPath, containerPath, permissions: 'rw' }];
    const devices = { nodes: node('/dev/null', '/dev/widget'), annotations: {} };
    const id = await run('plain', { devices: { ...devices, cdi: { ...cdi, nodes: node('/dev/zero', '/dev/gpu') } } });
    assert.equal(await shell(runtime, id, 'stat -c %t:%T /dev/widget /dev/gpu'), '1:3\n1:5');
    const hooks = [{ stage: 'createRuntime', path: '/bin/true' } as const];
    // containerd 2 reads CDI files by default, so it is given the name, for which it has no file.
    const refusal = /^\D*1\./.test(await runtime.version())
      ? /cannot apply the createRuntime hook of CDI device example.com\/gpu=0/
      : /unresolvable CDI devices example.com\/gpu=0/;
    const hooked = run('hooked', { devices: { ...devices, cdi: { ...cdi, hooks } } });
    await assert.rejects(hooked, refusal);
  });

  it('runs a pod by its handler, and never by another', async () => {
    const id = await run('main', {}, await runtime.runSandbox({ ...podOf('handled'), handler: 'wrapped' }));
    assert.match(await readFile(join(host.directory, 'calls'), 'utf8'), new RegExp(`start ${id}`));
    const unknown = runtime.runSandbox({ ...podOf('unknown'), handler: 'no-such' });
    await assert.rejects(unknown, { code: 'ERR_SANDBOX', message: /^[^"]*"no-such"[^"]*$/ });
  });

  it('imports, names, saves and removes an image', async () => {
    const layers = [await buffer(await busyboxRoot()), await tarOf([{ name: 'text', body: 'imported' }])];
    const blobs = () => readdir(join(host.options.stateDirectory, 'cri/images/blobs'));
    const before = await blobs();
    const names = await runtime.loadImage(await archiveOf('own:1', layers, { Env: ['PATH=/bin'], User: '7:8' }));
    assert.deepEqual(names, ['own:1']);
    const { id } = (await runtime.imageStatus('docker.io/library/own:1'))!;
    await runtime.nameImage(id, 'example.test/other:2');
    const { tags, digests, user } = (await runtime.listImages()).find((image) => image.id === id)!;
    assert.deepEqual([tags, digests, user], [['own:1', 'example.test/other:2'], [], '7:8']);
    const archive = await buffer(await runtime.saveImage('example.test/other:2'));
    await runtime.nameImage(id, `own:1@${id}`);
    for (const byContent of [id, `own:1@${id}`])
      assert.deepEqual(await runtime.loadImage(await runtime.saveImage(byContent)), [id]);
    await runtime.removeImage(id);
    assert.deepEqual([await runtime.imageStatus(id), await blobs()], [undefined, before]);

    assert.deepEqual(await runtime.loadImage(Readable.from([archive])), ['example.test/other:2']);
    const container = await run('imported', { image: 'example.test/other:2', imageId: id });
    assert.equal(await shell(runtime, container, 'cat /text; id -u; id -g'), 'imported7\n8');
    await assert.rejects(runtime.loadImage(Readable.from([Buffer.alloc(2000, 'x')])), /not an archive of images/);
  });

  it('serves imported images to the runtime alone, and says which images it cannot export', async () => {
    const address = `127.0.0.1:${host.options.imagePort}`;
    const index = await readFile(join(host.options.stateDirectory, 'cri/images/index.json'), 'utf8');
    const [{ manifestDigest }] = (JSON.parse(index) as { images: [{ manifestDigest: string }] }).images;
    const internal = `${address}/skein-imported@${manifestDigest}`;
    assert.equal(await runtime.imageStatus(internal), undefined);
    await assert.rejects(runtime.pullImage(internal), { code: 'ERR_IMAGE_PULL' });
    await assert.rejects(runtime.pullImage(`${address}/skein-pause:2`), { code: 'ERR_IMAGE_PULL' });
    const { cannotBeSaved, settings } = await runtime.pullImage(`${address}/skein-pause:1`);
    assert.deepEqual([cannotBeSaved, settings?.Volumes], [true, []]);
    await assert.rejects(runtime.saveImage(`${address}/skein-pause:1`), /skein image push/);
  });

  it('keeps its pods while the runtime restarts', async () => {
    const id = await run('surviving');
    const before = await containerOf(id);
    await host.restart();
    await host.ready();
    await eventually('it answers again', WAIT_MS, async () => (await shell(runtime, id, 'echo there')) === 'there');
    assert.deepEqual(await containerOf(id), before);
  });

  it('is taken off the machine with its pods, images and CNI files', async () => {
    await runtime.stop();
    const place = { runtime: 'cri', dockerHost: '', containerdAddress: '', cniBinDir: '', cniConfDir: '' };
    const installed = { ...place, criEndpoint: host.options.endpoint, dataDir: host.directory };
    const file = join(host.directory, 'archive.tar');
    await writeFile(file, await archiveOf('offline:1', [await tarOf([{ name: 'text' }])], {}));
    assert.deepEqual(await loadForCri(systemClock, installed, file), ['offline:1']);
    const { containers } = await removeFromCri(systemClock, installed, host.options.scope, false);
    assert.ok(containers > 0);
    runtime = host.make();
    assert.deepEqual([await runtime.list(), await runtime.listImages()], [{ sandboxes: [], containers: [] }, []]);
    const files = await readdir(join(host.directory, 'cni'), { recursive: true });
    assert.deepEqual(files.toSorted(), ['bin', 'bin/other', 'conf']);
  });

  it('says why an endpoint is no CRI runtime', async () => {
    const plain = await startContainerd();
    assert.ok('address' in plain);
    const { problem } = await examineCri(systemClock, plain.address);
    await plain.stop();
    assert.match(problem ?? '', /take "cri" out of disabled_plugins/);
    assert.match((await examineCri(systemClock, plain.address)).problem ?? '', /^nothing listens at /);
  });
});
