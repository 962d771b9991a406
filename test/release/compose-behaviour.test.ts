/** What `skein up` does with data, ports and restarts, on two hosts with real containers and pools of 2 GiB. */
import assert from 'node:assert/strict';
import { createHash, randomBytes } from 'node:crypto';
import { useCluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { useProject } from '../e2e/harness/compose.js';
import { eventually } from '../support/eventually.js';

const DOCKERFILE = `FROM busybox:skein
RUN mkdir -p /srv/store/data && echo outer >/srv/store/seed && echo inner >/srv/store/data/seed
VOLUME /srv/store/data
`;
const PREVIOUS = process.env['SKEIN_PREVIOUS_PROGRAM'];
const BIG = randomBytes(1_200_000).toString('hex');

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
    assert.match(
      (await up()).stderr,
      /^Warning about data: .*bare: what it wrote to \/srv\/store\/data is only in its container/,
    );
    assert.equal(await inside('bare', 'cat /srv/store/data/row'), 'b\n');
    assert.match((await up('--discard-container-data')).stdout, /create persistentvolumeclaim\/bare-anonymous/);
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

  it('serves ports, shares networks, and applies process settings', async () => {
    name = 'ports';
    const serve = `mkdir -p /www/cgi-bin; printf '#!/bin/sh\\necho; echo $$REMOTE_ADDR' >/www/cgi-bin/me; chmod +x /www/cgi-bin/me; exec httpd -f -p 80 -h /www`;
    await project.write({ big: BIG });
    await write({
      vpn: {
        ...common,
        ports: ['127.0.0.1:9443:443', '127.0.0.1:9080:80', '8090:80'],
        sysctls: ['net.ipv4.ip_forward=1'],
        deploy: { placement: { constraints: ['node.hostname == h1'] } },
      },
      web: {
        ...common,
        command: ['sh', '-c', serve],
        network_mode: 'service:vpn',
        ulimits: { nofile: { soft: 100, hard: 200 } },
        volumes: ['./big:/big:ro'],
      },
      once: {
        ...common,
        restart: 'on-failure',
        command: ['sh', '-c', 'until [ -e /done ]; do sleep 1; done'],
        stop_signal: 'SIGUSR1',
      },
    });
    await up();
    const get = async (host: number, address: string) =>
      (await cluster.lab.exec(host, ['curl', '-s', '-m', '10', `http://${address}/cgi-bin/me`])).stdout;
    assert.notEqual(await get(1, '127.0.0.1:9080'), '');
    assert.notEqual(await get(2, `${cluster.agent(2).address}:8090`), '');
    const outside = await must('curl', [
      '-s',
      '-m',
      '10',
      '-w',
      '%{local_ip}',
      `http://${cluster.agent(1).address}:8090/cgi-bin/me`,
    ]);
    const [seen = '', client = ''] = outside.split('\n');
    assert.equal(seen.replaceAll(/\[::ffff:|\]/g, ''), client);
    assert.equal(
      await inside('vpn', 'ulimit -n; cat /proc/sys/net/ipv4/ip_forward; md5sum </big', 'web'),
      `100\n1\n${createHash('md5').update(BIG).digest('hex')}  -\n`,
    );
    const { metadata, spec, status } = await podOf('once');
    const id = status.containerStatuses[0].containerID.split('//')[1];
    assert.equal(
      (await cluster.lab.docker(Number(spec.nodeName.slice(1)), 'inspect', '-f', '{{.Config.StopSignal}}', id)).trim(),
      '10',
    );
    await inside('once', 'touch /done');
    await eventually(
      'once has stopped',
      60_000,
      async () =>
        /^0 0$/.test(
          await kubectl('get', 'pod', metadata.name, '-o', 'jsonpath={..restartCount} {..state.terminated.exitCode}'),
        ) || undefined,
    );
  });

  it('changes nothing if an image is missing or a sysctl is forbidden', async () => {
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
