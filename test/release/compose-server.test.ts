/**
 * A server's Compose projects, unedited, with the real Traefik. Run by `scripts/release-check compose`, which sets
 * TRAEFIK to its program.
 */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { useCluster, type Cluster } from '../e2e/harness/cluster.js';
import { must, run } from '../e2e/harness/command.js';
import { useProject } from '../e2e/harness/compose.js';
import { ROOT } from '../e2e/harness/lab.js';
import { eventually } from '../support/eventually.js';
import { load, loadTraefik } from './compose-images.js';

const SITES = ['blog', 'wiki', 'panel'];
const PASSWORD = ['-u', 'ann:secret'];
const BUSYBOX = 'image: busybox:skein, init: true, restart: always';

const proxy = (office: string, more = '') => ({
  'compose.yaml': `name: edge
services:
  traefik:
    image: traefik:skein
    restart: always
    stop_grace_period: 1s
    read_only: true
    ports: ['80:80']
    volumes: ['/var/run/docker.sock:/var/run/docker.sock:ro', './traefik.yml:/traefik.yml:ro']
    labels:
      - traefik.enable=true
      - traefik.http.middlewares.login.basicauth.users=ann:{SHA}${createHash('sha1').update('secret').digest('base64')}
      - traefik.http.middlewares.office.ipallowlist.sourcerange=${office}
    ${more}
networks: {default: {name: edge}}
`,
  'traefik.yml': `global: {checkNewVersion: false, sendAnonymousUsage: false}
providers: {docker: {exposedByDefault: false, network: edge}}
entryPoints: {web: {address: ':80'}}
`,
});

const DATABASE = {
  'compose.yaml': `name: data
services:
  postgres:
    image: postgres:skein
    user: postgres
    restart: always
    command: sh /start.sh
    volumes: [./start.sh:/start.sh:ro, 'data:/var/lib/postgresql']
    healthcheck: {test: pg_isready -h postgres, interval: 5s}
    networks: [databases]
networks: {databases: {name: databases, internal: true}}
volumes: {data: {x-skein: {max_loss: 60s}}}
`,
  'start.sh': `set -e
PATH=$PATH:$(echo /usr/lib/postgresql/*/bin)
export PGDATA=/var/lib/postgresql/data
[ -s $PGDATA/PG_VERSION ] || { initdb --auth=trust; echo 'host all all all trust' >>$PGDATA/pg_hba.conf; }
rm -f $PGDATA/postmaster.pid
exec postgres -k /tmp -c 'listen_addresses=*'
`,
};

const LABELS: Readonly<Record<string, readonly string[]>> = {
  wiki: ['admin.rule=PathPrefix(`/admin`)', 'admin.priority=100', 'admin.middlewares=login'],
  panel: ['panel.middlewares=office'],
};
const labelsOf = (name: string) =>
  JSON.stringify([
    'traefik.enable=true',
    ...[`${name}.rule=Host(\`${name}.test\`)`, ...(LABELS[name] ?? [])].map((one) => `traefik.http.routers.${one}`),
  ]);

const site = (name: string) => ({
  'compose.yaml': `name: ${name}
services:
  migrate:
    image: postgres:skein
    command: psql -h postgres -U postgres -c "create table ${name} as select 'rows of ${name}'"
    networks: [databases]
  web:
    image: postgres:skein
    init: true
    restart: always
    command: [perl, /web.pl]
    environment: {PGCONNECT_TIMEOUT: 2}
    volumes: [./web.pl:/web.pl:ro]
    expose: [7000]
    networks: [edge, databases]
    labels: ${labelsOf(name)}
    depends_on: {migrate: {condition: service_completed_successfully}}
networks: {edge: {external: true}, databases: {external: true}}
`,
  'web.pl': `use IO::Socket::INET;
$SIG{PIPE} = 'IGNORE';
my $server = IO::Socket::INET->new(LocalPort => 7000, Listen => 50, ReuseAddr => 1);
while (my $client = $server->accept) {
  while (<$client>) { last if /^\\r$/ }
  print $client "HTTP/1.0 200 OK\\r\\n\\r\\n", qx(psql -h postgres -U postgres -qtAc 'table ${name}');
  close $client;
}
`,
});

