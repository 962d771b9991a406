/** What the benchmarks of workers share: their size, their peers, and their simulated and real workers. */
import { spawn } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import type { Agent } from '../e2e/harness/agent.js';
import type { Api, Json } from '../e2e/harness/api.js';
import type { Cluster } from '../e2e/harness/cluster.js';
import { commandLine, MAIN } from '../e2e/harness/program.js';
import { Sites, webPod } from '../e2e/harness/sites.js';
import { round, type Context, type Figure } from './bench.js';
import { compiled } from './compiled.js';

export const WORKERS = Number(process.env['SKEIN_BENCH_WORKERS'] ?? 1_000);
export const PODS_PER_WORKER = 30;
export const PODS = Number(process.env['SKEIN_BENCH_PODS'] ?? PODS_PER_WORKER * WORKERS);
/** Each Deployment has a Service. */
export const PODS_PER_DEPLOYMENT = 100;
export const REAL_PODS = 10;
/** The peers run no pods, so that the machine is left to the control plane and the real worker. */
export const PEER_FLAGS = ['--runtime', 'fake', '--proxy-mode', 'none'];
export const LIMIT_MS = 40 * 60_000;
/** For the last Events and endpoints to be written. */
export const SETTLE_MS = 10_000;

export async function startPeers(cluster: Cluster, [first, ...others]: readonly [Agent, ...Agent[]]): Promise<void> {
  await first.start(...PEER_FLAGS);
  await cluster.ready(1);
  const token = await first.createToken();
  await Promise.all(others.map((peer) => peer.start(...PEER_FLAGS, '--join', token)));
  await cluster.allReady();
}

export async function startRealWorker(cluster: Cluster, worker: Agent, token: string): Promise<void> {
  await worker.start('--join', token);
  await cluster.ready(worker.host);
  const sites = new Sites(cluster);
  await Promise.all(
    Array.from({ length: REAL_PODS }, (_, at) => sites.run(webPod(`real-${at}`, worker.host), LIMIT_MS)),
  );
}

export async function startHollowWorkers(
  context: Context,
  { lab }: Cluster,
  token: string,
  from: number,
  to: number,
  niceness = 5,
) {
  const hollow = await compiled('hollow-workers');
  // Real workers have CPUs of their own, and take none from the peers.
  const command = [
    'nice',
    '-n',
    String(niceness),
    commandLine(MAIN)[0],
    hollow,
    token,
    String(from + 1),
    String(to - from),
  ];
  const { program, args, env } = lab.commandOn(1, command);
  const child = spawn(program, args, { env: { ...process.env, ...env }, stdio: ['ignore', 'ignore', 'inherit'] });
  context.defer(() => Promise.resolve(child.kill('SIGKILL')));
}

/** A Deployment for the simulated workers, and its Service. */
export function hollowApp(name: string, replicas: number) {
  const labels = { app: name };
  const containers = [{ name: 'app', image: 'app:1', command: ['sleep', '86400'] }];
  const template = { metadata: { labels }, spec: { nodeSelector: { hollow: 'true' }, containers } };
  return {
    deployment: { metadata: { name }, spec: { replicas, selector: { matchLabels: labels }, template } },
    service: { metadata: { name }, spec: { selector: labels, ports: [{ port: 80 }] } },
  };
}

export const readyWorkers = async (api: Api): Promise<number> =>
  (await api.get('/skein/v1/status')).workers.filter(({ ready }: Json) => ready).length;

export async function memoryOf({ pid }: Agent) {
  const status = await readFile(`/proc/${pid}/status`, 'utf8');
  const mibOf = (field: string) => round(Number(new RegExp(`^${field}:\\s+(\\d+)`, 'm').exec(status)?.[1]) / 1024);
  return { resident: mibOf('VmRSS'), own: mibOf('RssAnon') };
}

export const figure = (what: string, skein: number, unit: string, atMost?: number): Figure => ({
  what,
  unit,
  better: 'lower',
  skein,
  ...(atMost === undefined ? {} : { goal: { text: `at most ${atMost} ${unit}`, atMost, of: 'value' } }),
});
