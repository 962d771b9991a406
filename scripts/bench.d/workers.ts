/**
 * Three peers carry many simulated workers over the real protocol, and one real worker shows what a cluster of that size costs it.
 * The lab has no way out, since nodes probe the made-up addresses of the simulated ones. `SKEIN_BENCH_WORKERS` and `SKEIN_BENCH_PODS` give the size.
 */
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Agent } from '../../test/e2e/harness/agent.js';
import type { Api, Json } from '../../test/e2e/harness/api.js';
import { Cluster } from '../../test/e2e/harness/cluster.js';
import { Sites, webPod } from '../../test/e2e/harness/sites.js';
import { eventually } from '../../test/support/eventually.js';
import { round, type Bench, type Context, type Figure } from './bench.js';
import { compiled } from './compiled.js';
import { addressOf, nameOf } from './hollow-kubelets.js';
import { cpuMsOf, usageOf } from './process-usage.js';

const WORKERS = Number(process.env['SKEIN_BENCH_WORKERS'] ?? 1_000);
const PODS = Number(process.env['SKEIN_BENCH_PODS'] ?? 30 * WORKERS);
const WORKERS_PER_PROCESS = 250;
/** Each Deployment has a Service. */
const PODS_PER_DEPLOYMENT = 100;
const REAL_PODS = 10;
/** The peers run no pods, so that the machine is left to the control plane and the real worker. */
const PEER_FLAGS = ['--runtime', 'fake', '--proxy-mode', 'none'];
const LIMIT_MS = 40 * 60_000;
/** For the last Events and endpoints to be written. */
const SETTLE_MS = 10_000;
/** Kubernetes' own scalability tests keep to 3,000. */
const PODS_PER_NAMESPACE = 3_000;

function startHollowWorkers(context: Context, { lab }: Cluster, hollow: string, token: string): void {
  for (let first = 0; first < WORKERS; first += WORKERS_PER_PROCESS) {
    const count = Math.min(WORKERS_PER_PROCESS, WORKERS - first);
    const { program, args, env } = lab.commandOn(1, [
      process.execPath,
      hollow,
      token,
      String(first + 1),
      String(count),
    ]);
    const child = spawn(program, args, { env: { ...process.env, ...env }, stdio: ['ignore', 'ignore', 'inherit'] });
    context.defer(() => Promise.resolve(child.kill('SIGKILL')));
  }
}

async function deploy(api: Api): Promise<void> {
  for (let done = 0; done < PODS; done += PODS_PER_DEPLOYMENT) {
    const [name, replicas] = [`app-${done}`, Math.min(PODS_PER_DEPLOYMENT, PODS - done)];
    const namespace = `load-${Math.floor(done / PODS_PER_NAMESPACE)}`;
    if (done % PODS_PER_NAMESPACE === 0)
      await api.call('POST', '/api/v1/namespaces', { metadata: { name: namespace } });
    const labels = { app: name };
    const containers = [{ name: 'app', image: 'app:1', command: ['sleep', '86400'] }];
    const template = { metadata: { labels }, spec: { nodeSelector: { hollow: 'true' }, containers } };
    await api.call('POST', `/apis/apps/v1/namespaces/${namespace}/deployments`, {
      metadata: { name },
      spec: { replicas, selector: { matchLabels: labels }, template },
    });
    const spec = { selector: labels, ports: [{ port: 80 }] };
    await api.call('POST', `/api/v1/namespaces/${namespace}/services`, { metadata: { name }, spec });
  }
}

/** The addresses of the peers that a worker has used, by its log. */
async function connectionsOf({ logFile }: Agent): Promise<string[]> {
  return [...(await readFile(logFile, 'utf8')).matchAll(/connected to a peer server=([\d.]+):/g)].map(
    ([, host = '']) => host,
  );
}

