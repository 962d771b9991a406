/** The projects of test/fixtures/compose/cases, each of which says what is right, on a peer and a worker. */
import assert from 'node:assert/strict';
import { chown, mkdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { useCluster } from '../e2e/harness/cluster.js';
import { run } from '../e2e/harness/command.js';
import { useProject } from '../e2e/harness/compose.js';
import { ROOT } from '../e2e/harness/lab.js';
import { eventually } from '../support/eventually.js';
import { loadTraefik } from './compose-images.js';

const BUSYBOX = { image: 'busybox:skein', restart: 'always', stop_grace_period: '1s', command: 'sleep 9999' };
const on = (host: number) => ({ deploy: { placement: { constraints: [`node.hostname == h${host}`] } } });
const soon = (check: () => Promise<void>) =>
  eventually('it holds', 45_000, async () => (await check(), true), { pollMs: 1_000 });

describe('what the containers of Compose projects see', function () {
  this.timeout(300_000);
  const cluster = useCluster(2, { agents: false });
  const project = useProject(cluster);

  before(async () => {
    for (const agent of cluster.agents) agent.env['SKEIN_VOLUME_GIGABYTES'] = '2';
    await cluster.agent(1).start();
    await cluster.ready(1);
    await cluster.agent(2).start('--join', await cluster.agent(1).createToken('--worker'));
    await cluster.ready(2);
  });

  const caseOf = (name: string) => readFile(join(ROOT, `test/fixtures/compose/cases/${name}.yaml`), 'utf8');

  /** Resolves with the warnings. `text` is the case of that name by default. */
  async function up(name: string, override: object = {}, text?: string, ...flags: string[]): Promise<string> {
    await project.write({
      'compose.yaml': text ?? (await caseOf(name)),
      'compose.override.yaml': JSON.stringify({ name, ...override }),
    });
    return (await project.must('up', '--timeout', '2m', ...flags)).stderr;
  }

  /** The newest container of a service. */
  async function containerOf(namespace: string, service: string) {
    const pods = await cluster.readyPods(1, namespace, 'compose.skein.dev/service');
    for (const { spec, status, metadata } of pods) {
      const found = status.containerStatuses.find(({ name }: { name: string }) => name === service);
      if (found && !metadata.deletionTimestamp)
        return {
          host: Number(spec.nodeName.slice(1)),
          id: found.containerID.split('//')[1],
          pod: metadata.name,
          address: status.podIP,
        };
    }
    return assert.fail(`${service} does not run`);
  }

  async function inside(namespace: string, service: string, script: string): Promise<string> {
    const { host, id } = await containerOf(namespace, service);
    return (await cluster.lab.docker(host, 'exec', id, 'timeout', '10', 'sh', '-c', script)).trim();
  }

  const prints = (namespace: string, service: string, script: string, wanted: string) =>
    soon(async () => assert.equal(await inside(namespace, service, script), wanted));

  it('names: an allow list admits a neighbour with the option that up names', async () => {
    assert.match(await up('trusted-name'), /not the one that it sends from.*addresses: containers/);
    await up('trusted-name', { services: { front: { 'x-skein': { addresses: 'containers' } }, app: on(2) } });
    await prints('trusted-name', 'front', 'wget -qO- app:8080', 'page');
  });

  it('names: replicas meet before they are healthy', async () => {
    await up('replicas-meet');
    assert.equal((await cluster.readyPods(1, 'replicas-meet', 'compose.skein.dev/service')).length, 3);
    await project.must('down');
  });

  it('names: a host name resolves, also on a worker', async () => {
    await up('own-hostname', { services: { runner: on(1), web: on(2) } });
    await prints('own-hostname', 'web', `wget -qO- ${await inside('own-hostname', 'runner', 'hostname')}:8793`, 'log');
  });

  it('names: a kill switch spares neighbours and DNS, and outlasts the agent', async () => {
    const name = 'tunnel-subnet';
    await up(name, { services: { tunnel: { ...on(2), devices: ['/dev/net/tun'] }, library: on(1) } });
    await inside(name, 'tunnel', 'dd if=/dev/net/tun count=0 && ip addr add 10.8.0.2/32 dev lo');
    const script =
      'nslookup -type=a library. 127.0.0.11 >/dev/null && ! ip route | grep default && wget -qO- library:8989';
    await prints(name, 'indexer', script, 'books');
    const before = await containerOf(name, 'indexer');
    await cluster.agent(2).kill();
    await cluster.agent(2).start();
    // The agent has taken the pod over once it runs a command in it.
    await soon(async () => {
      await cluster.kubectlMust(1, ['-n', name, 'exec', before.pod, '--', 'true']);
    });
    await prints(name, 'indexer', script, 'books');
    assert.deepEqual(await containerOf(name, 'indexer'), before);
  });

  it('files: an empty directory keeps its owner', async () => {
    for (const path of ['rows', 'rows/inner']) {
      await mkdir(join(project.directory, path));
      await chown(join(project.directory, path), 1000, 1000);
    }
    await up('own-directory');
    await prints('own-directory', 'db', 'chmod 700 /rows /rows/inner && stat -c %u:%g /rows', '1000:1000');
    await chown(join(project.directory, 'rows'), 501, 20);
    assert.match((await project.must('up')).stdout, /^No changes/m);
  });

  it('files: those that come late are named, with commands that mount them', async () => {
    await up('late-file');
    await project.write({ 'server.pem': 'key ', 'conf.d/site': 'site' });
    const claims = (await up('late-file', {}, undefined, '--accept')).match(/(?<=skein delete pvc )\S+/g) ?? [];
    // A directory's files are merged into its volume, so only the file needs the commands.
    assert.equal(claims.length, 1);
    await prints('late-file', 'app', 'cat /etc/conf.d/site', 'site');
    await project.must('down');
    await cluster.kubectlMust(1, ['-n', 'late-file', 'delete', 'pvc', ...claims]);
    await up('late-file');
    await prints('late-file', 'app', 'cat /etc/server.pem /etc/conf.d/site', 'key site');
  });

  it("files: a volume's default name means the same volume, and another name is warned of", async () => {
    const text = await caseOf('pinned-name');
    await cluster.lab.docker(1, 'volume', 'create', 'shop_rows');
    assert.match(await up('shop', {}, text, '--accept'), /--import/);
    await inside('shop', 'db', 'echo row >/data/row');
    await up('shop', { volumes: { rows: { name: 'shop_rows' } } }, text);
    await prints('shop', 'db', 'cat /data/row', 'row');
    await project.must('down');
    assert.match(
      await up('shop', { volumes: { rows: { name: 'other' } } }, text, '--accept'),
      /none of these mounts the volume rows/,
    );
  });

  it("files: another service's init leaves a program its process 1", async () => {
    assert.match(await up('shared-init'), /requests\.init: has no effect/);
    await prints('shared-init', 'downloads', 'cat /tmp/pid', '1');
  });

  it('files: a missing external volume stops up before it makes anything', async () => {
    await assert.rejects(up('external-volume'), /error: the external volume app-rows is no claim/);
    assert.match((await cluster.kubectl(1, ['get', 'namespace', 'external-volume'])).stderr, /NotFound/);
  });

  it("socket: Docker's client gets the logs that the engine has, and statistics, while the project consents", async () => {
    const talker = {
      ...BUSYBOX,
      mem_limit: '64m',
      command: "sh -c 'echo one; echo two; echo bad >&2; exec sleep 9999'",
    };
    const talk = JSON.stringify({ services: { a1: { ...talker, ...on(1) }, a2: { ...talker, ...on(2) } } });
    const volumes = [{ type: 'bind', source: '/dev/null', target: '/docker.sock', 'x-skein': { observe: ['talk'] } }];
    const viewers = { v1: { ...BUSYBOX, volumes, ...on(1) }, v2: { ...BUSYBOX, volumes, ...on(2) } };
    await up('monitor', {}, JSON.stringify({ services: viewers }));
    await up('talk', { 'x-skein': { observers: ['monitor'] } }, talk);
    const client =
      (host: string) =>
      async (...args: string[]) => {
        const { code, stdout, stderr } = await run('docker', ['-H', host, ...args], { timeoutMs: 200_000 });
        return { code, stdout, stderr };
      };
    const followers = [];
    for (const viewer of Object.keys(viewers)) {
      const own = await containerOf('monitor', viewer);
      const docker = client(`unix:///proc/${await cluster.lab.pidOf(own.host, own.id)}/root/docker.sock`);
      for (const service of ['a1', 'a2']) {
        const [{ host, id }, name] = [await containerOf('talk', service), `talk-${service}-1`];
        await soon(async () =>
          assert.deepEqual(await docker('logs', name), { code: 0, stdout: 'one\ntwo\n', stderr: 'bad\n' }),
        );
        followers.push(docker('logs', '--follow', name));
        for (const flag of ['--timestamps', '--tail=1', '--since=0s', '--until=0s', '--until=1h'])
          assert.deepEqual(
            await docker('logs', flag, name),
            await client(cluster.lab.dockerHost(host))('logs', flag, id),
            flag,
          );
        const stats = ['stats', '--no-stream', '--format', '{{.Name}} {{.CPUPerc}} {{.MemUsage}}', name];
        await soon(async () =>
          assert.match((await docker(...stats)).stdout, /^talk-a\d-1 [\d.]+% [1-9][\d.]*[KM]iB \/ 64MiB\n$/),
        );
      }
      assert.match((await docker('logs', 'monitor-v1-1')).stderr, /need x-skein\.observe/);
      assert.match((await docker('restart', 'talk-a1-1')).stderr, /cannot change or enter/);
    }
    for (const service of ['a1', 'a2']) await inside('talk', service, 'echo three >/proc/1/fd/1');
    await up('talk', {}, talk);
    for (const result of await Promise.all(followers))
      assert.deepEqual(result, { code: 0, stdout: 'one\ntwo\nthree\n', stderr: 'bad\n' });
  });

  it("socket: a proxy keeps port 80 over a restart, beside another namespace's Ingress", async () => {
    await loadTraefik(cluster, [1]);
    await project.write({ '.env': 'SOCK=/dev/null' });
    const name = 'proxy-keeps-port';
    const labels = ['traefik.enable=true', 'traefik.http.routers.site.rule=Host(`site.test`)'];
    const command = "sh -c 'echo site >/www/index.html; exec httpd -f -p 80 -h /www'";
    await up(name, {
      services: { proxy: on(1), site: { ...BUSYBOX, command, labels, expose: [80], networks: ['edge'] } },
    });
    const curl = ['-s', '--noproxy', '*', '-m', '4', '-H', 'Host: site.test', `http://${cluster.agent(1).address}`];
    const isServed = () => soon(async () => assert.equal((await run('curl', curl)).stdout, 'site\n'));
    await isServed();
    await cluster.kubectlMust(1, ['-n', 'default', 'create', 'ingress', 'rival', '--rule=site.test/*=rival:80']);
    for (const step of ['stop', 'start']) await project.must(step, 'proxy');
    await isServed();
  });
});
