/** Whole rounds of `skein reboot` on real hosts. */
import assert from 'node:assert/strict';
import { rm, symlink, writeFile } from 'node:fs/promises';
import { Database } from '../chaos/database.js';
import { postgres } from '../chaos/postgres.js';
import { rowsFile } from '../chaos/rows-file.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { describeGets, HttpLoad, type GetNote } from '../e2e/harness/http-load.js';
import { fileOf, giveHarmlessCommands, nodesAreClean, skein, withInit } from '../e2e/harness/reboots.js';
import { summaryOf, webhookServer, type WebhookServer } from '../support/alert-servers.js';
import { eventually } from '../support/eventually.js';

const site = (name: string, replicas: number) => `
apiVersion: v1
kind: Service
metadata: { name: ${name} }
spec: { selector: { app: ${name} }, ports: [{ port: 80 }] }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: ${name} }
spec:
  replicas: ${replicas}
  selector: { matchLabels: { app: ${name} } }
  template:
    metadata: { labels: { app: ${name} } }
    spec:
      terminationGracePeriodSeconds: 4
      containers:
        - name: web
          image: busybox:skein
          command: [httpd, -f, -p, '80', -h, /www]
          readinessProbe: { httpGet: { port: 80 }, periodSeconds: 1, timeoutSeconds: 5 }
`;

describe('three machines that reboot in turn', function () {
  this.timeout(900_000);
  const cluster = useCluster(3, { agents: false });
  const ending = new AbortController();
  const database = new Database(cluster, postgres);
  const sites = { web: 3, single: 1 };
  const loads = new Map<number, HttpLoad[]>();
  const notes: GetNote[] = [];
  const urls: string[] = [];
  let receiver: WebhookServer;
  const alerts = () => receiver.notifications('/').flatMap(summaryOf);
  let writing: Promise<void> = Promise.resolve();

  /** Each host is a client of the Services while it is up. */
  async function startLoad(host: number): Promise<void> {
    for (const url of urls) {
      await eventually(`h${host} reaches ${url}`, 120_000, async () => {
        return (await cluster.lab.exec(host, ['curl', '-sf', '-m', '2', url])).code === 0;
      });
    }
    loads.set(
      host,
      urls.map((url) => new HttpLoad(cluster.lab, host, url, { perSecond: 10, timeoutMs: 5_000 })),
    );
  }

  async function stopLoad(host: number): Promise<void> {
    const running = loads.get(host) ?? [];
    loads.delete(host);
    notes.push(...(await Promise.all(running.map((load) => load.stop()))).flat());
  }

  before(async () => {
    giveHarmlessCommands(cluster);
    await cluster.startAgents();
    const api = await cluster.api(1);
    for (const [name, replicas] of Object.entries(sites)) {
      await api.applyYaml(site(name, replicas));
      urls.push(`http://${(await api.get(`/api/v1/namespaces/default/services/${name}`)).spec.clusterIP}/`);
    }
    await database.open(180_000);
    writing = database.run(ending.signal);
    for (const name of Object.keys(sites)) await cluster.rolledOut(1, 'default', name, 120_000);
    await cluster.kubectlMust(1, ['wait', 'pvc/data-db-0', '--for=condition=skein.dev/Copied', '--timeout=50s']);
    // This is the address of the lab's bridge.
    receiver = await webhookServer(undefined, cluster.agent(1).address.replace(/\d+$/, '254'));
    const added = await skein(cluster, ['alerts', 'add', 'hook', '--type', 'webhook'], `${receiver.url}/\n`);
    assert.equal(added.code, 0, added.stderr);
  });
  after(() => receiver?.close());

  // This runs before the lab goes down, which an `after` of this suite would not.
  afterEach(async () => {
    ending.abort();
    await Promise.all([writing, ...[1, 2, 3].map(stopLoad)]);
  });

  it('fail no request to a stateless service and lose no commit', async () => {
    await Promise.all([1, 2, 3].map(startLoad));
    await cluster.kubectlMust(1, ['set', 'env', 'deployment/web', 'VERSION=2']);
    await cluster.rolledOut(1, 'default', 'web', 120_000);
    const rebooting = skein(cluster, ['reboot', '--all', '--yes']);
    const { result, order } = await withInit(cluster, rebooting, { down: stopLoad, up: startLoad });
    await Promise.all([1, 2, 3].map(stopLoad));
    notes.sort((a, b) => a.atMs - b.atMs);
    console.log(`${result.stderr}${result.stdout}${describeGets(notes)}`);
    assert.equal(result.code, 0, result.stderr);
    assert.deepEqual(
      order.toSorted((a, b) => a - b),
      [1, 2, 3],
    );
    assert.equal(result.stdout, `rebooted ${order.map((host) => `h${host}`).join(', ')}\n`);
    assert.deepEqual([...new Set(notes.map(({ status }) => status))], [200], describeGets(notes));
    cluster.closeConnections();
    await database.settled(90_000);
    await database.judge(performance.now(), false, 0);
    assert.deepEqual(database.broken, []);
    await nodesAreClean(cluster);
  });

  it('raise no alert, and neither does a rolling update, but a failed reboot does', async () => {
    assert.deepEqual(alerts(), []);
    // `touch` fails on a link into a missing directory.
    await symlink('/proc/missing/file', fileOf(cluster, 2, 'reboot'));
    const { code, stderr } = await skein(cluster, ['reboot', 'h2', '--yes']);
    await rm(fileOf(cluster, 2, 'reboot'));
    assert.equal(code, 1, stderr);
    assert.match(stderr, /The reboot command of h2 failed: touch .*rebootCommand/);
    await eventually('an alert arrives', 90_000, () => alerts().length > 0);
    assert.deepEqual(alerts(), ['firing NodeRebootFailed h2']);
    assert.equal((await skein(cluster, ['reboot', '--cancel'])).code, 0);
    await nodesAreClean(cluster);
  });
});

