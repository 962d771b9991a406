/**
 * What replication costs a database: pgbench on one and on two replicated claims, beside a claim of `skein-local` in the same
 * pool. The databases take turns. All hosts share this machine, so the work of the copy's host counts too.
 */
import { postgres } from '../chaos/postgres.js';
import { container } from '../database/two-claims.js';
import type { Cluster } from '../e2e/harness/cluster.js';
import { eventually } from '../support/eventually.js';
import { median, round, type Bench, type Context, type Figure } from './bench.js';
import { openCluster, settle } from './hosts.js';

const NAMESPACE = '/api/v1/namespaces/default';
const START_MS = 300_000;
/** The interval between copies. A run lasts a multiple of it. */
const SYNC_SECONDS = 5;

interface Run {
  readonly tps: number;
  readonly longestMs: number;
}

const database = (name: string, storageClassName: string, claims: readonly string[]) => ({
  name,
  storageClassName,
  claims,
  runs: [] as Run[],
});
type Database = ReturnType<typeof database>;

export async function inPod(cluster: Cluster, pod: string, script: string): Promise<string> {
  const env = 'export PGHOST=/tmp PGUSER=postgres PATH=$(echo /usr/lib/postgresql/*/bin):$PATH';
  const args = ['exec', pod, '--', 'bash', '-ec', `${env}; ${script}`];
  const { code, stdout, stderr } = await cluster.kubectl(1, args, { timeoutMs: START_MS });
  if (code !== 0) throw new Error(`${script}: ${stdout}${stderr}`);
  return stdout;
}

async function start(cluster: Cluster, { name, storageClassName, claims }: Database): Promise<void> {
  const api = await cluster.api(1);
  const spec = { storageClassName, accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } };
  for (const claim of claims)
    await api.call('POST', `${NAMESPACE}/persistentvolumeclaims`, { metadata: { name: `${name}-${claim}` }, spec });
  const volumeMounts = container.volumeMounts.map((mount) =>
    claims.includes(mount.name) ? mount : { ...mount, name: 'data', subPath: mount.name },
  );
  await api.call('POST', `${NAMESPACE}/pods`, {
    metadata: { name },
    spec: {
      nodeSelector: { 'kubernetes.io/hostname': 'h1' },
      containers: [{ ...container, volumeMounts }],
      volumes: claims.map((claim) => ({ name: claim, persistentVolumeClaim: { claimName: `${name}-${claim}` } })),
    },
  });
  await eventually(`${name} is ready`, START_MS, async () => {
    const { status } = await api.get(`${NAMESPACE}/pods/${name}`);
    return status.containerStatuses?.[0]?.ready;
  });
  await inPod(
    cluster,
    name,
    'until pg_isready; do sleep 1; done; pgbench -iq -s 4; psql -c "vacuum analyze" -c checkpoint',
  );
}

async function measure(cluster: Cluster, { name }: Database, seconds: number): Promise<Run> {
  // The third column of the log is a transaction's time in microseconds.
  const longest = "cut -d' ' -f3 pgbench_log.* | sort -n | tail -1; rm pgbench_log.*";
  const text = await inPod(cluster, name, `cd /dev/shm; pgbench -n -l -c 4 -T ${seconds}; ${longest}`);
  // Otherwise this database would go on writing, and being copied, during the run of the next.
  await inPod(cluster, name, "psql -c 'vacuum analyze' -c checkpoint");
  return { tps: Number(/^tps = (\d+)/m.exec(text)?.[1]), longestMs: Number(text.trim().split('\n').at(-1)) / 1_000 };
}

function figures({ claims, runs }: Database, local: Database): Figure[] {
  const where = claims.length === 1 ? 'one replicated claim' : 'two replicated claims';
  const values = (key: keyof Run) => {
    const [samples = [], theirs = []] = [runs, local.runs].map((all) => all.map((one) => round(one[key])));
    return { skein: median(samples), samples, peer: { name: 'skein-local', value: median(theirs), samples: theirs } };
  };
  return [
    {
      what: `transactions, ${where}`,
      unit: '/s',
      better: 'higher',
      ...values('tps'),
      goal: { text: '≥ 0.9 × skein-local', atLeast: 0.9, of: 'ratio' },
    },
    {
      what: `longest transaction, ${where}`,
      unit: 'ms',
      better: 'lower',
      ...values('longestMs'),
      goal: { text: '≤ 50 ms', atMost: 50, of: 'value' },
    },
  ];
}

async function run(context: Context): Promise<Figure[]> {
  const cluster = await openCluster(context, async (hosts) => postgres.prepare?.(hosts));
  const local = database('local', 'skein-local', ['data']);
  const replicated = [
    database('one', 'skein-replicated', ['data']),
    database('two', 'skein-replicated', ['data', 'wal']),
  ];
  const all = [local, ...replicated];
  await Promise.all(all.map((one) => start(cluster, one)));
  for (let turn = 1; turn <= context.rounds; turn++) {
    for (const one of all) {
      // The last copy of the run before must not be part of this one.
      await settle(2_000 * SYNC_SECONDS);
      one.runs.push(await measure(cluster, one, Math.ceil(context.seconds / SYNC_SECONDS) * SYNC_SECONDS));
      context.log(`round ${turn}, ${one.name}: ${JSON.stringify(one.runs.at(-1))}`);
    }
  }
  return replicated.flatMap((one) => figures(one, local));
}

export const pgbench: Bench = {
  name: 'pgbench',
  about: 'PostgreSQL on one and two replicated claims, beside skein-local',
  hosts: true,
  limitSeconds: 1_200,
  run,
};
