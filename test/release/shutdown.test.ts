/** Real hosts shut down while a pod writes to a replicated volume. Run by `scripts/release-check shutdown`. */
import assert from 'node:assert/strict';
import { readdir } from 'node:fs/promises';
import { Agent as Connections, get } from 'node:http';
import type { Lease } from '../../src/api/types/coordination-v1.js';
import { leastOf } from '../../src/volumes/replicated/lease-plan.js';
import type { Json } from '../e2e/harness/api.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { eventually } from '../support/eventually.js';

const DEFAULT = '/api/v1/namespaces/default';
const PEERS = [1, 2, 3];
const WORKER = 4;
const WAIT_MS = 90_000;
const PORT = 8080;

/** Each request to the writer appends the next number to a file, syncs it, and only then answers with the number. */
const WRITER = `
mkdir -p /www/cgi-bin
cat >/www/cgi-bin/write <<'END'
#!/bin/sh
n=$(($(cat /data/numbers 2>/dev/null | wc -l) + 1))
echo $n >>/data/numbers && sync /data/numbers && printf 'Content-Type: text/plain\\r\\n\\r\\n%s' $n
END
chmod +x /www/cgi-bin/write
trap 'echo terminated >>/data/stops; exit 0' TERM
httpd -f -p ${PORT} -h /www & wait`;

const writerSet = {
  metadata: { name: 'writer' },
  spec: {
    selector: { matchLabels: { app: 'writer' } },
    volumeClaimTemplates: [
      {
        metadata: { name: 'data' },
        spec: {
          storageClassName: 'skein-replicated',
          accessModes: ['ReadWriteOnce'],
          resources: { requests: { storage: '100Mi' } },
        },
      },
    ],
    template: {
      metadata: { labels: { app: 'writer' } },
      spec: {
        containers: [
          {
            name: 'c',
            image: 'busybox:skein',
            command: ['sh', '-c', WRITER],
            ports: [{ containerPort: PORT, hostPort: PORT }],
            // The writer still acknowledges writes during the hook, which is longer than the other peers take to stop.
            lifecycle: { preStop: { exec: { command: ['sh', '-c', 'echo hook >>/data/stops; sleep 6'] } } },
            volumeMounts: [{ name: 'data', mountPath: '/data' }],
          },
        ],
      },
    },
  },
};