describe('two peers that reboot in turn', function () {
  this.timeout(500_000);
  const cluster = useCluster(2, { agents: false });

  it('need the downtime accepted, and keep a replicated volume in use while either is off', async () => {
    giveHarmlessCommands(cluster);
    await cluster.startAgents();
    const database = new Database(cluster, rowsFile);
    await database.open(120_000);
    const ending = new AbortController();
    const writing = database.run(ending.signal);
    try {
      const refused = await skein(cluster, ['reboot', '--all', '--yes']);
      assert.match(refused.stderr, /the cluster has no majority while h1 is away/);
      const rebooting = skein(cluster, ['reboot', '--all', '--yes', '--allow-downtime']);
      const { result, order } = await withInit(cluster, rebooting, { off: () => database.settled(30_000) });
      console.log(result.stderr);
      assert.deepEqual([result.code, order.toSorted((a, b) => a - b)], [0, [1, 2]], result.stderr);
      cluster.closeConnections();
      await database.judge(performance.now(), false, 0);
      assert.deepEqual(database.broken, []);
      await nodesAreClean(cluster);
    } finally {
      ending.abort();
      await writing;
    }
  });
});

describe('one peer and a worker', function () {
  this.timeout(400_000);
  const cluster = useCluster(2, { agents: false });
  const WORKER = 2;

  before(async () => {
    giveHarmlessCommands(cluster);
    Object.assign(cluster.agent(WORKER).env, {
      SKEIN_REBOOT_WINDOW: '00:00-24:00',
      SKEIN_REBOOT_REQUIRED_FILE: fileOf(cluster, WORKER, 'required'),
    });
    await cluster.agent(1).start();
    await cluster.ready(1);
    await cluster.agent(WORKER).start('--join', await cluster.agent(1).createToken('--worker'));
    await cluster.ready(WORKER);
  });

  it('reboots the worker in its window when an update needs it', async () => {
    const required = fileOf(cluster, WORKER, 'required');
    await writeFile(required, '');
    const finished = eventually('the round has finished', 240_000, async () => {
      return (await (await cluster.api(1)).get('/skein/v1/reboots')).round?.outcome === 'done';
    });
    const { order } = await withInit(cluster, finished, { down: () => rm(required) });
    assert.deepEqual(order, [WORKER]);
    const { stdout } = await skein(cluster, ['reboot', '--status']);
    assert.match(stdout, /^the automatic round of \S+ has finished\nrebooted: h2\n$/);
    await nodesAreClean(cluster);
  });

  it('reboots the only peer only if the downtime is accepted', async () => {
    const refused = await skein(cluster, ['reboot', 'h1', '--yes']);
    assert.equal(refused.code, 1);
    assert.match(refused.stderr, /downtime:\n {2}the cluster serves no API while h1 is away\nAdd --allow-downtime/);
    const { result, order } = await withInit(cluster, skein(cluster, ['reboot', 'h1', '--yes', '--allow-downtime']));
    assert.deepEqual([result.stdout, order], ['rebooted h1\n', [1]], result.stderr);
    cluster.closeConnections();
    await nodesAreClean(cluster);
  });

  it('lets only an administrator ask', async () => {
    const asUser = ['--as', 'someone', 'create', '--raw', '/skein/v1/reboots', '-f', '-'];
    const { stderr } = await cluster.kubectl(1, asUser, { input: '{"nodes":["h2"]}' });
    assert.match(stderr, /Forbidden/);
  });
});
