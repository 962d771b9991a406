/** Real programs on one host, through sleep, restarts, an update and a rollback. Every answer counts rows and keys. */
import assert from 'node:assert/strict';
import { chmod, chown, cp } from 'node:fs/promises';
import { join } from 'node:path';
import { useCluster } from '../../e2e/harness/cluster.js';
import { must } from '../../e2e/harness/command.js';
import { useProject } from '../../e2e/harness/compose.js';
import { copyImages } from '../../e2e/harness/containerd.js';
import { ROOT } from '../../e2e/harness/lab.js';
import { request, Sleepers, until } from '../../e2e/harness/sleep.js';
import { loadApplications } from './images.js';

const SLEEPS = { 'x-skein': { sleep_after: '1m' } };
const PROGRAM = { image: 'applications:skein', init: true };
const BUSYBOX = { image: 'busybox:1.36', stop_grace_period: '1s' };
const REDIS = 'redis-server --dir /data --protected-mode no --save 3600 1';
const python = (...lines: string[]) => ['python3', '-c', lines.join('\n')];
const serving = (...first: string[]) =>
  python(...first, 'import http.server as h', "h.HTTPServer(('', 80), h.SimpleHTTPRequestHandler).serve_forever()");
const redis = (port: number, more: object) => ({
  ...PROGRAM,
  ...SLEEPS,
  ports: [`${port}:6379`],
  volumes: [`v${port}:/data`],
  ...more,
});
const CHECK = {
  test: ['CMD', ...python("import urllib.request as u; u.urlopen('http://127.0.0.1').read()")],
  interval: '5s',
};

/** Services that are usual, and each of which is difficult in one way. */
const ODD = {
  name: 'odd',
  services: {
    shell: redis(6401, { init: false, command: ['sh', '-c', `${REDIS}; echo ended`] }),
    'shell-and-init': redis(6402, { command: ['sh', '-c', `${REDIS}; echo ended`] }),
    deaf: redis(6403, { init: false, stop_grace_period: '3s', command: python(`import os; os.system('${REDIS}')`) }),
    route: {
      ...BUSYBOX,
      ...SLEEPS,
      cap_add: ['NET_ADMIN'],
      command: 'sh -c "ip route add 192.0.2.0/24 dev eth0 && exec httpd -f -h /etc"',
      restart: 'always',
      ports: ['8402:80'],
    },
    'no-reuse': {
      ...PROGRAM,
      ...SLEEPS,
      command: serving('import http.server as h; h.HTTPServer.allow_reuse_address = False'),
      healthcheck: CHECK,
      ports: ['8403:80'],
    },
    slow: {
      ...PROGRAM,
      command: serving(
        'import os, time',
        "time.sleep(70 if os.path.exists('/data/ran') else 0)",
        "open('/data/ran', 'w')",
      ),
      healthcheck: { ...CHECK, start_period: '120s' },
      volumes: ['slow:/data'],
      expose: [80],
      ...SLEEPS,
    },
    metrics: {
      ...PROGRAM,
      ...SLEEPS,
      restart: 'always',
      command: python(
        'import socket, time',
        's = socket.socket(type=socket.SOCK_DGRAM)',
        "s.sendto(b'x', ('127.0.0.1', 8125))",
        'time.sleep(9999)',
      ),
    },
    watched: { ...BUSYBOX, ...SLEEPS, command: 'httpd -f -h /etc', expose: [80] },
    monitor: { ...BUSYBOX, restart: 'always', command: 'sh -c "while sleep 15; do wget -qO- watched/passwd; done"' },
    once: { ...BUSYBOX, command: 'sleep 15' },
    search: {
      ...BUSYBOX,
      image: 'as-1000:lab',
      restart: 'always',
      command: 'sleep 9999',
      volumes: ['./server.key:/etc/server.key:ro'],
      extra_hosts: ['host.docker.internal:host-gateway'],
    },
  },
  volumes: Object.fromEntries(
    ['v6401', 'v6402', 'v6403', 'slow'].map((name) => [name, { 'x-skein': { size: '50m' } }]),
  ),
};