/** Freezes the worker's peer, as a power cut would: its connections stay open. */
async function switchMs({ lab }: Cluster, worker: Agent, peers: readonly Agent[]): Promise<number> {
  const addresses = await Promise.all(peers.map(({ host }) => lab.run('address', host)));
  const before = await connectionsOf(worker);
  const { pid = 0 } = peers[addresses.indexOf(before.at(-1) ?? '')] ?? {};
  if (pid === 0) throw new Error("the worker's peer is not known");
  process.kill(pid, 'SIGSTOP');
  try {
    const switched = async () => (await connectionsOf(worker)).length > before.length;
    return (await eventually('the worker uses another peer', 60_000, switched)).tookMs;
  } finally {
    process.kill(pid, 'SIGCONT');
  }
}

async function startPeers(cluster: Cluster, [first, ...others]: readonly [Agent, ...Agent[]]): Promise<void> {
  await first.start(...PEER_FLAGS);
  await cluster.ready(1);
  const token = await first.createToken();
  await Promise.all(others.map((peer) => peer.start(...PEER_FLAGS, '--join', token)));
  await cluster.allReady();
}

async function memoryOf({ pid }: Agent) {
  const status = await readFile(`/proc/${pid}/status`, 'utf8');
  const mibOf = (field: string) => round(Number(new RegExp(`^${field}:\\s+(\\d+)`, 'm').exec(status)?.[1]) / 1024);
  return { resident: mibOf('VmRSS'), own: mibOf('RssAnon') };
}

const figure = (what: string, skein: number, unit: string, atMost?: number): Figure => ({
  what,
  unit,
  better: 'lower',
  skein,
  ...(atMost === undefined ? {} : { goal: { text: `at most ${atMost} ${unit}`, atMost, of: 'value' } }),
});

/** Nodes without a kubelet, and Services whose endpoints are written by hand: all that a worker sees of other workers and their pods. */
async function writeObjects(api: Api): Promise<void> {
  for (let number = 1; number <= WORKERS; number++) {
    const status = { addresses: [{ type: 'InternalIP', address: addressOf(number) }] };
    await api.call('POST', '/api/v1/nodes', { metadata: { name: nameOf(number) }, status });
  }
  for (let done = 0; done < PODS; done += PODS_PER_DEPLOYMENT) {
    const name = `app-${done}`;
    const endpoints = Array.from({ length: Math.min(PODS_PER_DEPLOYMENT, PODS - done) }, (_, at) => {
      const node = 1 + ((done + at) % WORKERS);
      return {
        addresses: [`10.${244 + ((node + 1) >> 8)}.${(node + 1) & 255}.${2 + Math.floor((done + at) / WORKERS)}`],
        conditions: { ready: true, serving: true, terminating: false },
        nodeName: nameOf(node),
        targetRef: { kind: 'Pod', name: `${name}-${at}`, uid: randomUUID() },
      };
    });
    await api.call('POST', '/apis/discovery.k8s.io/v1/namespaces/default/endpointslices', {
      metadata: { name, labels: { 'kubernetes.io/service-name': name } },
      addressType: 'IPv4',
      ports: [{ name: '', port: 80 }],
      endpoints,
    });
    await api.call('POST', '/api/v1/namespaces/default/services', {
      metadata: { name },
      spec: { ports: [{ port: 80 }] },
    });
  }
}

async function runMemory(context: Context): Promise<Figure[]> {
  const cluster = new Cluster();
  context.defer(() => cluster.forgetLogs());
  context.defer(() => cluster.close());
  await cluster.openHosts(2, 'public:1,2');
  const [peer, worker] = [cluster.agent(1), cluster.agent(2)];
  await startPeers(cluster, [peer]);
  await worker.start('--join', await peer.createToken('--worker'));
  await cluster.ready(worker.host);
  const sites = new Sites(cluster);
  await Promise.all(
    Array.from({ length: REAL_PODS }, (_, at) => sites.run(webPod(`real-${at}`, worker.host), LIMIT_MS)),
  );
  const alone = await memoryOf(worker);
  context.log(`${WORKERS} Nodes and ${PODS} endpoints are written`);
  await writeObjects(await cluster.api(1));
  await sleep(SETTLE_MS + context.seconds * 1000);
  const { resident, own } = await memoryOf(worker);
  return [
    figure(`a worker's memory with ${REAL_PODS} pods`, alone.resident, 'MiB', 100),
    figure(`the same among ${WORKERS} Nodes and ${PODS} endpoints`, resident, 'MiB', 100),
    figure('of that, not the code of Node.js', own, 'MiB'),
  ];
}

