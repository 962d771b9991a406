import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer, type RequestListener } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { inspect } from 'node:util';
import { systemClock, type Clock } from '../../../../src/base/clock.js';
import { DockerEngine, statusOf } from '../../../../src/node/runtime/docker/engine.js';
import { EngineContainers } from '../../../../src/node/runtime/docker/containers.js';
import { readFeatures } from '../../../../src/node/runtime/docker/features.js';
import { DockerImages } from '../../../../src/node/runtime/docker/images.js';
import { InspectionCache } from '../../../../src/node/runtime/docker/inspection-cache.js';
import { Inventory } from '../../../../src/node/runtime/docker/inventory.js';
import { readStats } from '../../../../src/node/runtime/docker/stats.js';
import { RuntimeError } from '../../../../src/node/runtime/runtime.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

describe('calls of the docker engine', () => {
  async function withEngine(
    answer: RequestListener,
    use: (engine: DockerEngine) => Promise<void>,
    clock: Clock = systemClock,
  ): Promise<number> {
    const directory = await mkdtemp(join(tmpdir(), 'skein-engine-'));
    let connections = 0;
    const server = createServer((request, response) => {
      if (request.url !== '/version') return answer(request, response);
      response.end(JSON.stringify({ ApiVersion: '1.41', MinAPIVersion: '1.12' }));
    }).on('connection', () => connections++);
    const path = join(directory, 'docker.sock');
    server.listen(path);
    await once(server, 'listening');
    try {
      await use(new DockerEngine(clock, { host: `unix://${path}`, callTimeoutMs: 200 }));
    } finally {
      server.close();
      server.closeAllConnections();
      await rm(directory, { recursive: true, force: true });
    }
    return connections;
  }

  it('keep the open connections out of what the modem formats for each request', async () => {
    await withEngine(
      (_, response) => response.end('[]'),
      async (engine) => {
        const modem = await engine.call((docker) => Promise.resolve(docker.modem));
        assert.doesNotMatch(inspect(modem, { showHidden: true, depth: null }), /freeSockets/);
      },
    );
  });

  it('do not use a connection that the engine is about to close for being idle', async () => {
    const clock = new ManualClock();
    const connections = await withEngine(
      (_, response) => response.end('[]'),
      async (engine) => {
        for (const idleMs of [0, 50_000, 50_000, 299_000]) {
          await clock.advance(idleMs);
          assert.deepEqual(await engine.call((docker) => docker.listContainers()), []);
        }
      },
      clock,
    );
    assert.equal(connections, 2);
  });

  it('share one connection, and carry queries and bodies', async () => {
    const connections = await withEngine(
      (request, response) => {
        let body = '';
        request.on('data', (part: Buffer) => (body += part.toString()));
        request.on('end', () => response.end(JSON.stringify([request.method, request.url, body])));
      },
      async (engine) => {
        const filters = { a: ['b&c'] };
        assert.deepEqual(
          await engine.call((docker, cancellable) => docker.listContainers({ all: true, filters, ...cancellable })),
          ['GET', '/v1.41/containers/json?all=true&filters=%7B%22a%22%3A%5B%22b%26c%22%5D%7D', ''],
        );
        const request = { method: 'POST', path: '/y', query: { name: 'n' }, body: { a: 'ü' }, answer: 'json' } as const;
        assert.deepEqual(await engine.dial(request), ['POST', '/v1.41/y?name=n', '{"a":"ü"}']);
      },
    );
    assert.equal(connections, 1);
  });

  it('pass on the warnings and CPU figures of an engine without the memory cgroup', async () => {
    const warning = 'Your kernel does not support memory limit capabilities. Limitation discarded.';
    const stats = { cpu_stats: { cpu_usage: { total_usage: 7 } }, memory_stats: {} };
    await withEngine(
      ({ url }, response) =>
        response.end(JSON.stringify(url?.includes('/stats') ? stats : { Id: 'c', Warnings: [warning] })),
      async (engine) => {
        const warnings: string[] = [];
        const containers = new EngineContainers(engine, new InspectionCache(engine), new Inventory(), 'node');
        await containers.create('c', { Image: 'i' }, 'pod', 'ERR_CREATE_CONTAINER', (text) => warnings.push(text));
        assert.deepEqual(warnings, [warning]);
        assert.deepEqual(await readStats(engine, 'c'), { cpuNanoseconds: 7, memoryBytes: 0 });
      },
    );
  });

  it('recognize the containerd image store, and take no image name for a path', async () => {
    const info = {
      Driver: 'overlayfs',
      DriverStatus: [['driver-type', 'io.containerd.snapshotter.v1']],
      Containerd: { Address: '/c.sock' },
    };
    await withEngine(
      (_, response) => response.end(JSON.stringify(info)),
      async (engine) => {
        assert.deepEqual((await readFeatures(engine)).imageStore, { snapshotter: 'overlayfs', address: '/c.sock' });
        await assert.rejects(
          new DockerImages(engine, systemClock).status('../containers/c'),
          /invalid reference format/,
        );
      },
    );
  });

  it('take an image without its configuration for absent, and its load for failed', async () => {
    const lines = ['Loaded image: app:1\n', 'Error unpacking image app:1: content digest sha256:1: not found\n'];
    await withEngine(
      (request, response) => {
        const answers = request.method === 'POST' ? lines.map((stream) => ({ stream })) : [{ Id: 'sha256:1', Os: '' }];
        request.resume().on('end', () => response.end(answers.map((one) => `${JSON.stringify(one)}\n`).join('')));
      },
      async (engine) => {
        const images = new DockerImages(engine, systemClock);
        await assert.rejects(images.load(Readable.from([Buffer.from('archive')])), /Error unpacking image app:1/);
        assert.equal(await images.status('app:1'), undefined);
      },
      new ManualClock(),
    );
  });

  it("fail with the engine's own words, when it is late, and when nobody waits any more", async () => {
    await withEngine(
      (request, response) => {
        if (request.url?.includes('/absent')) response.writeHead(404).end('{"message":"No such container: c"}');
        else if (request.url?.includes('/busy')) response.writeHead(409).end('is in use');
        else response.write('{');
      },
      async (engine) => {
        const failure = (path: string, signal?: AbortSignal) =>
          engine
            .call(
              (docker, cancellable) => docker.getContainer(path.slice(1)).inspect(cancellable),
              signal ? { signal } : {},
            )
            .then(
              () => assert.fail('answered'),
              (error: unknown) => {
                assert.ok(error instanceof RuntimeError);
                return [error.code, error.message, statusOf(error)];
              },
            );
        assert.deepEqual(await failure('/absent'), ['ERR_NOT_FOUND', 'No such container: c', 404]);
        assert.deepEqual(await failure('/busy'), ['ERR_RUNTIME', 'is in use', 409]);
        assert.match(String(await failure('/half')), /^ERR_RUNTIME_UNREACHABLE,.*did not answer in 200 ms/);
        assert.match(
          String(await failure('/half', AbortSignal.timeout(20))),
          /^ERR_RUNTIME_UNREACHABLE,Cannot connect/,
        );
      },
    );
  });
});