const WAITS = {
  name: 'waits',
  services: {
    db: {
      ...BUSYBOX,
      command: 'sleep 999',
      restart: 'always',
      healthcheck: { test: ['CMD', 'false'], interval: '1s', retries: 1000 },
    },
    web: { ...BUSYBOX, command: 'httpd -f', ports: ['8093:80'], depends_on: { db: { condition: 'service_healthy' } } },
  },
};

describe('real applications', function () {
  this.timeout(400_000);
  const cluster = useCluster(1, { problems: [] });
  const { lab } = cluster;
  const site = useProject(cluster);
  const odd = useProject(cluster);
  const waits = useProject(cluster);
  const sitePods = new Sleepers(cluster, 'site');
  const oddPods = new Sleepers(cluster, 'odd');
  let visits = 0;

  async function nameOf(pods: Sleepers, service: string): Promise<string> {
    const [pod] = await pods.list(`pods?labelSelector=compose.skein.dev/service=${service}`);
    return pod.metadata.name;
  }
  const asleep = async (pods: Sleepers, service: string) => pods.asleep(await nameOf(pods, service));
  const inOdd = async (service: string, ...command: string[]) =>
    (await odd.must('exec', '-T', service, ...command)).stdout;
  const problems = async () =>
    (await (await cluster.api(1)).get('/skein/v1/problems')).items as Record<string, string>[];

  /** Fails unless PostgreSQL and Redis have every write that was acknowledged. Resolves with the version. */
  async function visit(): Promise<string> {
    const [version = '', rows, keys] = (await request(sitePods.url(8090))).body.split(' ');
    visits++;
    assert.deepEqual([Number(rows), Number(keys)], [visits, visits]);
    return version;
  }

  /** After a restart, requests may fail for a while. Says how many did. */
  async function recovers(after: string): Promise<void> {
    let failed = 0;
    const answer = await until(`the site answers after ${after}`, () =>
      request(sitePods.url(8090)).catch(() => {
        failed++;
      }),
    );
    visits++;
    assert.equal(answer.body, `1 ${visits} ${visits}`);
    await until('Gitea has its repository', () => request(`${sitePods.url(8091)}api/v1/repos/team/blog`));
    console.log(`      after ${after}: ${visits} rows, ${failed} failed requests`);
  }

  async function visitsDuring(what: string, work: Promise<unknown>): Promise<void> {
    let isOver = false;
    const over = work.finally(() => (isOver = true));
    await Promise.all([
      over,
      until(what, () =>
        visit()
          .then(() => isOver)
          .catch((error: Error) => error),
      ).then((end) => assert.equal(end, true)),
    ]);
    console.log(`      after ${what}: ${visits} rows, no failed request`);
  }

  before('the projects are up', async function () {
    this.timeout(1_200_000);
    await loadApplications(cluster);
    const script =
      "docker export $(docker create busybox:1.36 true) | docker import --change 'USER 1000' - as-1000:lab";
    await must('sh', ['-c', script], { env: { DOCKER_HOST: lab.dockerHost(1) } });
    await copyImages(lab, [1], ['as-1000:lab']);
    await cp(join(ROOT, 'test/release/applications/site'), site.directory, { recursive: true });
    await odd.write({ 'compose.yaml': JSON.stringify(ODD), 'server.key': 'secret' });
    await chown(join(odd.directory, 'server.key'), 1000, 1000);
    await chmod(join(odd.directory, 'server.key'), 0o400);
    await Promise.all([site.must('up'), odd.must('up')]);
    for (const service of ['shell', 'shell-and-init', 'deaf']) await inOdd(service, 'redis-cli', 'set', 'key', 'kept');
    await oddPods.addIngress('slow');
    await visit();
    const create = ['-sSf', '--noproxy', '*', '-u', 'team:a-long-password', '--json', '{"name": "blog"}'];
    await until('Gitea makes a repository', () => must('curl', [...create, `${sitePods.url(8091)}api/v1/user/repos`]));
  });

  it('read their private file, and reach their machine as host-gateway', async () => {
    assert.equal(await inOdd('search', 'cat', '/etc/server.key'), 'secret');
    assert.match(await inOdd('search', 'wget', '-qO-', 'host.docker.internal:8402/passwd'), /^root:/);
  });

  it('get advice about the health check that another waits for, and none about a service that has finished', async () => {
    await waits.write({ 'compose.yaml': JSON.stringify(WAITS) });
    const { code, stdout, stderr } = await waits.skein('up', '--timeout', '45s');
    assert.notEqual(code, 0);
    const texts = JSON.stringify(await problems());
    for (const text of [stdout + stderr, texts]) {
      assert.match(text, /health check/);
      assert.doesNotMatch(text, /selector|labels|probe/);
    }
    assert.doesNotMatch(texts, /once/);
    await waits.must('down');
  });

  it('wake in a new network namespace, at their old address', async () => {
    for (const [service, port] of [
      ['no-reuse', 8403],
      ['route', 8402],
    ] as const) {
      const name = await nameOf(oddPods, service);
      const { podIP } = (await oddPods.pod(name)).status;
      await oddPods.asleep(name);
      await request(`${oddPods.url(port)}${service === 'route' ? 'passwd' : ''}`);
      assert.deepEqual([(await oddPods.pod(name)).status.podIP, (await oddPods.status(name)).restartCount], [podIP, 0]);
    }
  });

  it('stay awake and keep their keys if a sleep would kill them', async () => {
    const why = {
      shell: /runs a shell/,
      'shell-and-init': /runs a shell/,
      deaf: /did not end within its grace period/,
    };
    for (const [service, text] of Object.entries(why)) {
      const name = await nameOf(oddPods, service);
      assert.match(await oddPods.event(name, 'CannotSleep'), text);
      assert.equal(await inOdd(service, 'redis-cli', 'get', 'key'), 'kept\n');
      assert.deepEqual((await oddPods.status(name)).lastState, {});
    }
  });

  it('stay awake if nothing could wake them, and say who keeps them awake', async () => {
    assert.match(await oddPods.event(await nameOf(oddPods, 'metrics'), 'CannotSleep'), /only UDP ports/);
    assert.match(await oddPods.event(await nameOf(oddPods, 'watched'), 'KeptAwake'), /from [\d.]+ \(pod monitor-/);
  });

  it('are waited for behind an Ingress as long as their start period', async () => {
    await asleep(oddPods, 'slow');
    assert.ok((await request(oddPods.url(80), 'slow.test')).firstByteMs > 70_000);
    await odd.must('down');
  });

  it('answer the first request after a sleep', async () => {
    await sitePods.asleep();
    await visit();
    await request(`${sitePods.url(8091)}api/v1/repos/team/blog`);
    assert.match((await site.must('logs', 'db')).stdout, /database system was shut down at/);
  });

  it('lose no request in an update and a rollback', async () => {
    await site.write({ '.env': 'VERSION=2' });
    await visitsDuring('the update', site.must('up'));
    assert.equal(await visit(), '2');
    await visitsDuring('the rollback', site.must('rollback'));
    assert.equal(await visit(), '1');
  });

  it('come back with their data after a restart of Docker Engine', async () => {
    await lab.run('restart', 1);
    await recovers('a restart of the engine');
  });

  it('come back with their data after a reboot', async () => {
    await cluster.agent(1).shutDown();
    await lab.run('reboot', 1);
    cluster.closeConnections();
    await cluster.agent(1).start();
    await cluster.allReady();
    await recovers('a reboot');
  });
});
