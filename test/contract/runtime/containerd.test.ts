import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { gzipSync } from 'node:zlib';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { ContainerdRuntime } from '../../../src/node/runtime/containerd/containerd-runtime.js';
import { METHODS } from '../../../src/node/runtime/containerd/api.js';
import { ContainerdClient } from '../../../src/node/runtime/containerd/client.js';
import { ownPlatform } from '../../../src/node/runtime/containerd/manifests.js';
import { OciProgram } from '../../../src/node/runtime/containerd/oci-program.js';
import { systemCommand } from '../../../src/platform/host/command.js';
import { PLAIN_ENGINE } from '../../../src/node/runtime/docker/features.js';
import { findImageDirectory } from '../../../src/node/runtime/docker/image-store.js';
import { startContainerd } from '../../simulator/containerd-host.js';
import { busyboxRoot } from '../../simulator/docker-host.js';
import { containerIn, NO_NETWORK, podOf } from './fixtures.js';
import { runtimeContract } from './runtime-contract.js';

for (const lone of [true, false]) {
  runtimeContract(`containerd, ${lone ? 'pods of one container' : 'with sandboxes'}`, async () => {
    const host = await startContainerd();
    if ('unavailable' in host) return host;
    const stateDirectory = await mkdtemp(join(tmpdir(), 'skein-runtime-'));
    const options = { address: host.address, stateDirectory, scope: `test-${process.pid}`, program: 'auto' };
    const make = () => new ContainerdRuntime({ clock: systemClock, log: silentLogger, network: NO_NETWORK }, options);
    const runtime = make();
    await runtime.loadImage(await host.busybox());
    return {
      lone,
      runtime,
      again: () => Promise.resolve(make()),
      image: host.image,
      server: ['nc', '-ll', '-p', '8080', '-e', 'echo', 'pong'],
      stop: async () => {
        await host.stop();
        await rm(stateDirectory, { recursive: true, force: true });
      },
    };
  });
}

describe('images on containerd', function () {
  this.timeout(60_000);
  const cleanups: (() => Promise<unknown>)[] = [];
  after(async () => {
    for (const clean of cleanups.reverse()) await clean();
  });

  it('come from registries, which may want to know who asks, and from archives', async function () {
    const host = await startContainerd();
    if ('unavailable' in host) {
      process.stderr.write(`SKIPPED images on containerd: ${host.unavailable}\n`);
      this.skip();
    }
    cleanups.push(() => host.stop());
    const stateDirectory = await mkdtemp(join(tmpdir(), 'skein-runtime-'));
    cleanups.push(() => rm(stateDirectory, { recursive: true, force: true }));
    const options = {
      address: host.address,
      stateDirectory,
      scope: 'images',
      registries: { directories: [], environment: {} },
    };
    const runtime = new ContainerdRuntime({ clock: systemClock, log: silentLogger }, options);
    await runtime.start();
    cleanups.push(() => runtime.stop());
    // As for a Docker Engine that keeps its images in this containerd.
    const imageStore = { snapshotter: 'overlayfs', address: host.address };
    const layers = await findImageDirectory(systemCommand, { ...PLAIN_ENGINE, directory: '/data-root', imageStore });
    assert.equal(layers, join(dirname(host.address), 'root/io.containerd.snapshotter.v1.overlayfs'));
    const registry = await openRegistry('app/web', 'me:secret');
    cleanups.push(() => registry.close());
    const name = `${registry.address}/app/web:1`;

    await assert.rejects(runtime.pullImage(name), /pull access denied/);
    await assert.rejects(runtime.pullImage(name, { username: 'me', password: 'wrong' }), /pull access denied/);
    const login = { username: 'me', password: 'secret' };
    await assert.rejects(runtime.pullImage(`${registry.address}/app/web:2`, login), /manifest unknown/);
    const pulled = await runtime.pullImage(name, login);
    assert.deepEqual(pulled.tags, [name]);
    assert.deepEqual(pulled.digests, [`${registry.address}/app/web@${registry.digest}`]);
    assert.equal(pulled.foreign, false);
    assert.equal((await runtime.imageStatus(`${registry.address}/app/web@${registry.digest}`))?.id, pulled.id);

    await runtime.nameImage(pulled.id, 'other:2');
    assert.deepEqual((await runtime.imageStatus('other:2'))?.tags.toSorted(), [name, 'other:2'].toSorted());
    const archive = await buffer(await runtime.saveImage('other:2'));
    for (const byContent of [pulled.id, pulled.digests[0]!])
      assert.deepEqual(await runtime.loadImage(await runtime.saveImage(byContent)), [pulled.id]);
    await runtime.removeImage(pulled.id);
    assert.deepEqual(await runtime.listImages(), []);
    assert.deepEqual(await runtime.loadImage(Readable.from([archive])), ['other:2']);
    assert.equal((await runtime.imageStatus('other:2'))?.id, pulled.id);
    await assert.rejects(runtime.loadImage(Readable.from([archive.subarray(0, 5000)])), /not an archive of images/);
    await assert.rejects(runtime.saveImage('nothing:1'), /No such image/);
  });
});

