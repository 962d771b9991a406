/** What the benchmarks of workers share: their size, their peers and their one real worker. */
import { readFile } from 'node:fs/promises';
import type { Agent } from '../e2e/harness/agent.js';
import type { Cluster } from '../e2e/harness/cluster.js';
import { Sites, webPod } from '../e2e/harness/sites.js';
import { round, type Figure } from './bench.js';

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
