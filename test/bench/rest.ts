/**
 * What each of three peers costs while nothing or almost nothing happens. Each data directory is on an ext4 of its own.
 * A short measurement is scaled up to a day or a month, so it misses what happens more rarely. With
 * `KUBERNETES_BIN`, the rows without volumes measure Kubernetes too.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { Cluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { round, type Bench, type Context, type Figure } from './bench.js';
import { HOSTS, isRunning, PodWatch, SLEEP } from './hosts.js';
import { costOf, mountOwnDisk, type Cost } from './rest-counters.js';
import { startKubernetes } from './rest-kubernetes.js';

const WINDOW_MS = 1_000 * Number(process.env['SKEIN_BENCH_REST_SECONDS'] ?? 60);
/** For the last Events, statuses and first copies to be written. */
const SETTLE_MS = 1_000 * Number(process.env['SKEIN_BENCH_SETTLE_SECONDS'] ?? 40);
const START_MS = 240_000;
const WORKER = 4;
const NAMESPACE = '/api/v1/namespaces/default';

interface Row {
  readonly name: string;
  readonly about: string;
  readonly hasWorker?: boolean;
  /** Replicated volumes, each with a pod of its own on the worker, or else on the first peer. */
  readonly volumes?: number;
  readonly isWritten?: boolean;
  readonly goals: Partial<Cost>;
}

const ROWS: readonly Row[] = [
  { name: 'rest-peers', about: 'three idle peers', goals: { written: 0.05, traffic: 8, cpu: 1 } },
  { name: 'rest-worker', about: 'three idle peers with a worker', hasWorker: true, goals: { written: 0.1 } },
  { name: 'rest-volume', about: 'one unchanged replicated volume', volumes: 1, goals: { written: 0.3 } },
  { name: 'rest-worker-volume', about: 'the same on a worker', hasWorker: true, volumes: 1, goals: { written: 0.3 } },
  { name: 'rest-volume-30', about: '30 unchanged replicated volumes', volumes: 30, goals: { written: 0.3 } },
  { name: 'rest-sync', about: '29 bytes synced every 5 s', volumes: 1, isWritten: true, goals: { written: 5 } },
  { name: 'rest-sync-10', about: 'the same in ten volumes', volumes: 10, isWritten: true, goals: { written: 10 } },
];

const COLUMNS = [
  { key: 'written', what: 'written a day', unit: 'GB', digits: 3 },
  { key: 'flushes', what: 'flushes a day', unit: '', digits: 0 },
  { key: 'traffic', what: 'sent and received a month', unit: 'GB', digits: 1 },
  { key: 'cpu', what: 'CPU, share of one core', unit: '%', digits: 2 },
] as const;

const WRITE = ['sh', '-c', 'while :; do date | dd of=/data/date conv=notrunc,fsync 2>/dev/null; sleep 5; done'];

async function startVolumes(cluster: Cluster, { volumes = 0, isWritten, hasWorker }: Row): Promise<void> {
  const api = await cluster.api(1);
  for (let at = 0; at < volumes; at++) {
    const name = `rest-${at}`;
    await api.call('POST', `${NAMESPACE}/persistentvolumeclaims`, {
      metadata: { name },
      spec: {
        storageClassName: 'skein-replicated',
        accessModes: ['ReadWriteOnce'],
        resources: { requests: { storage: '100Mi' } },
      },
    });
    const volumeMounts = [{ name: 'data', mountPath: '/data' }];
    await api.call('POST', `${NAMESPACE}/pods`, {
      metadata: { name, labels: { app: 'rest' } },
      spec: {
        nodeSelector: { 'kubernetes.io/hostname': `h${hasWorker ? WORKER : 1}` },
        containers: [{ name: 'main', image: 'busybox:skein', command: isWritten ? WRITE : SLEEP, volumeMounts }],
        volumes: [{ name: 'data', persistentVolumeClaim: { claimName: name } }],
      },
    });
  }
  const watch = await PodWatch.open(cluster, 1, 'app=rest');
  await watch
    .until('the pods run', START_MS, (pods) => pods.filter(isRunning).length === volumes)
    .finally(() => watch.close());
}

async function startSkein(cluster: Cluster, row: Row): Promise<number[][]> {
  const [worker] = cluster.agents.splice(HOSTS.length);
  await cluster.startAgents(START_MS);
  if (worker) {
    cluster.agents.push(worker);
    await worker.start('--join', await cluster.agent(1).createToken('--worker'));
    await cluster.ready(WORKER, START_MS);
  }
  if (row.volumes) await startVolumes(cluster, row);
  cluster.closeConnections();
  return cluster.agents.map(({ pid }) => [pid]);
}

/** `start` resolves with the processes of each host. */
async function measure(row: Row, context: Context, start: (cluster: Cluster) => Promise<number[][]>): Promise<Cost[]> {
  const cluster = new Cluster();
  context.defer(() => cluster.forgetLogs());
  context.defer(() => cluster.close());
  await cluster.openHosts(row.hasWorker ? WORKER : HOSTS.length);
  const devices = await Promise.all(cluster.agents.map(({ dataDir }) => mountOwnDisk(dataDir)));
  const processes = await start(cluster);
  await sleep(SETTLE_MS);
  // What the start left in the page cache is not a cost of resting.
  await must('sync', ['--file-system', ...cluster.agents.map(({ dataDir }) => dataDir)]);
  context.log(`counting for ${WINDOW_MS / 1_000} s`);
  const costs = await Promise.all(processes.map((pids, at) => costOf({ device: devices[at] ?? '', pids }, WINDOW_MS)));
  await cluster.close();
  return costs;
}

async function run(row: Row, context: Context): Promise<Figure[]> {
  const ours = await measure(row, context, (cluster) => startSkein(cluster, row));
  const programs = process.env['KUBERNETES_BIN'];
  if (row.volumes || !programs) return figures(row, ours);
  context.log('Kubernetes');
  return figures(row, ours, await measure(row, context, (cluster) => startKubernetes(cluster, programs, context)));
}

function figures({ goals }: Row, costs: readonly Cost[], theirs?: readonly Cost[]): Figure[] {
  return COLUMNS.map(({ key, what, unit, digits }) => {
    const all = costs.map((cost) => round(cost[key], digits));
    const most = (of: readonly Cost[]) =>
      round(Math.max(...of.slice(0, HOSTS.length).map((cost) => cost[key])), digits);
    const atMost = goals[key];
    return {
      what: `${what}, the peer with the most`,
      unit,
      better: 'lower',
      skein: most(costs),
      ...(theirs && { peer: { name: 'Kubernetes', value: most(theirs) } }),
      ...(atMost !== undefined && { goal: { text: `≤ ${atMost} ${unit}`, atMost, of: 'value' } }),
      note: all.map((value, at) => `${at + 1 === WORKER ? 'worker' : `h${at + 1}`}: ${value}`).join(', '),
    };
  });
}

export const rest: readonly Bench[] = ROWS.map((row) => ({
  name: row.name,
  about: `disk writes, traffic and CPU: ${row.about}`,
  hosts: true,
  limitSeconds: (2 * (START_MS + SETTLE_MS + WINDOW_MS)) / 1_000,
  run: (context) => run(row, context),
}));