describe('containerd under pods', function () {
  this.timeout(60_000);

  it('may be killed and started again, and is told of what an agent left half done', async function () {
    const host = await startContainerd();
    if ('unavailable' in host) {
      process.stderr.write(`SKIPPED containerd under pods: ${host.unavailable}\n`);
      this.skip();
    }
    const stateDirectory = await mkdtemp(join(tmpdir(), 'skein-runtime-'));
    const options = { address: host.address, stateDirectory, scope: 'killed' };
    const deps = { clock: systemClock, log: silentLogger, network: NO_NETWORK };
    const runtime = new ContainerdRuntime(deps, options);
    try {
      await runtime.loadImage(await host.busybox());
      await runtime.start();
      const sandbox = await runtime.runSandbox(podOf('one'));
      const [first, second] = [
        await runtime.createContainer(containerIn(sandbox, host.image, 'first')),
        await runtime.createContainer(containerIn(sandbox, host.image, 'second')),
      ];
      await runtime.startContainer(first);
      const before = await runtime.list();
      // What startContainer does first, by an agent that then dies.
      const client = new ContainerdClient(systemClock, host.address, 'skein');
      const key = { snapshotter: 'overlayfs', key: second };
      const { mounts: rootfs } = await client.call<{ mounts: object[] }>(METHODS.snapshotMounts, key);
      await client.call(METHODS.createTask, { containerId: second, rootfs });
      client.close();
      await host.restart();
      assert.deepEqual(await runtime.list(), before);
      await runtime.startContainer(second);
      const events = new Set<string>();
      runtime.onEvent(({ podUid }) => events.add(podUid));
      const states = async () => (await runtime.listPod('one')).containers.map(({ state }) => state);
      assert.deepEqual(await states(), ['running', 'running']);
      for (const { pid } of (await runtime.listPod('one')).containers) process.kill(pid, 'SIGKILL');
      while ((await states()).includes('running') || !events.has('one')) await systemClock.sleep(20);
    } finally {
      const { containers, sandboxes } = await runtime.list();
      for (const { id } of containers) await runtime.removeContainer(id);
      for (const { id } of sandboxes) await runtime.removeSandbox(id);
      await runtime.stop();
      await host.stop();
      await rm(stateDirectory, { recursive: true, force: true });
    }
  });

  it('is rid of the trial of crun that a killed agent left, and tries again', async function () {
    const host = await startContainerd();
    if ('unavailable' in host) {
      process.stderr.write(`SKIPPED containerd under pods: ${host.unavailable}\n`);
      this.skip();
    }
    const client = new ContainerdClient(systemClock, host.address, 'skein');
    const count = async () =>
      (await client.call<{ containers: object[] }>(METHODS.listContainers, {})).containers.length;
    /** Tries, and resolves when the trial has its container; `then` stands for the making of its process. */
    const trial = (then: () => Promise<never>) => {
      const reached = Promise.withResolvers<void>();
      const call: ContainerdClient['call'] = (method, ...rest) => {
        if (method !== METHODS.createTask) return client.call(method, ...rest);
        reached.resolve();
        return then();
      };
      const program = new OciProgram({ client: { call }, log: silentLogger }, 'auto', 'left');
      return { reached: reached.promise, chosen: program.runtime({ bySystemd: false }, () => ({})) };
    };
    try {
      await trial(() => new Promise(() => undefined)).reached;
      assert.equal(await count(), 1);
      const next = trial(() => Promise.reject(new Error('there is no crun')));
      await Promise.all([next.reached, next.chosen]);
      assert.equal(await count(), 0);
    } finally {
      client.close();
      await host.stop();
    }
  });
});

/** A registry with one image, for this machine and for another, which gives tokens to one user. */
async function openRegistry(repository: string, login: string) {
  const blobs = new Map<string, { readonly type: string; readonly body: Buffer }>();
  const add = (type: string, body: Buffer) => {
    const digest = `sha256:${createHash('sha256').update(body).digest('hex')}`;
    blobs.set(digest, { type, body });
    return { mediaType: type, size: body.length, digest };
  };
  const json = (value: object) => Buffer.from(JSON.stringify(value));
  const oci = (what: string) => `application/vnd.oci.image.${what}`;
  const tar = await buffer(await busyboxRoot());
  const layer = add(oci('layer.v1.tar+gzip'), gzipSync(tar));
  const { architecture } = ownPlatform();
  const rootfs = { type: 'layers', diff_ids: [`sha256:${createHash('sha256').update(tar).digest('hex')}`] };
  const config = add(oci('config.v1+json'), json({ architecture, os: 'linux', config: { Cmd: ['sh'] }, rootfs }));
  const manifest = add(oci('manifest.v1+json'), json({ schemaVersion: 2, config, layers: [layer] }));
  const others = { ...manifest, digest: `sha256:${'0'.repeat(64)}`, platform: { os: 'linux', architecture: 'vax' } };
  const manifests = [others, { ...manifest, platform: { os: 'linux', architecture } }];
  const { digest } = add(oci('index.v1+json'), json({ schemaVersion: 2, mediaType: oci('index.v1+json'), manifests }));
  const server = createServer((request, response) => {
    const { port } = server.address() as AddressInfo;
    const url = new URL(request.url ?? '', `http://127.0.0.1:${port}`);
    const given = request.headers.authorization ?? '';
    if (url.pathname === '/token') {
      const known = given === `Basic ${Buffer.from(login).toString('base64')}`;
      return void response.writeHead(known ? 200 : 401).end(JSON.stringify({ token: url.searchParams.get('scope') }));
    }
    const scope = `repository:${repository}:pull`;
    if (given !== `Bearer ${scope}`) {
      const challenge = `Bearer realm="http://127.0.0.1:${port}/token",service="test",scope="${scope}"`;
      return void response.writeHead(401, { 'www-authenticate': challenge }).end();
    }
    const wanted = url.pathname.split('/').at(-1) ?? '';
    const found = blobs.get(wanted === '1' ? digest : wanted);
    if (found) return void response.writeHead(200, { 'content-type': found.type }).end(found.body);
    response
      .writeHead(404)
      .end(JSON.stringify({ errors: [{ code: 'MANIFEST_UNKNOWN', message: 'manifest unknown' }] }));
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const close = () => new Promise((resolve) => server.close(resolve).closeAllConnections());
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, digest, close };
}