const staticSite = (name: string, network: string, more = '') => ({
  'compose.yaml': `name: ${name}
services:
  api: {image: busybox:skein, restart: always, stop_grace_period: 1s, expose: [80], labels: ${labelsOf(name)},
    command: "sh -c 'echo ${name} >/www/index.html; exec httpd -f -p 80 -h /www'"}
  ${more}
networks: {default: {${network}}}
`,
});

function useServer(cluster: Cluster, address: () => string) {
  const project = useProject(cluster);
  const options = ['-s', '--noproxy', '*', '-m', '4', '-w', '%{http_code}'];
  const curl = (name: string, path = '', ...flags: string[]) => [
    ...options,
    '-H',
    `Host: ${name}.test`,
    ...flags,
    `http://${address()}/${path}`,
  ];
  const get = async (...request: Parameters<typeof curl>) => (await run('curl', curl(...request))).stdout;
  const inside = (namespace: string, service: string, script: string) =>
    cluster.kubectl(1, ['-n', namespace, 'exec', `deploy/${service}`, '--', 'sh', '-c', script]);
  return {
    project,
    curl,
    get,
    inside,
    shows: (name: string, wanted: RegExp) =>
      eventually(`${name} shows ${wanted}`, 150_000, async () => (assert.match(await get(name), wanted), true)),
    up: async (files: Record<string, string>, ...flags: string[]) => {
      await project.write(files);
      return project.must('up', ...flags);
    },
    resolve: async (namespace: string, service: string, query: string) => {
      const { stdout } = await inside(namespace, service, `nslookup -type=a ${query}`);
      return stdout.match(/(?<=^Address: )[\d.]+$/gm) ?? [];
    },
  };
}

