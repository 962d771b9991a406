/**
 * What `skein up` does on two hosts with real containers and pools of 2 GiB, where Docker Compose is no measure for it.
 * The rest is in compose-comparison.test.ts.
 */
import assert from 'node:assert/strict';
import { useCluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { useProject } from '../e2e/harness/compose.js';
import { eventually } from '../support/eventually.js';

const DOCKERFILE = `FROM busybox:skein
RUN mkdir -p /srv/store/data && echo outer >/srv/store/seed && echo inner >/srv/store/data/seed
VOLUME /srv/store/data
`;
const PREVIOUS = process.env['SKEIN_PREVIOUS_PROGRAM'];

describe('the behaviour of Compose projects on two hosts', function () {
  this.timeout(400_000);
  const cluster = useCluster(2, { agents: false });
  const project = useProject(cluster);
  const common = { image: 'busybox:skein', restart: 'always', command: 'sleep 9999', stop_grace_period: '1s' };
  const store = { ...common, image: 'store:1' };
  let name = '';
  const kubectl = (...args: string[]) => cluster.kubectlMust(1, ['-n', name, ...args]);
  const podOf = async (service: string) =>
    (await cluster.readyPods(1, name, `compose.skein.dev/service=${service}`))[0];
  const inside = async (service: string, script: string, container = service) =>
    kubectl('exec', (await podOf(service)).metadata.name, '-c', container, '--', 'sh', '-c', script);
  const write = (services: object, more: object = {}) =>
    project.write({ 'compose.yaml': JSON.stringify({ name, services, ...more }, null, 2) });
  async function up(...flags: string[]) {
    const result = await project.must('up', ...flags);
    console.log(result.stderr + result.stdout);
    return result;
  }

  before(async () => {
    for (const agent of cluster.agents)
      Object.assign(agent.env, { SKEIN_VOLUME_GIGABYTES: '2', SKEIN_ALLOWED_UNSAFE_SYSCTLS: 'net.ipv4.ip_forward' });
    const env = { DOCKER_HOST: cluster.lab.dockerHost(1) };
    await Promise.all([
      cluster.startAgents(180_000),
      must('docker', ['build', '-t', 'store:1', '-'], { env, input: DOCKERFILE, timeoutMs: 120_000 }),
    ]);
  });

  it('keeps data through an update, and through down and up', async () => {
    name = 'data';
    const path = `${cluster.agent(1).dataDir}-app`;
    const deploy = async (revision: number) => {
      const environment = { REV: revision };
      const services = {
        bare: { ...store, environment, volumes: ['./media/new:/new'] },
        parent: { ...store, environment, volumes: ['outer:/srv/store'] },
        archiver: { ...common, volumes: ['outer:/outer:ro', './media:/media:ro'], depends_on: ['bare', 'parent'] },
        host: { ...common, environment, volumes: [`${path}:/data`] },
      };
      await write(services, { volumes: { outer: {} } });
      return up();
    };
    assert.match((await deploy(1)).stdout, /volume outer: 1\d{3}Mi of the class skein-replicated\n/);
    await inside('bare', 'echo a >/srv/store/data/row; echo b >/new/row');
    await inside('parent', 'echo c >/srv/store/data/row');
    await deploy(2);
    assert.equal(await inside('bare', 'cat /srv/store/data/*'), 'a\ninner\n');
    assert.equal(await inside('archiver', 'cat /media/new/row /outer/seed /outer/data/*'), 'b\nouter\nc\ninner\n');
    assert.equal((await podOf('host')).spec.nodeName, 'h1');
    assert.equal((await project.must('up', '--dry-run=server')).stdout, 'No changes.\n');
    await project.must('down');
    await deploy(3);
    assert.equal(await inside('parent', 'cat /srv/store/data/row'), 'c\n');
    assert.equal((await podOf('host')).spec.nodeName, 'h1');
    await project.must('down');
  });

  it('keeps the claims and containers of the previous release', async function () {
    if (!PREVIOUS) return this.skip();
    name = 'earlier';
    const services = { db: { ...common, volumes: ['data:/data'] }, bare: store };
    await write(services, { volumes: { data: { 'x-skein': { size: '100m' } } } });
    const earlier = await project.skeinOf(PREVIOUS, 'up');
    assert.equal(earlier.code, 0, earlier.stderr);
    await inside('db', 'echo a >/data/row');
    await inside('bare', 'echo b >/srv/store/data/row');
    await up();
    await up('--force-recreate');
    assert.equal(await inside('bare', 'cat /srv/store/data/row'), 'b\n');
    assert.equal(await inside('db', 'cat /data/row'), 'a\n');
    await project.must('down');
  });

  it("follows a moved tag, and waits for the image's health check", async () => {
    name = 'tags';
    await cluster.kubectlMust(1, ['create', 'namespace', name]);
    await write({ tool: { ...common, image: 'skein.internal/tags/tool:latest', pull_policy: 'always', expose: [80] } });
    const env = { DOCKER_HOST: cluster.lab.dockerHost(1) };
    for (const version of ['1', '2']) {
      const input = `FROM busybox:skein\nENV VERSION=${version}\nHEALTHCHECK CMD touch /checked\n`;
      await must('docker', ['build', '-t', 'tool:latest', '-'], { env, input });
      const push = cluster
        .agent(1)
        .skein('image', 'push', 'tool:latest', '-n', name, '--kubeconfig', cluster.kubeconfig);
      await must(push.program, push.args, { env: { ...push.env, ...env } });
      await up();
      assert.equal(await inside('tool', 'ls /checked; echo $VERSION'), `/checked\n${version}\n`);
    }
    assert.match((await up()).stdout, /^No changes\.$/m);
  });

  it('serves the host names that services give to Traefik and nginx-proxy', async () => {
    name = 'routes';
    const serving = (text: string, port: number) => ({
      ...common,
      command: ['sh', '-c', `echo ${text} >/www/index.html; exec httpd -f -p ${port} -h /www`],
    });
    const labels = {
      'traefik.http.routers.shop.rule': 'Host(`shop.example.test`)',
      'traefik.http.services.shop.loadbalancer.server.port': '3000',
    };
    const environment = { VIRTUAL_HOST: 'blog.example.test', VIRTUAL_PORT: 4000 };
    await write(
      { shop: { ...serving('shop', 3000), labels }, blog: { ...serving('blog', 4000), environment } },
      { networks: { default: { name: 'proxy', external: true } } },
    );
    await project.must('up', '--routes', 'ingress');
    for (const site of ['shop', 'blog']) {
      const curl = ['-s', '-m', '5', '-H', `Host: ${site}.example.test`, `http://${cluster.agent(2).address}/`];
      await eventually(`${site} answers`, 60_000, async () => (await must('curl', curl)) === `${site}\n`);
    }
    await project.must('down');
  });

  it('replaces pods that a machine rejects at growing intervals', async () => {
    name = 'rejected';
    await cluster.createNamespace(name, 1);
    await write({ greedy: { ...common, sysctls: ['net.core.somaxconn=99'] } });
    const { stdout: input } = await project.must('up', '--dry-run');
    await cluster.kubectlMust(1, ['apply', '-f', '-'], { input });
    const { value: times } = await eventually('six pods were made', 120_000, async () => {
      const made = (await kubectl('get', 'pods', '-o', 'jsonpath={..creationTimestamp}')).split(' ');
      return made.length >= 6 && made.map(Date.parse).toSorted((a, b) => a - b);
    });
    assert.ok(times[5]! - times[0]! >= 5_000, `they were made at ${times.join(', ')}`);
    await kubectl('delete', 'deployment', 'greedy');
  });

  it('changes nothing if an image is missing or a sysctl is forbidden', async () => {
    name = 'ports';
    await write({ vpn: common });
    await up();
    const { uid } = (await podOf('vpn')).metadata;
    for (const [change, message] of [
      [{ image: 'skein.internal/ports/mistyped:1' }, /vpn: (ErrImagePull|ImagePullBackOff)/],
      [{ sysctls: ['net.core.somaxconn=99'] }, /--allowed-unsafe-sysctls net.core.somaxconn/],
    ] as const) {
      await write({ vpn: { ...common, ...change } });
      const { code, stderr } = await project.skein('up');
      assert.equal(code, 1);
      assert.match(stderr, message);
    }
    assert.equal((await podOf('vpn')).metadata.uid, uid);
  });
});
