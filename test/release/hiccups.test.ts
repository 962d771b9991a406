/** Short faults cost a Compose project on three hosts nothing. `SEED=N` draws other faults. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { watchHarm, type Harm } from '../chaos/harm.js';
import { aimedAt, describeFault, HICCUP_MS, planFaults } from '../chaos/plan.js';
import { Replicas } from '../chaos/replicas.js';
import { Stage } from '../chaos/stage.js';
import type { Api } from '../e2e/harness/api.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { useProject } from '../e2e/harness/compose.js';
import { note } from '../e2e/harness/report.js';
import { eventually } from '../support/eventually.js';
import { isFrozen } from '../support/frozen.js';

const SEED = Number(process.env['SEED'] ?? 1);
const HOSTS = [1, 2, 3];
const PODS = '/api/v1/namespaces/shop/pods';
const CONFIG_MAPS = '/api/v1/namespaces/default/configmaps';
const WAIT_MS = 90_000;
/** Longer than the delays after which skein acts on a fault that has ended. */
const AFTERMATH_MS = 15_000;
const NO_HARM: Harm = { stopped: 0, started: 0, surplus: 0, conflicts: 0 };

const FILES = {
  'compose.yaml': `name: shop
services:
  web:
    image: busybox:skein
    command: httpd -f -p 80 -h /etc
    expose: [80]
    init: true
    deploy: {replicas: 6}
  mailer:
    image: busybox:skein
    command: sleep 86400
    init: true
  db:
    image: busybox:skein
    command: sh /db.sh
    expose: [80]
    init: true
    volumes: [./db.sh:/db.sh:ro, 'data:/data']
    healthcheck: {test: touch /data/healthy, interval: 2s, timeout: 5s}
volumes: {data: {x-skein: {size: 100m, max_loss: 60s}}}
`,
  // Like a real database, it ends when a write fails.
  'db.sh': 'httpd -p 80 -h /data\nwhile echo >>/data/rows; do sleep 0.1; done\n',
};

/** Increments one number by compare-and-set through all peers, and notes what is not linearizable. */
class Counter {
  readonly violations: string[] = [];
  readonly acknowledged = new Set<number>();
  private highest = 0;

  async run(api: Api, signal: AbortSignal): Promise<void> {
    // A broken connection acknowledges nothing.
    while (!signal.aborted) await Promise.all([this.increment(api).catch(() => undefined), sleep(100)]);
  }

  private async increment(api: Api): Promise<void> {
    const { highest } = this;
    const { status, body } = await api.send('GET', `${CONFIG_MAPS}/counter`);
    if (status !== 200) return;
    const next = Number(body.data.n) + 1;
    if (next <= highest) this.violations.push(`${api.peer} read ${next - 1} after ${highest} was acknowledged`);
    const written = await api.send('PUT', `${CONFIG_MAPS}/counter`, { ...body, data: { n: String(next) } });
    if (written.status !== 200) return;
    if (this.acknowledged.has(next)) this.violations.push(`${next} was acknowledged twice`);
    this.acknowledged.add(next);
    this.highest = Math.max(this.highest, next);
  }
}

