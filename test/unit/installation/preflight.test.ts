import assert from 'node:assert/strict';
import { chmod, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer as createHttpServer } from 'node:http';
import { createServer, type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { loadConfig } from '../../../src/agent/config-loader.js';
import { preflight } from '../../../src/installation/preflight.js';
import { nodeAsOrdinaryUser } from '../ordinary-user.js';

describe('what an agent looks at before it starts', () => {
  let dir: string;
  const ports = { apiPort: 0, p2pPort: 0, kubeletPort: 0, readOnlyPort: 0 };
  const check = (settings: object) =>
    preflight(loadConfig({ dataDir: dir, ...ports, ...settings }, {}, undefined), '127.0.0.1');
  before(async () => void (dir = await mkdtemp(join(tmpdir(), 'skein-preflight-'))));
  after(() => rm(dir, { recursive: true }));

  it('names the flag of a port that is taken', async () => {
    const server = createServer();
    await new Promise<void>((resolve) => void server.listen(0, '127.0.0.1', resolve));
    const { port } = server.address() as AddressInfo;
    await assert.rejects(check({ p2pPort: port, runtime: 'fake' }), {
      message: new RegExp(`^port ${port} is in use.* with --p2p-port$`),
    });
    server.close();
  });

  it('refuses two settings for one port, and a data directory that is a file', async () => {
    await assert.rejects(
      check({ apiPort: 7443, p2pPort: 7443, runtime: 'fake' }),
      /--api-port and --p2p-port are both 7443/,
    );
    await writeFile(join(dir, 'file'), '');
    await assert.rejects(check({ dataDir: join(dir, 'file') }), /is a file: name a directory with --data-dir/);
  });

  it('says how an ordinary user runs it', async function () {
    this.timeout(120_000);
    await chmod(dir, 0o500);
    try {
      const script = `import { preflight } from './src/installation/preflight.ts';
        await preflight({ dataDir: process.argv[1] }, '127.0.0.1');`;
      const { stderr } = await nodeAsOrdinaryUser('--input-type=module', '-e', script, join(dir, 'own'));
      assert.match(stderr, /this user may not write to the data directory .*own: run the agent as root/);
    } finally {
      await chmod(dir, 0o700);
    }
  });

  it('finds that there is no Docker Engine before it founds a cluster, not when it comes back', async () => {
    const dockerHost = `unix://${join(dir, 'none.sock')}`;
    await assert.rejects(
      check({ dockerHost }),
      /no Docker Engine answers at .*none\.sock: there is no such socket; install it.*--runtime process$/,
    );
    await check({ dockerHost, runtime: 'process' });
  });

  it('refuses a Docker Engine that is a snap', async () => {
    let root = '/var/snap/docker/common/var-lib-docker';
    const engine = createHttpServer((_request, response) => response.end(JSON.stringify({ DockerRootDir: root })));
    const socket = join(dir, 'snap.sock');
    await new Promise<void>((resolve) => void engine.listen(socket, resolve));
    try {
      await assert.rejects(check({ dockerHost: `unix://${socket}` }), /installed as a snap.*snap remove docker/);
      root = '/var/lib/docker';
      await check({ dockerHost: `unix://${socket}` });
    } finally {
      engine.close();
    }
  });

  it('takes what Docker itself takes, and a token from a file', async () => {
    await writeFile(join(dir, 'token'), 'skein1.abc\n');
    const config = loadConfig(
      { join: `@${join(dir, 'token')}`, mdns: 'yes' },
      { DOCKER_HOST: 'unix:///x.sock' },
      undefined,
    );
    assert.deepEqual([config.join, config.mdns, config.dockerHost], ['skein1.abc', true, 'unix:///x.sock']);
    assert.equal(
      loadConfig({}, { DOCKER_HOST: 'tcp://a', SKEIN_DOCKER_HOST: 'tcp://b' }, undefined).dockerHost,
      'tcp://b',
    );
  });
});