async function run(context: Context): Promise<Figure[]> {
  const cluster = new Cluster();
  context.defer(() => cluster.forgetLogs());
  context.defer(() => cluster.close());
  await cluster.openHosts(4, 'public:1,2,3,4');
  const [peers, worker] = [[cluster.agent(1), cluster.agent(2), cluster.agent(3)] as const, cluster.agent(4)];
  await startPeers(cluster, peers);
  const api = await cluster.api(1);
  const token = await peers[0].createToken('--worker');
  const readyWorkers = async () =>
    (await api.get('/skein/v1/status')).workers.filter(({ ready }: Json) => ready).length;
  const seconds = async (what: string, probe: () => Promise<boolean>) => {
    context.log(what);
    return round((await eventually(what, LIMIT_MS, probe, { mostPollMs: 2_000 })).tookMs / 1000, 1);
  };
  await worker.start('--join', token);
  await seconds('a real worker joins', async () => (await readyWorkers()) === 1);
  const sites = new Sites(cluster);
  await Promise.all(
    Array.from({ length: REAL_PODS }, (_, at) => sites.run(webPod(`real-${at}`, worker.host), LIMIT_MS)),
  );
  const alone = await usageOf(worker.pid);

  const pids = peers.map(({ pid }) => pid);
  const hollow = await compiled('hollow-workers');
  const cpuAtStart = await cpuMsOf(pids);
  startHollowWorkers(context, cluster, hollow, token);
  const joined = await seconds(`${WORKERS} workers join`, async () => (await readyWorkers()) === WORKERS + 1);
  const cpuJoined = await cpuMsOf(pids);
  const [running] = await Promise.all([
    seconds(`${PODS} pods start`, async () => {
      const deployments = await api.list('/apis/apps/v1/deployments');
      return deployments.reduce((sum: number, { status }) => sum + (status.readyReplicas ?? 0), 0) === PODS;
    }),
    deploy(api),
  ]);
  const cpuRunning = await cpuMsOf(pids);
  await sleep(SETTLE_MS);
  const cpuBefore = await cpuMsOf(pids);
  await sleep(context.seconds * 1000);
  const cpuPercent = ((await cpuMsOf(pids)) - cpuBefore) / (context.seconds * 10) / pids.length;
  const peerMiB = Math.max(...(await Promise.all(pids.map(usageOf))).map(({ rssMiB }) => rssMiB));
  const memory = await memoryOf(worker);
  return [
    figure(`${WORKERS} workers have joined`, joined, 's'),
    figure(`${PODS} pods are ready on them`, running, 's'),
    figure('CPU time of the three peers for a join', round((cpuJoined - cpuAtStart) / WORKERS), 'ms'),
    figure('the same for a pod', round((cpuRunning - cpuJoined) / PODS, 1), 'ms'),
    figure('workers that are not ready afterwards', WORKERS + 1 - (await readyWorkers()), '', 0),
    figure("a peer's CPU at rest", round(cpuPercent, 1), '%'),
    figure("a peer's memory", round(peerMiB), 'MiB'),
    figure(`a worker's memory with ${REAL_PODS} pods, alone with the peers`, round(alone.rssMiB), 'MiB', 100),
    figure('the same in this cluster', memory.resident, 'MiB', 100),
    figure('of that, not the code of Node.js', memory.own, 'MiB'),
    figure('a worker leaves a frozen peer for another', await switchMs(cluster, worker, peers), 'ms', 2_000),
  ];
}

export const workers: Bench = {
  name: 'workers',
  about: `3 peers with ${WORKERS} simulated workers and ${PODS} pods over HTTPS, and the memory of a real worker among them`,
  hosts: true,
  limitSeconds: 3_600,
  run,
};

export const workerMemory: Bench = {
  name: 'worker-memory',
  about: `the memory of a real worker among ${WORKERS} Nodes and ${PODS} endpoints that are only objects`,
  hosts: true,
  limitSeconds: 900,
  run: runMemory,
};
