/** A project that the cluster builds, and its previews, over HTTPS. */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import type { Json } from '../../e2e/harness/api.js';
import type { Cluster } from '../../e2e/harness/cluster.js';
import { TOKEN, type Clone } from '../../e2e/harness/git-server.js';
import { composeFile, IMAGE, OFTEN, PASSWORD, until, useGit, VOLUME, WEB } from '../../e2e/harness/git.js';
import { dump } from '../../e2e/harness/report.js';

export function buildsAndPreviews(cluster: Cluster): void {
  const { server, git, get, status, ends, serves, problem } = useGit(cluster);
  const files = (steps = '') => ({ Dockerfile: `FROM ${IMAGE}\nCOPY www /www\n${steps}\n` });
  const web = {
    ...WEB,
    image: undefined,
    build: '.',
    volumes: ['data:/www/data'],
    ports: ['8081:80'],
    environment: ['PASSWORD'],
  };
  const builder = () => ['--build', cluster.agent(1).name, '--build-memory', '128Mi'];
  const at = (host: string, text: string) => serves('/', text, '-H', `Host: ${host}`);
  const podOf = async (namespace: string) =>
    (await cluster.readyPods(1, namespace, 'compose.skein.dev/service=web'))[0];
  const inPreview = async (script: string) =>
    cluster.kubectlMust(1, ['exec', '-n', 'try-1', (await podOf('try-1')).metadata.name, '--', 'sh', '-c', script]);
  let clone: Clone;

  it('builds only after an administrator has allowed it', async () => {
    clone = await server.create('site');
    const compose = composeFile({ web: { ...web, 'x-skein': { host: 'site.example.com', tls: false } } }, VOLUME);
    await clone.push({ ...files(), 'compose.yaml': compose, 'www/index.html': 'production' });
    await writeFile(server.file('prod.env'), `PASSWORD=${PASSWORD}\n`);
    assert.match(
      await git(['add', 'site', ...server.flags('site'), '--env-file', server.file('prod.env'), ...OFTEN], 1),
      /this source may not build/,
    );
    dump(await git(['add', 'site', ...builder()]));
    await at('site.example.com', 'production');
  });

  it("gives a branch a preview that has none of production's secrets, ports, host or network", async () => {
    const reach = `(timeout 3 wget -qO- http://${(await podOf('site')).status.podIP} || echo blocked)`;
    const commit = await clone.push({ ...files(`RUN ${reach} >/reached`), 'www/index.html': 'first' }, 'preview/a');
    const previews = ['--previews', 'preview/*', '--domain', 'try.example.com', '--slots', '1', '--keep', '3s'];
    await git([
      'add',
      'try',
      ...server.flags('site'),
      ...previews,
      ...builder(),
      '--status-token-file',
      server.file('token'),
      ...OFTEN,
    ]);
    await at('web-preview-a.try.example.com', 'first');
    await at('site.example.com', 'production');
    await serves(':8081', 'production');
    assert.equal(
      await inPreview(`touch /www/data/old; echo "[$PASSWORD]"; cat /reached; ${reach}`),
      '[]\nblocked\nblocked\n',
    );
    assert.equal((await podOf('try-1')).metadata.annotations['skein.dev/sleep-after'], '15m');
    for (const right of ['get secrets -n site', 'get secrets/keys -n git-site', 'create namespaces']) {
      const { stdout } = await cluster.kubectl(1, [
        'auth',
        'can-i',
        ...right.split(' '),
        '--as=system:serviceaccount:git-try:runner',
      ]);
      assert.match(stdout, /^no/, right);
    }
    const { path, state, target_url: url } = server.statuses.at(-1) ?? {};
    assert.deepEqual(
      [path, state, url],
      [`/api/v1/repos/team/site/statuses/${commit}`, 'success', 'http://web-preview-a.try.example.com/'],
    );
    assert.ok(!JSON.stringify([await get('/api/v1/configmaps'), await get('/api/v1/events')]).includes(TOKEN));
  });

  it('gives the slot of a deleted branch to the next one, without its data', async () => {
    const commit = await clone.push({ ...files(), 'www/index.html': 'second' }, 'preview/b');
    await problem('GitSourceIncomplete');
    await clone.git(['push', 'origin', ':preview/a']);
    await ends('try', commit, 'Deployed');
    await at('web-preview-b.try.example.com', 'second');
    assert.equal(await inPreview('ls /www/data'), '');
    await git(['remove', 'try', '--yes']);
    await until(
      'its namespaces are gone',
      async () => !(await get('/api/v1/namespaces')).items.some(({ metadata }: Json) => metadata.name.includes('try')),
    );
  });

  it('does not take a step for a pod because of its labels', async () => {
    // The kubelet would remove the containers of a pod that it does not know.
    const labels = `LABEL skein.dev/scope=${cluster.agent(1).name} skein.dev/kind=sandbox skein.dev/pod-uid=unknown`;
    await ends(
      'site',
      await clone.push({ ...files(`${labels}\nRUN sleep 15`), 'www/index.html': 'production' }),
      'Deployed',
    );
  });

  for (const [limit, flags, step, message] of [
    ['memory', [], 'dd if=/dev/zero of=/dev/null bs=200M count=1', /a step may use 128/],
    ['disk', ['--build-disk', '64Mi'], 'dd if=/dev/zero of=/large bs=1M count=300 && sleep 600', /took more than 64/],
    ['time', ['--build-disk', '10Gi', '--build-timeout', '8s'], 'sleep 600', /took longer than 8 s/],
  ] as const) {
    it(`ends a build at its limit of ${limit}`, async () => {
      await git(['pause', 'site']);
      const commit = await clone.push(files(`RUN ${step}`));
      await git(['add', 'site', ...flags]);
      assert.notEqual((await status('site')).deployments[0]?.commit, commit);
      await git(['resume', 'site']);
      assert.match((await ends('site', commit, 'Failed')).message ?? '', message);
      await until(
        'the step is gone',
        async () => !(await cluster.lab.docker(1, 'ps', '-a', '--no-trunc')).includes(step),
      );
      await at('site.example.com', 'production');
    });
  }
}
