/** Devices and RuntimeClass handlers in real containers. */
import assert from 'node:assert/strict';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { ContainerdRuntime } from '../../../src/node/runtime/containerd/containerd-runtime.js';
import type { CdiGrant, DeviceNode } from '../../../src/node/runtime/device-grants.js';
import { DockerRuntime } from '../../../src/node/runtime/docker/docker-runtime.js';
import type { ContainerConfig, Runtime, Sandbox } from '../../../src/node/runtime/runtime.js';
import { startContainerd } from '../../simulator/containerd-host.js';
import { busyboxRoot, findOrStartDocker } from '../../simulator/docker-host.js';
import { archiveOf, containerIn, NO_NETWORK, podOf, removeAll, shell } from './fixtures.js';

const IMAGE = 'devices:skein';
const granted = (nodes: DeviceNode[], cdi: Partial<CdiGrant> = {}) => ({
  devices: { nodes, annotations: {}, cdi: { names: ['example.com/gpu=0'], nodes: [], mounts: [], hooks: [], ...cdi } },
});

for (const kind of ['containerd', 'docker'] as const) {
  describe(`devices on ${kind}`, function () {
    this.timeout(120_000);
    let stopHost: (() => Promise<void>) | undefined;
    let directory: string;
    let runtime: Runtime;
    let sandbox: Sandbox;

    async function run(name: string, change: Partial<ContainerConfig>, within = sandbox): Promise<string> {
      const id = await runtime.createContainer({ ...containerIn(within, IMAGE, name), ...change });
      await runtime.startContainer(id);
      return id;
    }

    before(async function () {
      const host = kind === 'docker' ? await findOrStartDocker() : await startContainerd();
      if ('unavailable' in host) {
        process.stderr.write(`SKIPPED devices on ${kind}: ${host.unavailable}\n`);
        this.skip();
      }
      stopHost = () => host.stop();
      directory = await mkdtemp(join(tmpdir(), 'skein-devices-'));
      await writeFile(join(directory, 'wrapper'), `#!/bin/sh\necho "$@" >>${directory}/calls\nexec runc "$@"\n`, {
        mode: 0o755,
      });
      const deps = { clock: systemClock, log: silentLogger, network: NO_NETWORK };
      const options = { stateDirectory: join(directory, 'state'), scope: `devices-${process.pid}` };
      runtime =
        'address' in host
          ? new ContainerdRuntime(deps, {
              ...options,
              address: host.address,
              handlers: { wrapped: join(directory, 'wrapper') },
            })
          : new DockerRuntime(deps, { ...options, dockerHost: host.dockerHost });
      await runtime.start();
      await runtime.loadImage(await archiveOf(IMAGE, [await buffer(await busyboxRoot())], { Env: ['PATH=/bin'] }));
      sandbox = await runtime.runSandbox(podOf('devices'));
    });

    after(async () => {
      if (!stopHost) return;
      await removeAll(runtime);
      await runtime.removeImage(IMAGE);
      await runtime.stop();
      await stopHost();
      await rm(directory, { recursive: true });
    });

    it('appear under their own name, with the files of their driver', async () => {
      await writeFile(join(directory, 'library'), 'of the driver\n');
      const nodes = [{ hostPath: '/dev/zero', containerPath: '/dev/gpu/0', permissions: 'rwm' }];
      const mounts = [{ source: join(directory, 'library'), destination: '/lib/driver', options: ['bind', 'ro'] }];
      const id = await run(
        'plain',
        granted([{ hostPath: '/dev/null', containerPath: '/dev/widget', permissions: 'rw' }], { nodes, mounts }),
      );
      const script =
        'stat -c "%F %t:%T" /dev/widget /dev/gpu/0; cat /lib/driver; touch /lib/driver 2>/dev/null || echo read-only';
      assert.equal(
        await shell(runtime, id, script),
        'character special file 1:3\ncharacter special file 1:5\nof the driver\nread-only',
      );
    });

    it('have their hooks run, or are refused with the reason', async () => {
      const hooks = [
        { stage: 'createRuntime' as const, path: '/bin/sh', args: ['sh', '-c', `cat >${directory}/hooked`] },
      ];
      const started = await run('hooked', granted([], { hooks })).catch((error: Error) => error);
      if (kind === 'docker') assert.match(String(started), /cannot apply the createRuntime hook|CDI device/);
      else assert.equal((JSON.parse(await readFile(join(directory, 'hooked'), 'utf8')) as { id: string }).id, started);
    });

    it('run by the handler of their pod, and never by another', async () => {
      const handler = kind === 'docker' ? 'runc' : 'wrapped';
      const own = await runtime.runSandbox({ ...podOf('handled'), handler });
      const id = await run('main', { handler }, own);
      assert.equal(await shell(runtime, id, 'echo runs'), 'runs');
      if (kind === 'containerd')
        assert.match(await readFile(join(directory, 'calls'), 'utf8'), new RegExp(`start ${id}`));
      await assert.rejects(runtime.runSandbox({ ...podOf('unknown'), handler: 'no-such' }), {
        code: 'ERR_SANDBOX',
        message: /no-such/,
      });
      assert.deepEqual((await runtime.listPod('unknown')).sandboxes, []);
    });
  });
}
