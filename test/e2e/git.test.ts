/** The shortest path from a push to a running service. The failures and previews are in `release/git.test.ts`. */
import assert from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { useBuildFault } from './harness/builds.js';
import { useCluster } from './harness/cluster.js';
import { composeFile, IMAGE, PASSWORD, PATIENCE_MS, useGit, WEB } from './harness/git.js';

describe('skein git', function () {
  this.timeout(2 * PATIENCE_MS);
  const fault = useBuildFault('git');
  const env = { ...fault.env, SKEIN_INGRESS_HTTP_PORT: '8000' };
  const cluster = useCluster(1, { runtime: 'docker', env, problems: [] });
  const { server, git, skein, ends, serves } = useGit(cluster);

  it('builds and deploys a repository, follows a push, and leaves the project running when it is removed', async () => {
    const clone = await server.create('shop');
    const routed = { ports: ['8080:80'], 'x-skein': { host: 'shop.example.com', tls: false } };
    const built = { ...WEB, image: undefined, volumes: [], build: '.' };
    const first = await clone.push({
      'compose.yaml': composeFile({ web: { ...built, ...routed }, worker: built }),
      Dockerfile: `FROM ${IMAGE}\nCOPY text /\nRUN [ $(date -r /text +%Y) != 1970 ] && grep shop.svc /etc/resolv.conf && tr a-z A-Z </text >/www/index.html\n`,
      text: 'one',
    });
    const flags = ['--interval', '2s', '--build', cluster.agent(1).name, '--build-memory', '256Mi'];
    assert.match(
      await git(['add', 'shop', ...server.flags('shop'), ...flags]),
      /STEP 3\/3[^]*Every push is now deployed/,
    );
    await serves(':8080', 'ONE');
    assert.deepEqual((await ends('shop', first, 'Deployed')).urls, ['http://shop.example.com:8000/']);
    await serves(':8000', 'ONE', '-H', 'Host: shop.example.com');
    await fault.begin();
    await rm(join(cluster.agent(1).dataDir, 'builds'), { recursive: true });
    const refused = await ends('shop', await clone.push({ text: 'unbuilt' }), 'Failed');
    assert.match(refused.message ?? '', /cannot build: .*the disk is read-only/);
    await fault.end();
    await ends('shop', await clone.push({ text: 'two' }), 'Deployed');
    const log = await git(['logs', 'shop']);
    assert.match(log, /STEP 3\/3/);
    assert.doesNotMatch(log, /worker: building/);
    assert.match(await git(['ls']), /^shop +shop +main +\w{8} +Deployed +\w+ +Change text$/m);
    await git(['remove', 'shop', '--yes']);
    await serves(':8080', 'TWO');
  });

  it('takes over a project of skein up without a change and without privileges, and merges pushed files into its data', async () => {
    const clone = await server.create('blog');
    const volumes = [...WEB.volumes, './data:/data', '/etc/localtime:/etc/localtime:ro'];
    await clone.push({
      'compose.yaml': composeFile({
        web: { ...WEB, volumes, env_file: '.env', ports: ['8090:80', '127.0.0.1:8091:80'] },
        report: { image: IMAGE, command: 'wget -qO- web', 'x-skein': { schedule: '@daily' } },
      }),
      '.gitignore': '.env',
      '.env': `PASSWORD=${PASSWORD}`,
      'www/index.html': 'one',
    });
    const { code, stderr } = await skein('up', '--project-directory', clone.directory);
    assert.equal(code, 0, stderr);
    const flags = ['--adopt', 'blog', '--interval', '2s', '--env-file', `${clone.directory}/.env`];
    assert.match(await git(['add', 'blog', ...server.flags('blog'), ...flags]), /No changes\.[^]*at localhost there/);
    const inWeb = async (script: string) =>
      (await skein('exec', '--project-directory', clone.directory, 'web', 'sh', '-c', script)).stdout;
    await inWeb('echo written >/data/own');
    await ends('blog', await clone.push({ 'data/settings': 'pushed\n' }), 'Deployed');
    assert.equal(await inWeb('cat /data/own /data/settings'), 'written\npushed\n');
    const report = await skein('run', '-p', 'blog', 'report');
    assert.equal(report.stdout.trim(), 'one', report.stderr);
    await git(['remove', 'blog', '--yes']);
  });
});
