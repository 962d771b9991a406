/**
 * Three peers carry a growing number of simulated workers over the real protocol, and one real worker shows what a
 * cluster of that size costs it. The lab has no way out, since nodes probe the made-up addresses of the simulated ones.
 * `SKEIN_BENCH_WORKERS` and `SKEIN_BENCH_PODS` give the final size.
 */
import { readFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Agent } from '../e2e/harness/agent.js';
import type { Api, Json } from '../e2e/harness/api.js';
import { Cluster } from '../e2e/harness/cluster.js';
import { eventually } from '../support/eventually.js';
import { round, type Bench, type Context, type Figure } from './bench.js';
import { cpuMsOf, usageOf } from './process-usage.js';
import {
  figure,
  hollowApp,
  LIMIT_MS,
  memoryOf,
  PEER_FLAGS,
  PODS,
  PODS_PER_DEPLOYMENT,
  PODS_PER_WORKER,
  readyWorkers,
  REAL_PODS,
  SETTLE_MS,
  startHollowWorkers,
  startPeers,
  startRealWorker,
  WORKERS,
} from './worker-cluster.js';

interface Size {
  readonly workers: number;
  readonly pods: number;
}

interface Trial {
  readonly context: Context;
  readonly cluster: Cluster;
  readonly peers: readonly Agent[];
  readonly api: Api;
  readonly token: string;
  /** The errors of the benchmark's own writes. */
  readonly failures: string[];
}

const SIZES: readonly Size[] = [...[100, 300].filter((workers) => workers < WORKERS), WORKERS].map((workers) => ({
  workers,
  pods: workers === WORKERS ? PODS : Math.min(PODS_PER_WORKER * workers, Math.floor(PODS * 0.75)),
}));
/** Kubernetes' own scalability tests keep to 3,000. */
const PODS_PER_NAMESPACE = 3_000;
/** No Deployment is created while so many pods are not ready. */
const STARTING_PODS = 1_000;
/** The period in which workers renew their Leases. */
const RENEW_SECONDS = 10;
/** Longer than the 50 s after which a silent worker's pods are replaced. */
const OBSERVE_MS = 60_000;

const namespaceOf = (pod: number) => `load-${Math.floor(pod / PODS_PER_NAMESPACE)}`;

/** Creates an object as a client would that tries again, and counts the attempts that failed. */
async function create({ api, failures }: Trial, path: string, object: object): Promise<void> {
  await eventually(`POST ${path}`, LIMIT_MS, async () => {
    const { status, text } = await api
      .send('POST', path, object)
      .catch((error) => ({ status: 0, text: String(error) }));
    if (status === 201 || status === 409) return true;
    failures.push(text);
    return false;
  });
}

