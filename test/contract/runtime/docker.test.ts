import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { mkdtemp, readdir, readFile, readlink, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { ImageCollector } from '../../../src/node/images/image-collector.js';
import { DockerRuntime } from '../../../src/node/runtime/docker/docker-runtime.js';
import { DockerEngine } from '../../../src/node/runtime/docker/engine.js';
import { DockerImages } from '../../../src/node/runtime/docker/images.js';
import { PLAIN_ENGINE, type EngineFeatures } from '../../../src/node/runtime/docker/features.js';
import { BUSYBOX_IMAGE, ensureBusybox, findOrStartDocker, startDockerd } from '../../simulator/docker-host.js';
import {
  RuntimeError,
  type ContainerConfig,
  type Sandbox,
  type SandboxConfig,
} from '../../../src/node/runtime/runtime.js';
import { eventually } from '../../support/eventually.js';
import { NO_NETWORK, tarOf } from './fixtures.js';
import { runtimeContract } from './runtime-contract.js';

runtimeContract('docker', async () => {
  const host = await findOrStartDocker();
  if ('unavailable' in host) return host;
  await ensureBusybox(host.dockerHost);
  const stateDirectory = await mkdtemp(join(tmpdir(), 'skein-runtime-'));
  const options = { dockerHost: host.dockerHost, stateDirectory, scope: `test-${process.pid}` };
  const make = () => new DockerRuntime({ clock: systemClock, log: silentLogger, network: NO_NETWORK }, options);
  return {
    lone: true,
    runtime: make(),
    again: () => Promise.resolve(make()),
    image: BUSYBOX_IMAGE,
    engineLog: host.logEnd,
    server: ['nc', '-ll', '-p', '8080', '-e', 'echo', 'pong'],
    stop: async () => {
      await rm(stateDirectory, { recursive: true, force: true });
      await host.stop();
    },
  };
});

const sandboxConfig = (name: string, sysctls: Record<string, string> = {}): SandboxConfig => ({
  namespace: 'default',
  name,
  uid: name,
  attempt: 0,
  hostname: `${name}.example`,
  hostNetwork: false,
  hostPid: false,
  hostIpc: false,
  shareProcessNamespace: false,
  sysctls,
  dns: { servers: [], searches: [], options: [] },
  annotations: {},
});

const containerConfig = ({ id, namespace, name, uid }: Sandbox, image: string): ContainerConfig => ({
  pod: { namespace, name, uid },
  sandboxId: id,
  name: 'main',
  attempt: 0,
  imageId: '',
  image,
  command: ['sleep', '600'],
  args: undefined,
  workingDir: undefined,
  env: [],
  mounts: [],
  user: '1000',
  resources: { cpuShares: 2, cpuQuotaUs: 0, cpuPeriodUs: 0, memoryLimitBytes: 1 << 20, oomScoreAdj: 0 },
  groups: [],
  privileged: false,
  readOnlyRootfs: false,
  addCapabilities: [],
  dropCapabilities: [],
  noNewPrivileges: true,
  stdin: false,
  stdinOnce: false,
  tty: false,
  labels: {},
  annotations: {},
});

describe('docker sandboxes with a pod network', function () {
  this.timeout(60_000);
  const cleanups: (() => Promise<unknown>)[] = [];
  after(async () => {
    for (const clean of cleanups.reverse()) await clean();
  });

  it('have a network namespace of their own, with the settings asked for, and share it', async function () {
    const host = await findOrStartDocker();
    if ('unavailable' in host) {
      process.stderr.write(`SKIPPED docker sandboxes with a pod network: ${host.unavailable}\n`);
      this.skip();
    }
    cleanups.push(() => host.stop());
    await ensureBusybox(host.dockerHost);
    const stateDirectory = await mkdtemp(join(tmpdir(), 'skein-runtime-'));
    cleanups.push(() => rm(stateDirectory, { recursive: true, force: true }));
    const pids = new Map<string, number>();
    const ips = ['192.0.2.7'];
    const network = {
      reserve: () => Promise.resolve(ips),
      attach: (id: string, pid: number) => Promise.resolve((pids.set(id, pid), ips)),
      handOver: () => Promise.resolve(),
      detach: () => Promise.resolve(),
    };
    const options = { dockerHost: host.dockerHost, stateDirectory, scope: `net-${process.pid}` };
    const runtime = new DockerRuntime({ clock: systemClock, log: silentLogger, network }, options);
    await runtime.start();
    cleanups.push(() => runtime.stop());
    const run = async (name: string, sysctls: Record<string, string>) => {
      const sandbox = await runtime.runSandbox(sandboxConfig(name, sysctls));
      cleanups.push(() => runtime.removeSandbox(sandbox.id));
      assert.equal(sandbox.hostNetwork, false);
      assert.deepEqual(sandbox.ips, ips);
      const id = await runtime.createContainer(containerConfig(sandbox, BUSYBOX_IMAGE));
      cleanups.push(() => runtime.removeContainer(id));
      await runtime.startContainer(id);
      const { sandboxes, containers } = await runtime.listPod(name);
      assert.deepEqual(sandboxes, [sandbox]);
      const space = (pid: number | undefined) => readlink(`/proc/${pid}/ns/net`);
      assert.equal(await space(containers[0]?.pid), await space(sandbox.pid));
      assert.notEqual(await space(sandbox.pid), await readlink('/proc/self/ns/net'));
      assert.equal(pids.get(sandbox.id), sandbox.pid);
      let output = '';
      const read = 'hostname; cat /proc/sys/net/ipv4/ip_unprivileged_port_start; grep Seccomp: /proc/self/status';
      const onStdout = (data: Uint8Array) => (output += Buffer.from(data).toString());
      const signal = new AbortController().signal;
      const command = ['sh', '-c', read];
      await runtime.exec(id, { command, tty: false, stdin: undefined, onStdout, onStderr: onStdout, signal });
      return output.split(/\s+/);
    };
    assert.deepEqual(await run('plain', {}), ['plain.example', '0', 'Seccomp:', '2', '']);
    const port = { 'net.ipv4.ip_unprivileged_port_start': '80' };
    assert.deepEqual(await run('tuned', port), ['tuned.example', '80', 'Seccomp:', '2', '']);
  });

  it('get /etc/hostname from the runtime where the engine leaves it empty', async function () {
    const host = await findOrStartDocker();
    if ('unavailable' in host) this.skip();
    cleanups.push(() => host.stop());
    await ensureBusybox(host.dockerHost);
    const stateDirectory = await mkdtemp(join(tmpdir(), 'skein-runtime-'));
    cleanups.push(() => rm(stateDirectory, { recursive: true, force: true }));
    const options = { dockerHost: host.dockerHost, stateDirectory, scope: `name-${process.pid}` };
    const runtime = new DockerRuntime({ clock: systemClock, log: silentLogger, network: NO_NETWORK }, options);
    // Whatever its version, the engine is taken for one of those.
    let features = PLAIN_ENGINE;
    Object.defineProperty(runtime, 'engineFeatures', {
      get: () => features,
      set(read: EngineFeatures) {
        features = { ...read, omitsHostname: true };
      },
    });
    await runtime.start();
    cleanups.push(() => runtime.stop());
    for (const [name, lone] of Object.entries({ joined: false, lone: true })) {
      const dns = { servers: ['127.0.0.1'], searches: [], options: [] };
      const sandbox = await runtime.runSandbox({ ...sandboxConfig(name), dns, lone });
      const id = await runtime.createContainer(containerConfig(sandbox, BUSYBOX_IMAGE));
      let output = '';
      try {
        await runtime.startContainer(id);
        const onStdout = (data: Uint8Array) => (output += Buffer.from(data).toString());
        const command = ['sh', '-c', 'cat /etc/hostname; grep -c "0.hostname /etc/hostname" /proc/self/mountinfo'];
        const signal = new AbortController().signal;
        await runtime.exec(id, { command, tty: false, stdin: undefined, onStdout, onStderr: onStdout, signal });
      } finally {
        await runtime.removeContainer(id);
        await runtime.removeSandbox(sandbox.id);
      }
      assert.equal(output, `${name}.example\n1\n`);
      assert.equal(sandbox.id.startsWith('lone-'), lone);
    }
    const left = await readdir(join(stateDirectory, 'sandboxes'));
    assert.deepEqual(
      left.filter((file) => file.endsWith('.hostname')),
      [],
    );
  });
});

describe('a docker engine that shuts down', function () {
  this.timeout(60_000);

  it('starts no container, which would outlive it', async function () {
    if (process.getuid?.() !== 0) this.skip();
    const directory = await mkdtemp(join(tmpdir(), 'skein-docker-'));
    const host = await startDockerd({ directory });
    try {
      await ensureBusybox(host.dockerHost);
      const connect = () => new DockerEngine(systemClock, { host: host.dockerHost });
      const engine = connect();
      const deaf = { Image: BUSYBOX_IMAGE, Cmd: ['sleep', '20'], StopTimeout: 3, NetworkDisabled: true };
      const create = async () => (await engine.call((docker) => docker.createContainer(deaf))).id;
      const [slow, late] = [await create(), await create()];
      await engine.startContainer(slow);

      process.kill(Number(await readFile(join(directory, 'docker.pid'), 'utf8')), 'SIGTERM');
      const refuses = () =>
        connect()
          .version()
          .then(() => undefined, Boolean);
      await eventually('it accepts no connection', 10_000, refuses);
      await assert.rejects(engine.startContainer(late), { code: 'ERR_RUNTIME_UNREACHABLE' });
    } finally {
      await host.stop();
    }
  });
});

describe('images on a docker engine', function () {
  this.timeout(60_000);

  it('are absent after the load of an archive without their configuration and layers', async function () {
    const host = await findOrStartDocker();
    if ('unavailable' in host) this.skip();
    const blob = (kind: string, text: string) => ({
      mediaType: `application/vnd.oci.image.${kind}`,
      digest: `sha256:${createHash('sha256').update(text).digest('hex')}`,
      size: text.length,
    });
    const parts = { config: blob('config.v1+json', '{}'), layers: [blob('layer.v1.tar', 'layer')] };
    const manifest = JSON.stringify({ schemaVersion: 2, ...parts });
    const annotations = { 'io.containerd.image.name': 'docker.io/library/hollow:1' };
    const entry = { ...blob('manifest.v1+json', manifest), annotations };
    const archive = await tarOf([
      { name: 'oci-layout', body: '{"imageLayoutVersion":"1.0.0"}' },
      { name: 'index.json', body: JSON.stringify({ schemaVersion: 2, manifests: [entry] }) },
      { name: `blobs/${entry.digest.replace(':', '/')}`, body: manifest },
    ]);
    const images = new DockerImages(new DockerEngine(systemClock, { host: host.dockerHost }), systemClock);
    try {
      await assert.rejects(images.load(Readable.from([archive])), RuntimeError);
      assert.equal(await images.status('hollow:1'), undefined);
    } finally {
      await host.stop();
    }
  });

  it('are passed on by a digest that a peer has sent them by, without their tags', async function () {
    const host = await findOrStartDocker();
    if ('unavailable' in host) this.skip();
    const images = new DockerImages(new DockerEngine(systemClock, { host: host.dockerHost }), systemClock);
    try {
      await ensureBusybox(host.dockerHost, 'passed:1');
      const { id } = (await images.status('passed:1'))!;
      const pinned = `passed:1@sha256:${'7'.repeat(64)}`;
      await images.name(id, pinned);
      const archive = await buffer(await images.save(pinned));
      await images.remove(id);
      assert.deepEqual(await images.load(Readable.from([archive])), [id]);
      assert.deepEqual((await images.status(id))?.tags, []);
      await images.remove(id);

      async function* broken() {
        yield archive.subarray(0, 5000);
        throw new Error('aborted');
      }
      await assert.rejects(images.load(Readable.from(broken())), { code: 'ERR_RUNTIME', message: /archive broke off/ });
    } finally {
      await host.stop();
    }
  });

  it('go when no container has them, and only what was brought for pods', async function () {
    const host = await findOrStartDocker();
    if ('unavailable' in host) {
      process.stderr.write(`SKIPPED images on a docker engine: ${host.unavailable}\n`);
      this.skip();
    }
    const stateDirectory = await mkdtemp(join(tmpdir(), 'skein-runtime-'));
    const runtime = new DockerRuntime(
      { clock: systemClock, log: silentLogger, network: NO_NETWORK },
      { dockerHost: host.dockerHost, stateDirectory, scope: `images-${process.pid}` },
    );
    try {
      await runtime.start();
      const idOf = async (name: string) => {
        await ensureBusybox(host.dockerHost, name);
        return (await runtime.imageStatus(name))?.id ?? '';
      };
      const [used, unused, own] = [await idOf('used:1'), await idOf('unused:1'), await idOf('own:1')];
      const managed = new Set([used, unused]);
      const sandbox = await runtime.runSandbox(sandboxConfig('u'));
      await runtime.createContainer(containerConfig(sandbox, 'used:1'));
      const collector = new ImageCollector(
        {
          runtime,
          managed: {
            originOf: (id) => Promise.resolve(managed.has(id) ? 'archive' : undefined),
            forget: () => Promise.resolve(),
          },
          clock: systemClock,
          log: silentLogger,
          room: () => Promise.resolve(undefined),
          keptElsewhere: () => Promise.resolve(true),
          nodeEvent: () => undefined,
        },
        { highPercent: 85, lowPercent: 80, minAgeMs: 0 },
      );
      assert.ok((await collector.collectAll()) > 0);
      const left = await Promise.all([used, unused, own].map((id) => runtime.imageStatus(id)));
      assert.deepEqual(left.map(Boolean), [true, false, true]);
    } finally {
      for (const { id } of (await runtime.list()).containers) await runtime.removeContainer(id);
      for (const { id } of (await runtime.list()).sandboxes) await runtime.removeSandbox(id);
      for (const name of ['used:1', 'own:1']) await runtime.removeImage(name);
      await runtime.stop();
      await rm(stateDirectory, { recursive: true, force: true });
      await host.stop();
    }
  });
});