describe('a server with Traefik, three sites and one PostgreSQL, moved to three hosts', function () {
  this.timeout(600_000);
  const cluster = useCluster(3);
  const onLink = (last: number) => cluster.agent(1).address.replace(/\d+$/, String(last));
  const { curl, get, inside, shows, up, resolve } = useServer(cluster, () => onLink(200));
  const sites = SITES.map((name) => ({ name, ...useServer(cluster, () => onLink(200)) }));
  const podOf = async (namespace: string, service: string) =>
    (await cluster.readyPods(1, namespace, `compose.skein.dev/service=${service}`))[0];
  const hostOf = async (namespace: string, service: string) =>
    Number((await podOf(namespace, service)).spec.nodeName.slice(1));

  async function checkSites(stranger: number): Promise<void> {
    for (const name of SITES) await shows(name, new RegExp(`^rows of ${name}\n200$`));
    assert.match(await get('wiki', 'admin'), /401$/);
    assert.equal(await get('wiki', 'admin', ...PASSWORD), 'rows of wiki\n200');
    assert.match((await cluster.lab.exec(stranger, ['curl', ...curl('panel')])).stdout, /403$/);
  }

  before(async () => {
    const image = join(ROOT, 'test/database/image');
    await must(image, [], { timeoutMs: 500_000 });
    await Promise.all([load(cluster, [1, 2, 3], 'postgres:skein', image, ['load']), loadTraefik(cluster, [1, 2, 3])]);
    const pool = `--from-literal=default=${onLink(200)}-${onLink(200)}`;
    await cluster.kubectlMust(1, ['-n', 'kube-system', 'create', 'configmap', 'skein-address-pools', pool]);
  });

  it('serves every site from the database, with its password and allow list', async () => {
    // The proxy and the database start on one machine, whose loss is then the worst.
    await cluster.kubectlMust(1, ['cordon', 'h1', 'h3']);
    for (const files of [proxy(onLink(254)), DATABASE]) await up(files);
    await cluster.kubectlMust(1, ['uncordon', 'h1', 'h3']);
    for (const { stdout } of await Promise.all(sites.map((one) => one.up(site(one.name)))))
      assert.match(stdout, /network edge: shared with .*edge/);
    await checkSites(3);
    assert.equal(await cluster.kubectlMust(1, ['get', 'ingress', '-A', '-o', 'name']), '');
  });

  it('keeps a project that has joined no network apart from them', async () => {
    await up(staticSite('names', '', `many: {${BUSYBOX}, command: sleep 9999, scale: 2}`));
    const reaches = async (host: string, port: number) =>
      (await inside('names', 'many', `nc -w 2 ${host} ${port} -e true`)).code === 0;
    const { podIP } = (await podOf('panel', 'web')).status;
    assert.deepEqual(await Promise.all([reaches('api', 80), reaches('postgres.data', 5432), reaches(podIP, 7000)]), [
      true,
      false,
      false,
    ]);
    assert.deepEqual(await resolve('names', 'many', 'postgres.names.svc.cluster.local'), []);
    assert.match(await get('names'), /404$/);
  });

  it("gives containers Docker's resolver and names", async () => {
    const queries = ['api. 127.0.0.11', 'names-api-1', 'names-many-2', 'many'];
    for (const client of ['api', 'many']) {
      const counts = await Promise.all(queries.map(async (query) => (await resolve('names', client, query)).length));
      assert.deepEqual(counts, [1, 1, 1, 2], client);
    }
    assert.equal((await inside('names', 'many', 'ping -c 1 api')).code, 0);
  });

  it("follows changes after restarts of the proxy's agent, without restarting the proxy", async () => {
    const before = (await podOf('edge', 'traefik')).status.containerStatuses[0].containerID;
    for (const end of ['kill', 'stop'] as const) {
      await cluster.agent(2)[end]();
      await cluster.restore();
    }
    await up(staticSite('late', 'name: edge, external: true'));
    await shows('late', /^late\n200$/);
    assert.equal((await podOf('edge', 'traefik')).status.containerStatuses[0].containerID, before);
  });

  it('takes a project off the network when its namespace loses the label', async () => {
    await cluster.kubectlMust(1, ['label', 'namespace', 'late', 'networks.skein.dev/edge-']);
    await shows('late', /404$/);
    assert.notEqual((await inside('late', 'api', 'nc -w 2 web.panel 7000 -e true')).code, 0);
  });

  it('serves the same after the loss of the machine with the proxy and the database', async () => {
    assert.deepEqual([await hostOf('edge', 'traefik'), await hostOf('data', 'postgres')], [2, 2]);
    await cluster.kubectlMust(1, [
      '-n',
      'data',
      'wait',
      'pvc/data',
      '--for=condition=skein.dev/Copied',
      '--timeout=50s',
    ]);
    await cluster.agent(2).kill();
    await cluster.lab.run('kill', 2);
    const beganMs = performance.now();
    await checkSites(3);
    console.log(`all sites served again ${Math.round(performance.now() - beganMs)} ms after the loss`);
  });
});

for (const runtime of ['containerd', 'cri']) {
  describe(`Traefik on a worker with the runtime ${runtime}`, function () {
    this.timeout(300_000);
    const cluster = useCluster(2, { agents: false, runtime });
    const { get, shows, up, resolve } = useServer(cluster, () => cluster.agent(2).address);

    it("finds another project's site, also after its agent's restart", async () => {
      await cluster.agent(1).start();
      await Promise.all([cluster.ready(1), loadTraefik(cluster, [2])]);
      await cluster.agent(2).start('--join', await cluster.agent(1).createToken('--worker'));
      await cluster.ready(2);
      await up(proxy('192.0.2.1', 'deploy: {placement: {constraints: [node.hostname == h2]}}'));
      await up(staticSite('wiki', 'name: edge, external: true'));
      await shows('wiki', /^wiki\n200$/);
      assert.match(await get('wiki', 'admin'), /401$/);
      assert.equal((await resolve('wiki', 'api', 'traefik. 127.0.0.11')).length, 1);
      await cluster.agent(2).kill();
      await cluster.agent(2).start();
      await cluster.ready(2);
      await up(staticSite('panel', 'name: edge, external: true'));
      await shows('panel', /403$/);
    });
  });
}