async function deploy(trial: Trial, from: number, to: number, ready: () => number): Promise<void> {
  for (let done = from; done < to; done += PODS_PER_DEPLOYMENT) {
    await eventually('earlier pods are ready', LIMIT_MS, () => done - ready() < STARTING_PODS);
    const [name, replicas, namespace] = [`app-${done}`, Math.min(PODS_PER_DEPLOYMENT, to - done), namespaceOf(done)];
    await create(trial, '/api/v1/namespaces', { metadata: { name: namespace } });
    const { deployment, service } = hollowApp(name, replicas);
    await create(trial, `/apis/apps/v1/namespaces/${namespace}/deployments`, deployment);
    await create(trial, `/api/v1/namespaces/${namespace}/services`, service);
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

/** `Cluster.allReady` would expect the worker among the peers. */
async function awaitPeers(cluster: Cluster, peers: readonly Agent[]): Promise<void> {
  for (const { name, host } of peers) {
    const members = async () => (await (await cluster.api(host)).get('/skein/v1/status')).view?.members.length;
    await eventually(`${name} sees all peers`, 60_000, async () => (await members()) === peers.length);
  }
}

const readyPods = async (api: Api): Promise<number> =>
  (await api.list('/apis/apps/v1/deployments')).reduce((sum, { status }) => sum + (status.readyReplicas ?? 0), 0);

/** The time until `probe` holds, and what the peers use meanwhile. */
async function costOf({ context, peers }: Trial, what: string, probe: () => Promise<boolean>, work?: Promise<void>) {
  context.log(what);
  const pids = peers.map(({ pid }) => pid);
  const cpuBefore = await cpuMsOf(pids);
  const [{ tookMs }] = await Promise.all([eventually(what, LIMIT_MS, probe, { mostPollMs: 2_000 }), work]);
  return { seconds: round(tookMs / 1000, 1), cpuMs: (await cpuMsOf(pids)) - cpuBefore };
}

/** The peers' CPU time in each second while nothing changes. */
async function restingCpuMs({ peers }: Trial): Promise<number> {
  const pids = peers.map(({ pid }) => pid);
  await sleep(SETTLE_MS / 2);
  const before = await cpuMsOf(pids);
  await sleep(RENEW_SECONDS * 1000);
  return ((await cpuMsOf(pids)) - before) / RENEW_SECONDS;
}

const meanMiBOf = async ({ peers }: Trial) =>
  (await Promise.all(peers.map(({ pid }) => usageOf(pid)))).reduce((sum, { rssMiB }) => sum + rssMiB, 0) / peers.length;

/** Adds workers and then pods. Costs for each worker and pod are those of the added ones. */
async function grow(trial: Trial, from: Size, to: Size): Promise<Figure[]> {
  const { api } = trial;
  const [workers, pods] = [to.workers - from.workers, to.pods - from.pods];
  const mibBefore = await meanMiBOf(trial);
  await startHollowWorkers(trial.context, trial.cluster, trial.token, from.workers, to.workers);
  const joining = await costOf(trial, `${to.workers} workers join`, async () => (await readyWorkers(api)) > to.workers);
  const restMs = await restingCpuMs(trial);
  const mibJoined = await meanMiBOf(trial);
  let ready = from.pods;
  const isReady = async () => {
    const before = ready;
    ready = await readyPods(api);
    if (namespaceOf(ready) !== namespaceOf(before)) trial.context.log(`  ${ready} are ready`);
    return ready === to.pods;
  };
  const starting = await costOf(
    trial,
    `${to.pods} pods start`,
    isReady,
    deploy(trial, from.pods, to.pods, () => ready),
  );
  await sleep(SETTLE_MS);
  const mib = (await Promise.all(trial.peers.map(({ pid }) => usageOf(pid)))).map(({ rssMiB }) => round(rssMiB));
  const kibEach = (mib: number, count: number) => round((mib * 1024) / count);
  const figures = [
    figure('the added workers have joined', joining.seconds, 's'),
    figure('the added pods are ready', starting.seconds, 's'),
    figure('CPU time of the three peers for a join', round(joining.cpuMs / workers), 'ms'),
    figure('the same for a pod', round(starting.cpuMs / pods, 1), 'ms'),
    figure('the same less what they use at rest', round((starting.cpuMs - restMs * starting.seconds) / pods, 1), 'ms'),
    figure('the same for a worker and a second at rest', round(restMs / to.workers, 2), 'ms'),
    figure("a peer's memory for a worker", kibEach(mibJoined - mibBefore, workers), 'KiB'),
    figure('the same for a pod with its Events', kibEach((await meanMiBOf(trial)) - mibJoined, pods), 'KiB'),
    { ...figure("the largest peer's memory", Math.max(...mib), 'MiB'), note: `all: ${mib.join(', ')}` },
    figure("the benchmark's writes that failed", trial.failures.splice(0).length, '', 0),
    figure('workers that are not ready afterwards', to.workers + 1 - (await readyWorkers(api)), '', 0),
  ];
  trial.context.log(figures.map(({ skein, unit }) => `${skein} ${unit}`).join(', '));
  return figures.map((one) => ({ ...one, what: `${to.workers} workers, ${to.pods} pods: ${one.what}` }));
}

/** The version of each pod by its uid. */
async function podVersions(api: Api): Promise<Map<string, string>> {
  const versions = new Map<string, string>();
  for (let first = 0; first < PODS; first += PODS_PER_NAMESPACE) {
    for (const { metadata } of await api.list(`/api/v1/namespaces/${namespaceOf(first)}/pods`))
      versions.set(metadata.uid, metadata.resourceVersion);
  }
  return versions;
}

/** Kills the peer that orders writes and runs the controllers, and starts it again. */
async function restart(trial: Trial): Promise<Figure[]> {
  const { context, cluster, peers } = trial;
  const status = await trial.api.get('/skein/v1/status');
  const sequencer = status.peers.find(({ id }: Json) => id === status.leader)?.name;
  const killed = peers.find(({ name }) => name === sequencer);
  const other = peers.find((peer) => peer !== killed);
  if (!killed || !other) throw new Error(`the sequencer ${JSON.stringify(sequencer)} is no peer`);
  const api = await cluster.api(other.host);
  const before = await podVersions(api);
  context.log(`${killed.name} restarts`);
  await killed.kill();
  await killed.start(...PEER_FLAGS);
  const own = await cluster.api(killed.host);
  const serves = async () => (await own.send('GET', '/readyz')).status === 200;
  const [{ tookMs }] = await Promise.all([eventually('the peer serves again', LIMIT_MS, serves), sleep(OBSERVE_MS)]);
  const after = await podVersions(api);
  const count = (holds: (now: string | undefined, was: string) => boolean) =>
    [...before].filter(([uid, was]) => holds(after.get(uid), was)).length;
  return [
    figure('the sequencer is killed and started: it serves again', round(tookMs / 1000, 1), 's'),
    figure(
      'pods that are lost',
      count((now) => now === undefined),
      '',
      0,
    ),
    figure(
      'pods that have changed at all',
      count((now, was) => now !== was),
      '',
      0,
    ),
    figure('workers that are not ready a minute later', WORKERS + 1 - (await readyWorkers(api)), '', 0),
  ];
}

async function run(context: Context): Promise<Figure[]> {
  const cluster = new Cluster();
  context.defer(() => cluster.forgetLogs());
  context.defer(() => cluster.close());
  await cluster.openHosts(4, 'public:1,2,3,4');
  const [peers, worker] = [[cluster.agent(1), cluster.agent(2), cluster.agent(3)] as const, cluster.agent(4)];
  await startPeers(cluster, peers);
  const trial = {
    context,
    cluster,
    peers,
    failures: [],
    api: await cluster.api(1),
    token: await peers[0].createToken('--worker'),
  };
  await startRealWorker(cluster, worker, trial.token);
  const alone = await memoryOf(worker);
  const switchAloneMs = await switchMs(cluster, worker, peers);
  await awaitPeers(cluster, peers);
  const figures: Figure[] = [];
  for (const [step, size] of SIZES.entries())
    figures.push(...(await grow(trial, SIZES[step - 1] ?? { workers: 0, pods: 0 }, size)));
  const memory = await memoryOf(worker);
  return [
    ...figures,
    figure(`a worker's memory with ${REAL_PODS} pods, alone with the peers`, alone.resident, 'MiB', 100),
    figure('the same in the largest cluster', memory.resident, 'MiB', 100),
    figure('of that, not the code of Node.js', memory.own, 'MiB'),
    ...(await restart(trial)),
    figure('a worker leaves a frozen peer for another', switchAloneMs, 'ms', 2_000),
    figure('the same in the largest cluster, after its random wait', await switchMs(cluster, worker, peers), 'ms'),
  ];
}

export const workers: Bench = {
  name: 'workers',
  about: `3 peers with up to ${WORKERS} simulated workers and ${PODS} pods over HTTPS, a peer's restart, and one real worker`,
  hosts: true,
  limitSeconds: 3_600,
  run,
};