describe('machines that shut down', function () {
  this.timeout(3 * WAIT_MS);
  const cluster = useCluster(4, { agents: false });
  const { lab } = cluster;
  const ending = new AbortController();
  let writing: Promise<void> = Promise.resolve();
  /** The newest number that was acknowledged, and how many acknowledged numbers were given out again. */
  const writes = { last: 0, lost: 0 };

  const anyPeer = () => PEERS.find((host) => cluster.agent(host).running) ?? 1;
  const read = async (path: string) => (await cluster.api(anyPeer())).get(path);
  const kubectl = (...args: string[]) => cluster.kubectlMust(anyPeer(), args);
  const until = (what: string, probe: () => unknown) =>
    eventually(what, WAIT_MS, async () => Boolean(await probe()), { mostPollMs: 250 });
  const writerHost = async () => Number((await read(`${DEFAULT}/pods/writer-0`)).spec.nodeName.slice(1));

  const write = (host: number) =>
    new Promise<number>((resolve) => {
      const options = { agent: new Connections(), signal: AbortSignal.timeout(2_000) };
      get(`http://${lab.address(host)}:${PORT}/cgi-bin/write`, options, (response) => {
        response.toArray().then(
          (parts) => resolve(Number(parts.join(''))),
          () => resolve(NaN),
        );
      }).on('error', () => resolve(NaN));
    });

  async function keepWriting(): Promise<void> {
    for (let host = 1; !ending.signal.aborted; await new Promise((resume) => setTimeout(resume, 100))) {
      const number = await write(host);
      if (!(number > 0)) host = (host % WORKER) + 1;
      else Object.assign(writes, { last: number, lost: writes.lost + Math.max(0, writes.last + 1 - number) });
    }
  }

  async function writesGoOn(): Promise<void> {
    let [seen, changes] = [writes.last, 0];
    await until('writes are acknowledged', () => {
      if (writes.last !== seen) [seen, changes] = [writes.last, changes + 1];
      return changes >= 3;
    });
  }

  /** Returns the host with the copy. */
  async function copyFollows(): Promise<number> {
    await writesGoOn();
    let copy: string | undefined;
    await until('a copy follows', async () => {
      const { spec } = await read(`${DEFAULT}/persistentvolumeclaims/data-writer-0`);
      const { annotations } = (await read(`/api/v1/persistentvolumes/${spec.volumeName}`)).metadata;
      const lease = await read(`/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/volume-${spec.volumeName}`);
      copy = annotations['volumes.skein.dev/copies']
        .split(',')
        .find((one: string) => one !== lease.spec.holderIdentity);
      return copy !== undefined && !annotations['volumes.skein.dev/behind'] && Boolean(leastOf(lease as Lease)?.count);
    });
    return Number(copy?.slice(1));
  }

  async function powerOff(host: number): Promise<void> {
    assert.equal(await cluster.agent(host).shutDown(), 0);
    assert.doesNotMatch(await lab.docker(host, 'ps', '--format', '{{.Names}}'), /writer/);
    await lab.run('kill', host);
  }

  async function boot(...hosts: number[]): Promise<void> {
    for (const host of hosts) await lab.run('start', host);
    for (const host of hosts) await cluster.agent(host).start();
    cluster.closeConnections();
    for (const host of hosts) await cluster.ready(host);
  }

  async function leavesNoTrace(): Promise<void> {
    await until('no Node is marked', async () => {
      const nodes = await (await cluster.api(anyPeer())).list('/api/v1/nodes');
      return nodes.every(({ metadata }: Json) => metadata.annotations?.['skein.dev/maintenance'] === undefined);
    });
    assert.doesNotMatch((await read('/skein/v1/status')).warnings.join('\n'), /shutdown/);
  }

  before('a pod on the worker writes', async () => {
    await cluster.agent(1).start();
    await cluster.ready(1);
    const forPeers = await cluster.agent(1).createToken();
    const forWorkers = await cluster.agent(1).createToken('--worker');
    for (const host of [2, 3, WORKER])
      await cluster.agent(host).start('--join', host === WORKER ? forWorkers : forPeers);
    for (const host of [2, 3, WORKER]) await cluster.ready(host);
    await kubectl('cordon', 'h1', 'h2', 'h3');
    await (await cluster.api(1)).call('POST', '/apis/apps/v1/namespaces/default/statefulsets', writerSet);
    writing = keepWriting();
    await writesGoOn();
    await kubectl('uncordon', 'h1', 'h2', 'h3');
  });
  after(async () => {
    ending.abort();
    await writing;
  });

  it('a worker stops its pod gracefully and hands over every write', async () => {
    const copy = await copyFollows();
    assert.equal(await writerHost(), WORKER);
    await powerOff(WORKER);
    const { metadata } = await read(`/api/v1/nodes/h${WORKER}`);
    assert.match(metadata.annotations['skein.dev/maintenance'], /^shutdown until /);
    await writesGoOn();
    assert.equal(await writerHost(), copy);
    assert.equal(writes.lost, 0);
    assert.equal(await kubectl('exec', 'writer-0', '--', 'cat', '/data/stops'), 'hook\nterminated\n');
    await boot(WORKER);
    await leavesNoTrace();
    await powerOff(WORKER);
    await kubectl('delete', 'node', `h${WORKER}`);
  });

  it('an agent that only restarts leaves its pod running', async () => {
    const host = await writerHost();
    const before = await lab.podContainers(host);
    assert.equal(await cluster.agent(host).stop(), 0);
    assert.deepEqual(await lab.podContainers(host), before);
    await cluster.agent(host).start();
    await cluster.ready(host);
  });

  it('a peer hands over every write', async () => {
    const copy = await copyFollows();
    const host = await writerHost();
    await powerOff(host);
    await writesGoOn();
    assert.deepEqual([await writerHost(), writes.lost], [copy, 0]);
    await boot(host);
    await leavesNoTrace();
  });

  it('a load balancer address moves while the agent still runs, and a start of the agent cancels the shutdown', async () => {
    const address = lab.address(1).replace(/1$/, '200');
    await kubectl(
      '-n',
      'kube-system',
      'create',
      'configmap',
      'skein-address-pools',
      `--from-literal=default=${address}-${address}`,
    );
    await kubectl('create', 'service', 'loadbalancer', 'writer', `--tcp=81:${PORT}`);
    const holder = async () =>
      (await read('/api/v1/namespaces/kube-system/configmaps/skein-address-holders')).data[address];
    const has = async (host: number) => (await lab.exec(host, ['ip', '-o', 'address'])).stdout.includes(`${address}/`);
    await until('a node has the address', async () => has(Number((await holder()).slice(1))));
    const agent = cluster.agent(Number((await holder()).slice(1)));
    const others = PEERS.filter((host) => host !== agent.host);
    const stopped = agent.shutDown();
    await until('another node has it', async () => (await Promise.all(others.map(has))).includes(true));
    assert.ok(agent.running);
    assert.equal(await stopped, 0);
    await agent.start();
    await cluster.ready(agent.host);
    await writesGoOn();
    assert.equal(writes.lost, 0);
    await leavesNoTrace();
  });

  it('all machines at once keep every write, and the same pod runs after the boot', async () => {
    await copyFollows();
    const { uid } = (await read(`${DEFAULT}/pods/writer-0`)).metadata;
    await Promise.all(PEERS.map(powerOff));
    await boot(...PEERS);
    await writesGoOn();
    assert.deepEqual([(await read(`${DEFAULT}/pods/writer-0`)).metadata.uid, writes.lost], [uid, 0]);
    await leavesNoTrace();
  });

  it('the writer as the last machine keeps every write, although the others boot first', async () => {
    const copy = await copyFollows();
    const host = await writerHost();
    const others = [...PEERS.filter((one) => one !== host && one !== copy), copy];
    for (const one of others) await powerOff(one);
    const guard = `${cluster.agent(host).dataDir}/volumes/guard`;
    await until('the writer is frozen', async () => (await readdir(guard)).some((file) => file.endsWith('.lapsed')));
    await powerOff(host);
    await boot(...others);
    await until('the pod waits for the newer data', async () =>
      (await kubectl('get', 'events')).includes(`older than what node h${host} has`),
    );
    await boot(host);
    await writesGoOn();
    assert.equal(writes.lost, 0);
    await until('the machine reports that it kept the volume', async () =>
      (await read('/skein/v1/status')).warnings.join().includes('these volumes were not handed over'),
    );
  });

  it('a machine that loses its power loses its last writes, if that was chosen', async () => {
    await kubectl('annotate', 'pvc/data-writer-0', 'volumes.skein.dev/max-loss-seconds=60');
    await copyFollows();
    const host = await writerHost();
    await lab.run('kill', host);
    await cluster.agent(host).kill();
    await until('a write is missing', () => writes.lost > 0);
    console.log(`      the power cut lost ${writes.lost} acknowledged writes`);
    await (await cluster.api(anyPeer())).call('DELETE', `/skein/v1/peers/h${host}?force=true`);
  });

  it('one of two peers hands over every write, and the other goes on alone', async () => {
    await copyFollows();
    const { lost } = writes;
    await powerOff(await writerHost());
    await writesGoOn();
    const fencedAtMs = performance.now() + 12_000;
    const containers = await lab.podContainers(anyPeer());
    while (performance.now() < fencedAtMs) await writesGoOn();
    assert.deepEqual([await lab.podContainers(anyPeer()), writes.lost], [containers, lost]);
  });
});
