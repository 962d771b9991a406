/** Sleeping pods on one real host. Each test has its own pods, and all of them idle at the same time. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { basename, dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { isReady } from '../../../src/api/readiness.js';
import { isSleeping, SLEEP_AFTER } from '../../../src/api/skein/sleep.js';
import { PROBE_SOURCE } from '../../../src/features/sleep/rules.js';
import { useCluster } from '../../e2e/harness/cluster.js';
import { must } from '../../e2e/harness/command.js';
import { useProject } from '../../e2e/harness/compose.js';
import { copyImages } from '../../e2e/harness/containerd.js';
import { request, SERVE, Sleepers, until } from '../../e2e/harness/sleep.js';

const PORTS = { silent: 30001, denied: 30002, restart: 30003, reboot: 30004, tag: 30005, crash: 30006, late: 30007 };
const EDGE = `name: edge
services:
  traefik:
    image: traefik:skein
    command: [--global.checknewversion=false, --providers.docker.exposedbydefault=false, '--entrypoints.web.address=:80']
    ports: ['8000:80']
    stop_grace_period: 1s
    volumes: ['/var/run/docker.sock:/var/run/docker.sock:ro']
  site:
    image: busybox:1.36
    command: [sh, -c, '${SERVE.replaceAll('$', '$$$$')}']
    expose: [80]
    labels: [traefik.enable=true, 'traefik.http.routers.site.rule=Host(\`site.test\`)']
    x-skein: {sleep_after: 1m}
`;

describe('sleeping pods on a real host', function () {
  this.timeout(300_000);
  const cluster = useCluster(1, { env: { SKEIN_IPV6_PREFIX: 'auto' } });
  const [example, edge] = [useProject(cluster), useProject(cluster)];
  const { lab } = cluster;
  const pods = new Sleepers(cluster);
  const firstByteMs: Record<string, number> = {};
  let silent: Socket;
  let traefikRuns: Promise<void>;

  const kubectl = (...args: string[]) => cluster.kubectlMust(1, args);
  const onHost = async (...argv: string[]) => (await lab.exec(1, argv)).stdout;
  const get = async (name: keyof typeof PORTS) => (await request(pods.url(PORTS[name]))).body;
  const problems = async () => JSON.stringify(await (await cluster.api(1)).get('/skein/v1/problems'));
  const running = (script: string) => ({ command: ['sh', '-c', script] });
  async function importImage(name: string, script: string, ...args: string[]): Promise<void> {
    await must('sh', ['-c', `${script} - ${name}`, ...args], {
      env: { DOCKER_HOST: lab.dockerHost(1) },
      timeoutMs: 200_000,
    });
    await copyImages(lab, [1], [name]);
  }
  const tag = (version: number) =>
    `docker export $(docker create busybox:1.36 true) | docker import --change 'ENV VERSION=${version}'`;

  async function deployTraefik(): Promise<void> {
    const traefik = process.env['TRAEFIK'] ?? assert.fail('set TRAEFIK to the path of the program');
    const script = 'tar -C "$0" -ch "$1" /lib*/ld-linux*.so.* | docker import --change "ENTRYPOINT [\\"/$1\\"]"';
    await importImage('traefik:skein', script, dirname(traefik), basename(traefik));
    await edge.write({ 'compose.yaml': EDGE });
    await edge.must('up');
  }

  before('the pods run', async () => {
    await importImage('moving:1', tag(1));
    await example.write({ 'compose.yaml': await cluster.example('sleep/compose.yaml') });
    const { stdout, stderr } = await example.must('up');
    assert.match(stdout + stderr, /Warning: .*files outside volumes are lost at each sleep, and timers/);

    await pods.add('silent', { port: PORTS.silent, container: running('trap exit TERM; nc -ll -p 80 -e cat & wait') });
    await pods.ready('silent');
    await until('a silent client connects', () => once((silent = connect(PORTS.silent, lab.address(1))), 'connect'));
    for (const name of ['ingress', 'six', 'exec', 'holder', 'unmarked']) await pods.add(name);
    for (const name of ['denied', 'restart'] as const) await pods.add(name, { port: PORTS[name] });
    const sidecar = {
      name: 'side',
      image: 'busybox:1.36',
      restartPolicy: 'Always',
      ...running('trap exit TERM; sleep 9999 & wait'),
    };
    const initContainers = [{ name: 'init', image: 'busybox:1.36', ...running('true') }, sidecar];
    await pods.add('reboot', { port: PORTS.reboot, spec: { initContainers } });
    await pods.add('late', { port: PORTS.late, annotations: {} });
    await pods.add('tag', { port: PORTS.tag, container: { image: 'moving:1' } });
    await pods.add('slow', { container: running(`sleep 10; ${SERVE}`) });
    await pods.add('host', { spec: { hostNetwork: true }, container: running('trap exit TERM; sleep 9999 & wait') });
    await pods.add('crash', {
      port: PORTS.crash,
      container: {
        ...running(`mkdir /state/ran || exit 3; ${SERVE}`),
        volumeMounts: [{ name: 'state', mountPath: '/state' }],
      },
      spec: { volumes: [{ name: 'state', emptyDir: {} }] },
    });
    const [httpGet, often] = [{ port: 80 }, { periodSeconds: 2, timeoutSeconds: 10 }];
    await pods.add('probed', {
      container: {
        readinessProbe: { httpGet, ...often },
        livenessProbe: { tcpSocket: httpGet, ...often },
        lifecycle: { preStop: { httpGet } },
      },
    });
    for (const name of ['ingress', 'slow']) await pods.addIngress(name);
    const policy = { metadata: { name: 'deny' }, spec: { podSelector: { matchLabels: { name: 'denied' } } } };
    await pods.create('networkpolicies', policy, '/apis/networking.k8s.io/v1');
    const knock = 'trap exit TERM; while :; do timeout 2 wget -qO- denied; echo tried; sleep 1; done';
    await pods.add('client', { annotations: {}, container: running(knock) });
    await pods.ready('late');
    await kubectl('annotate', 'pod', 'late', `${SLEEP_AFTER}=1m`);

    // Its image is large, so that goes on beside the first tests.
    traefikRuns = deployTraefik();
    void Promise.allSettled([traefikRuns]);
  });
  after(() => silent.destroy());

  it('refuses a bad duration, and says why a pod stays awake', async () => {
    const { stderr } = await cluster.kubectl(1, ['annotate', 'pod', 'client', `${SLEEP_AFTER}=15`]);
    assert.match(stderr, /must be a duration of at least one minute/);
    assert.match(await pods.event('host', 'CannotSleep'), /host's network/);
  });

  it('shows sleep as a healthy state', async () => {
    await new Sleepers(cluster, 'sleepy').asleep();
    await pods.asleep('ingress', 'reboot');
    const [table, { stdout }] = [await kubectl('get', 'pods'), await example.must('ps')];
    assert.match(table, /^ingress +1\/1 +Sleeping +0 /m);
    assert.match(table, /^reboot +2\/2 +Sleeping +0 /m);
    assert.match(stdout, /Sleeping/);
    await example.must('up');
    await example.must('logs');
    assert.doesNotMatch(await problems(), /WorkloadProblem/);
  });

  it('wakes through a published port, an Ingress and IPv6', async () => {
    await pods.asleep('ingress', 'six');
    firstByteMs['port'] = (await request(pods.url(8080))).firstByteMs;
    firstByteMs['Ingress'] = (await request(pods.url(80), 'ingress.test')).firstByteMs;
    const url = `http://[${(await pods.pod('six')).status.podIPs[1].ip}]/`;
    const [body = '', seconds] = (
      await onHost('curl', '-s', '--noproxy', '*', '-w', '%{time_starttransfer}', url)
    ).split('\n');
    assert.match(body, /^six /);
    firstByteMs['IPv6'] = Math.round(Number(seconds) * 1000);
    assert.match(await pods.event('six', 'Woken'), /^Woken by a connection from fd[\da-f:]+ to port 80\/TCP$/);
    assert.match(
      await kubectl('get', '--raw', '/api/v1/nodes/h1/proxy/metrics'),
      /^skein_sleep_wakes_total\{result="success"\} 3$/m,
    );
  });

  it('holds many requests for a server that starts slowly', async () => {
    await pods.asleep('slow');
    const answers = await Promise.all(Array.from({ length: 8 }, () => request(pods.url(80), 'slow.test')));
    assert.equal(new Set(answers.map(({ body }) => body)).size, 1);
  });

  it('is kept awake by a silent connection, but not by probes, hooks or denied clients', async () => {
    await pods.asleep('probed', 'denied');
    assert.match(await kubectl('logs', 'client', '--tail=3'), /tried/);
    assert.deepEqual((await pods.status('silent')).lastState, {});
    assert.equal(await text(silent.end('still here')), 'still here');
    const woken = (await pods.list('events?fieldSelector=reason=Woken')).map((one) => one.involvedObject.name);
    assert.deepEqual(woken.map(String).toSorted(), ['ingress', 'six', 'slow']);
    assert.match(await kubectl('exec', 'client', '--', 'wget', '-qO-', 'probed'), /^probed /);
  });

  it('wakes for exec, and when the annotation is removed', async () => {
    await pods.asleep('exec', 'unmarked');
    assert.match(await kubectl('exec', 'exec', '--', 'wget', '-qO-', '127.0.0.1'), /^exec /);
    await kubectl('annotate', 'pod', 'unmarked', `${SLEEP_AFTER}-`);
    assert.equal(await pods.event('unmarked', 'Woken'), 'Woken by the removal of its annotation');
  });

  it('sleeps when it is annotated while it runs', async () => {
    await pods.asleep('late');
    assert.match(await get('late'), /^late /);
  });

  it('becomes unready and a problem if it crashes while waking', async () => {
    await pods.asleep('crash');
    await onHost('curl', '-s', '--noproxy', '*', '-m', '1', pods.url(PORTS.crash));
    await until('it is unready', async () => !isReady(await pods.pod('crash')));
    await until('it is a problem', async () => (await problems()).includes('is in a crash loop'));
    await kubectl('delete', 'pod', 'crash', 'client', '--wait=false');
  });

  it('wakes with its image after the tag has moved', async () => {
    await pods.asleep('tag');
    const { imageID } = await pods.status('tag');
    const archive = join(example.directory, 'moved.tar');
    await must('sh', ['-c', `${tag(2)} - moving:1 && docker save -o ${archive} moving:1`], {
      env: { DOCKER_HOST: lab.dockerHost(1) },
    });
    const { program, args, env } = cluster
      .agent(1)
      .skein('image', 'import', archive, '--data-dir', cluster.agent(1).dataDir);
    await must(program, args, { env });
    assert.equal(await kubectl('exec', 'tag', '--', 'sh', '-c', 'echo $VERSION'), '1\n');
    await until('it runs', async () => (await pods.status('tag')).state.running);
    assert.equal((await pods.status('tag')).imageID, imageID);
  });

  it('wakes through Traefik', async () => {
    await traefikRuns;
    await new Sleepers(cluster, 'edge').asleep();
    firstByteMs['Traefik'] = (await request(pods.url(8000), 'site.test')).firstByteMs;
    console.log('first byte in ms:', firstByteMs);
  });

  it('has answered by each route within a second', () => {
    assert.equal(Object.values(firstByteMs).filter((ms) => ms < 1_000).length, 4, JSON.stringify(firstByteMs));
  });

  it("outlasts the agent's restart, and answers a client that came meanwhile", async () => {
    await pods.asleep('restart', 'reboot');
    await cluster.agent(1).stop();
    assert.match(await onHost('iptables-save', '-t', 'mangle'), /-A SKEIN-SLEEP .* -j NFQUEUE/);
    const answer = get('restart');
    await cluster.agent(1).start();
    assert.match(await answer, /^restart /);
    await cluster.allReady();
    assert.ok(isSleeping(await pods.status('reboot')));
  });

  it('outlasts a reboot', async () => {
    const { containerID } = await pods.status('reboot');
    await cluster.agent(1).shutDown();
    await lab.run('reboot', 1);
    cluster.closeConnections();
    await cluster.agent(1).start();
    await cluster.allReady();
    await pods.asleep('reboot', 'holder');
    await until('the port is published', async () =>
      /default\/reboot.* -j DNAT/.test(await onHost('iptables-save', '-t', 'nat')),
    );
    assert.equal((await pods.status('reboot')).containerID, containerID);
    assert.match(await get('reboot'), /^reboot /);
    await until('it runs', async () => (await pods.status('reboot')).state.running);
    assert.equal((await pods.status('reboot')).restartCount, 0);
  });

  it('wakes when the holder of packets dies', async () => {
    await pods.asleep('holder');
    process.kill(Number(await must('pgrep', ['-x', '-P', String(cluster.agent(1).pid), 'holder'])), 'SIGKILL');
    assert.match(await pods.event('holder', 'Woken'), /the end of its node's packet holder \(SIGKILL\)/);
  });

  it('leaves nothing on the machine after the last such pod', async () => {
    await kubectl('delete', 'deployments,pods', '--all', '--all-namespaces', '--wait=false');
    await until('its directory is gone', () => !existsSync(join(cluster.agent(1).dataDir, 'sleep')));
    const state = await onHost('sh', '-c', 'iptables-save; ip6tables-save; ip address');
    for (const trace of ['SKEIN-SLEEP', PROBE_SOURCE]) assert.ok(!state.includes(trace), state);
  });
});