describe('six web replicas, a mailer and a database on three hosts', function () {
  this.timeout(600_000);
  const cluster = useCluster(3);
  const { lab } = cluster;
  const project = useProject(cluster);
  const replicas = new Replicas(cluster, 8, 'shop');
  let api: Api;

  const settled = async () => {
    await cluster.allReady();
    await eventually('eight pods are ready, and there are no others', WAIT_MS, async () => {
      return (await api.list(PODS)).length === 8 && (await cluster.readyPods(1, 'shop', '')).length === 8;
    });
  };

  async function harmOf(faults: (signal: AbortSignal) => Promise<void>): Promise<Harm> {
    const ending = new AbortController();
    const harm = await watchHarm(replicas, api);
    const sampling = replicas.run(ending.signal);
    try {
      await faults(ending.signal);
      await sleep(AFTERMATH_MS);
      await settled();
      return await harm();
    } finally {
      ending.abort();
      await sampling;
    }
  }

  async function database() {
    const { spec, status } = await api.get(`${PODS}/db-0`);
    const host = Number(spec.nodeName.slice(1));
    const pid = Number(await lab.pidOf(host, status.containerStatuses[0].containerID.split('//')[1]));
    const { clusterIP } = (await api.get('/api/v1/namespaces/shop/services/db')).spec;
    return { host, pid, other: (host % 3) + 1, address: clusterIP === 'None' ? status.podIP : clusterIP };
  }

  const answers = (host: number, address: string) =>
    eventually('the database answers', WAIT_MS, async () => {
      return (await lab.exec(host, ['curl', '-fsI', '-m', '0.3', `http://${address}/rows`])).code === 0;
    });

  before(async () => {
    api = await cluster.api(1);
    await project.write(FILES);
    // The hosts themselves are clients of the database.
    await project.must('up', '--no-isolate');
    await cluster.kubectlMust(1, [
      '-n',
      'shop',
      'wait',
      'pvc/data',
      '--for=condition=skein.dev/Copied',
      '--timeout=50s',
    ]);
  });
  beforeEach(() => cluster.restore().then(settled));

  it('use the API of their own machine', async () => {
    const { clusterIP } = (await api.get('/api/v1/namespaces/default/services/kubernetes')).spec;
    for (const host of HOSTS) {
      for (let i = 0; i < 8; i++) await lab.exec(host, ['curl', '-sk', '-m', '5', `https://${clusterIP}/livez`]);
      const { stdout } = await lab.exec(host, ['conntrack', '-L', '--orig-dst', clusterIP]);
      const servers = [...stdout.matchAll(/dport=443 src=(\S+)/g)].map(([, address]) => address);
      assert.deepEqual(servers, Array(8).fill(lab.address(host)));
    }
  });

  it("keep their containers while the database's agent is away for longer than its Lease", async () => {
    const { host, pid, other, address } = await database();
    const harm = await harmOf(async () => {
      await cluster.agent(host).stop();
      await eventually('the database is frozen', WAIT_MS, () => isFrozen(pid));
      await sleep(10_000);
      await cluster.agent(host).start();
      await answers(other, address);
    });
    assert.deepEqual(harm, NO_HARM);
  });

  it('keep their containers when all machines are apart for 30 s, and the database continues within 3 s', async () => {
    const { pid, other, address } = await database();
    let tookMs = Infinity;
    const { stopped, started } = await harmOf(async () => {
      await lab.split('1', '2', '3');
      await sleep(30_000);
      assert.ok(isFrozen(pid), 'the database writes without its Lease');
      await lab.join();
      const [thawed, answered] = await Promise.all([
        eventually('the thaw', WAIT_MS, () => !isFrozen(pid)),
        answers(other, address),
      ]);
      note(`the database ran after ${thawed.tookMs} ms, and answered another host after ${answered.tookMs} ms`);
      ({ tookMs } = answered);
    });
    assert.deepEqual({ stopped, started }, { stopped: 0, started: 0 });
    assert.ok(tookMs <= 3_000, `the database continued after ${tookMs} ms`);
  });

  it('lose no update and no container to pauses and cuts of up to 5 s', async () => {
    const stage = new Stage(3, undefined, cluster);
    const kinds = ['freeze', 'cut', 'split', 'flap', 'oneway'] as const;
    const plan = planFaults({ seed: SEED, hosts: 3, kinds, lastsMs: { least: 100, most: HICCUP_MS } });
    const counter = new Counter();
    let clients: Promise<void>[] = [];
    await api.call('POST', CONFIG_MAPS, { metadata: { name: 'counter' }, data: { n: '0' } });
    const harm = harmOf(async (signal) => {
      clients = HOSTS.map(async (host) => counter.run(await cluster.api(host), signal));
      for (let i = 0; i < 4 * kinds.length; i++) {
        // Each kind first lasts as long as it may: at the database's machine, and then anywhere.
        const planned = plan.next().value;
        const fault =
          i < kinds.length
            ? aimedAt({ ...planned, hitsSequencer: true }, (await database()).host)
            : aimedAt(planned, await cluster.holder('api', 1));
        const lastsMs = i < 2 * kinds.length ? HICCUP_MS : fault.lastsMs;
        const before = (await api.list(PODS)).map(({ metadata }) => metadata.uid);
        await Promise.all([stage.begin(fault), sleep(lastsMs)]);
        await stage.end(fault);
        await sleep(fault.restMs);
        await settled();
        const fresh = (await api.list(PODS)).filter(({ metadata }) => !before.includes(metadata.uid));
        note(`${describeFault(fault)} for ${lastsMs} ms: ${fresh.length} pods replaced`);
      }
    });
    await Promise.allSettled([harm]);
    await Promise.all(clients);
    const { stopped, conflicts } = await harm;
    note(`${counter.acknowledged.size} increments`);
    assert.deepEqual(
      { violations: counter.violations, stopped, conflicts },
      { violations: [], stopped: 0, conflicts: 0 },
    );
    assert.ok(counter.acknowledged.size > 100);
  });

  it("have connections to a lost machine's database reset, and that database killed at its return", async () => {
    const { host, pid, other, address } = await database();
    // An endless request from a pod's network, as of a client that waits for its transaction.
    const [web] = await cluster.readyPods(other, 'shop', '', [`h${other}`]);
    const webPid = await lab.pidOf(other, web.status.containerStatuses[0].containerID.split('//')[1]);
    const script = `const socket = net.connect(80, '${address}').setKeepAlive(true, 4000);
      socket.on('error', ({ code }) => console.log(code)).write('GET /rows HTTP/1.1\\r\\n');`;
    const client = lab.exec(other, ['nsenter', '-n', '-t', webPid, process.execPath, '-e', script], {
      timeoutMs: 40_000,
    });
    await eventually('the connection', WAIT_MS, async () => {
      return (await lab.exec(other, ['conntrack', '-L', '-s', web.status.podIP, '-d', address])).stdout.includes(
        'ESTABLISHED',
      );
    });
    await lab.cut(host);
    const [{ stdout, tookMs }, moved] = await Promise.all([client, answers(other, address)]);
    note(`the connection ended after ${Math.round(tookMs)} ms, and the database answered after ${moved.tookMs} ms`);
    assert.deepEqual([stdout, isFrozen(pid)], ['ECONNRESET\n', true]);
    await lab.heal(host);
    await eventually('the old database is gone', WAIT_MS, async () => !(await lab.runsPod(host, 'db-0')));
  });
});
