/**
 * Three peers carry many simulated workers over the real protocol, and one real worker shows what a cluster of that size costs it.
 * `SKEIN_BENCH_WORKERS` and `SKEIN_BENCH_PODS` give the size.
 */
import { spawn } from 'node:child_process';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import type { Api, Json } from '../../test/e2e/harness/api.js';
import { localAgents, startTogether, type LocalAgent } from '../../test/e2e/harness/local-agent.js';
import { commandLine, MAIN } from '../../test/e2e/harness/program.js';
import { eventually } from '../../test/e2e/harness/wait.js';
import { round, type Bench, type Context, type Figure } from './bench.js';
import { cpuMsOf, usageOf } from './process-usage.js';

const WORKERS = Number(process.env['SKEIN_BENCH_WORKERS'] ?? 1_000);
const PODS = Number(process.env['SKEIN_BENCH_PODS'] ?? 30 * WORKERS);
const WORKERS_PER_PROCESS = 250;
/** Each Deployment has a Service. */
const PODS_PER_DEPLOYMENT = 100;
const LIMIT_MS = 40 * 60_000;
const DEPLOYMENTS = '/apis/apps/v1/namespaces/default/deployments';
const HOLLOW = fileURLToPath(new URL('hollow-workers.ts', import.meta.url));

function startHollowWorkers(context: Context, token: string): void {
  for (let first = 0; first < WORKERS; first += WORKERS_PER_PROCESS) {
    const count = Math.min(WORKERS_PER_PROCESS, WORKERS - first);
    const [program, ...args] = commandLine(HOLLOW, token, String(first + 1), String(count));
    const child = spawn(program, args, { stdio: ['ignore', 'ignore', 'inherit'] });
    context.defer(() => Promise.resolve(child.kill('SIGKILL')));
  }
}

async function deploy(api: Api): Promise<void> {
  for (let done = 0; done < PODS; done += PODS_PER_DEPLOYMENT) {
    const [name, replicas] = [`app-${done}`, Math.min(PODS_PER_DEPLOYMENT, PODS - done)];
    const labels = { app: name };
    const containers = [{ name: 'app', image: 'app:1', command: ['sleep', '86400'] }];
    const template = { metadata: { labels }, spec: { nodeSelector: { hollow: 'true' }, containers } };
    await api.call('POST', DEPLOYMENTS, {
      metadata: { name },
      spec: { replicas, selector: { matchLabels: labels }, template },
    });
    const spec = { selector: labels, ports: [{ port: 80 }] };
    await api.call('POST', '/api/v1/namespaces/default/services', { metadata: { name }, spec });
  }
}

/** The API ports of the peers that a worker has used, by its log. */
async function connectionsOf(worker: LocalAgent): Promise<number[]> {
  return [...(await worker.log).matchAll(/connected to a peer.*:(\d+)/g)].map(([, port]) => Number(port));
}

/** Freezes the worker's peer, as a power cut would: its connections stay open. */
async function switchMs(worker: LocalAgent, peers: readonly LocalAgent[]): Promise<number> {
  const before = await connectionsOf(worker);
  const { pid = 0 } = peers.find(({ ports }) => ports[0] === before.at(-1)) ?? {};
  if (pid === 0) throw new Error("the worker's peer is not known");
  process.kill(pid, 'SIGSTOP');
  try {
    const switched = async () => (await connectionsOf(worker)).length > before.length;
    return (await eventually('the worker uses another peer', 60_000, switched)).tookMs;
  } finally {
    process.kill(pid, 'SIGCONT');
  }
}

async function run(context: Context): Promise<Figure[]> {
  const folder = await mkdtemp(join(tmpdir(), 'skein-bench-workers-'));
  context.defer(() => rm(folder, { recursive: true, force: true }));
  const agents = await localAgents(4, folder, 'machine');
  context.defer(() => Promise.all(agents.map((agent) => agent.kill())));
  const [worker, ...peers] = agents as [LocalAgent, LocalAgent, ...LocalAgent[]];
  await startTogether(MAIN, peers);
  const api = await peers[0].open();
  const token = await peers[0].skein(MAIN, 'token', 'create', '--worker');
  const readyWorkers = async () =>
    (await api.get('/skein/v1/status')).workers.filter(({ ready }: Json) => ready).length;
  const seconds = async (what: string, probe: () => Promise<boolean>) => {
    context.log(what);
    return round((await eventually(what, LIMIT_MS, probe, 2_000)).tookMs / 1000, 1);
  };
  await worker.start(MAIN, '--join', token);
  await seconds('a real worker joins', async () => (await readyWorkers()) === 1);
  const alone = await usageOf(worker.pid);

  startHollowWorkers(context, token);
  const joined = await seconds(`${WORKERS} workers join`, async () => (await readyWorkers()) === WORKERS + 1);
  const [running] = await Promise.all([
    seconds(`${PODS} pods start`, async () => {
      const deployments = await api.list(DEPLOYMENTS);
      return deployments.reduce((sum: number, { status }) => sum + (status.readyReplicas ?? 0), 0) === PODS;
    }),
    deploy(api),
  ]);
  const pids = peers.map(({ pid }) => pid);
  const cpuBefore = await cpuMsOf(pids);
  await sleep(context.seconds * 1000);
  const cpuPercent = ((await cpuMsOf(pids)) - cpuBefore) / (context.seconds * 10) / pids.length;
  const peerMiB = Math.max(...(await Promise.all(pids.map(usageOf))).map(({ rssMiB }) => rssMiB));
  const status = await readFile(`/proc/${worker.pid}/status`, 'utf8');
  const mibOf = (field: string) => round(Number(new RegExp(`^${field}:\\s+(\\d+)`, 'm').exec(status)?.[1]) / 1024);
  const figure = (what: string, skein: number, unit: string, atMost?: number): Figure => ({
    what,
    unit,
    better: 'lower',
    skein,
    ...(atMost === undefined ? {} : { goal: { text: `at most ${atMost} ${unit}`, atMost, of: 'value' } }),
  });
  return [
    figure(`${WORKERS} workers have joined`, joined, 's'),
    figure(`${PODS} pods are ready on them`, running, 's'),
    figure('workers that are not ready afterwards', WORKERS + 1 - (await readyWorkers()), '', 0),
    figure("a peer's CPU at rest", round(cpuPercent, 1), '%'),
    figure("a peer's memory", round(peerMiB), 'MiB'),
    figure("a worker's memory in an empty cluster", round(alone.rssMiB), 'MiB', 100),
    figure("a worker's memory in this cluster", mibOf('VmRSS'), 'MiB', 100),
    figure('of that, not the code of Node.js', mibOf('RssAnon'), 'MiB'),
    figure('a worker leaves a frozen peer for another', await switchMs(worker, peers), 'ms', 2_000),
  ];
}

export const workers: Bench = {
  name: 'workers',
  about: `3 peers with ${WORKERS} simulated workers and ${PODS} pods over HTTPS, and the memory of a real worker among them`,
  hosts: false,
  limitSeconds: 3_600,
  run,
};
