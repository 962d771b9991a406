/** What points cost PostgreSQL with 1 GiB on a replicated claim, and how long a rewind takes. */
import { postgres } from '../chaos/postgres.js';
import { container } from '../database/two-claims.js';
import type { Cluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { eventually } from '../support/eventually.js';
import { median, round, type Bench, type Context, type Figure } from './bench.js';
import { openCluster, settle } from './hosts.js';
import { inPod } from './pgbench.js';

const CLAIM = '/api/v1/namespaces/default/persistentvolumeclaims';
const PATIENCE_MS = 300_000;
/** Gives about 1 GiB of tables and indexes. */
const SCALE = Number(process.env['SKEIN_BENCH_SCALE'] ?? 68);
const POINTS = 12;
const IDLE_MS = 30_000;
const WARM_UP_S = 45;

const statefulSet = {
  metadata: { name: 'db' },
  spec: {
    selector: { matchLabels: { app: 'db' } },
    template: {
      metadata: { labels: { app: 'db' } },
      spec: {
        nodeSelector: { 'kubernetes.io/hostname': 'h1' },
        containers: [
          {
            ...container,
            volumeMounts: container.volumeMounts.map((one) => ({ ...one, name: 'data', subPath: one.name })),
          },
        ],
        volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }],
      },
    },
  },
};

class Database {
  constructor(private readonly cluster: Cluster) {}

  readonly sh = (script: string) => inPod(this.cluster, 'db-0', script);
  readonly kubectl = (...args: string[]) => this.cluster.kubectlMust(1, args, { timeoutMs: PATIENCE_MS });
  readonly set = (points: string) =>
    this.kubectl('annotate', '--overwrite', 'pvc/data', `volumes.skein.dev/points=${points}`);

  skein(...words: string[]): Promise<string> {
    const { program, args, env } = this.cluster
      .agent(1)
      .skein(...words, '-n', 'default', '--kubeconfig', this.cluster.kubeconfig);
    return must(program, args, { env, timeoutMs: PATIENCE_MS });
  }

  async times(): Promise<number[]> {
    const { items } = JSON.parse(await this.skein('volume', 'points', '-o', 'json')) as {
      items: { points: { atMs: number }[] }[];
    };
    return items.flatMap(({ points }) => points.map(({ atMs }) => atMs));
  }

  /** Resolves with the milliseconds from the start of the work until the database answers. */
  async downMs(work: () => Promise<unknown>): Promise<number> {
    const beganMs = performance.now();
    await work();
    await eventually('the database answers', PATIENCE_MS, () => this.sh('psql -c "select 1"'));
    return performance.now() - beganMs;
  }

  async restart(): Promise<void> {
    await this.kubectl('scale', 'statefulset/db', '--replicas=0');
    await this.kubectl('wait', 'pod/db-0', '--for=delete', '--timeout=300s');
    await this.kubectl('scale', 'statefulset/db', '--replicas=1');
  }

  /** Resolves when the copy has all that the database will write by itself. */
  async rest(): Promise<void> {
    await this.sh("psql -c 'vacuum analyze' -c checkpoint");
    const sinceMs = performance.now();
    await eventually('all is copied', PATIENCE_MS, async () => {
      await settle(1_000);
      const metrics = await this.kubectl('get', '--raw', '/api/v1/nodes/h1/proxy/metrics');
      return (
        performance.now() - 1_000 * Number(/^skein_volume_copy_lag_seconds\S* (\S+)/m.exec(metrics)?.[1]) >
        sinceMs + 1_000
      );
    });
  }

  /** All that the writer's host sends meanwhile, also for the cluster itself. */
  async sentMiB(work: () => Promise<unknown>): Promise<number> {
    const read = async () =>
      Number((await this.cluster.lab.exec(1, ['sh', '-c', "awk '/eth0:/ { print $10 }' /proc/net/dev"])).stdout);
    const before = await read();
    await work();
    return ((await read()) - before) / 2 ** 20;
  }

  /** The subvolumes of the writer's pool, each with the last transaction that changed it. */
  async subvolumes(): Promise<string[]> {
    const pool = `${this.cluster.agent(1).dataDir}/volumes/btrfs`;
    return (await this.cluster.lab.exec(1, ['sh', '-c', `sync -f ${pool}; btrfs subvolume list ${pool}`])).stdout.split(
      '\n',
    );
  }
}

async function transactions(db: Database, context: Context): Promise<Figure> {
  const { rounds, seconds } = context;
  const none: number[] = [];
  const many: number[] = [];
  const tps = async () => {
    await db.rest();
    return Number(/^tps = (\d+)/m.exec(await db.sh(`pgbench -n -c 4 -T ${Math.ceil(seconds / 5) * 5}`))?.[1]);
  };
  const without = async () => {
    await db.set('scheduled=0');
    await db.skein('volume', 'points', '--drop', '--yes');
    none.push(await tps());
  };
  const withPoints = async () => {
    // A claim keeps ten points that were asked for, so the others are scheduled ones.
    await db.set('updates=9,scheduled=30,keep=5m');
    while ((await db.times()).length < POINTS) {
      await db.sh('pgbench -n -c 4 -t 100');
      await db.skein('volume', 'points', '--take');
    }
    await db.set('updates=10,scheduled=30,keep=90d');
    many.push(await tps());
  };
  // The rate falls while overwrites split the extents of a new database. So that comes first, and the order alternates.
  await db.sh(`pgbench -n -c 4 -T ${WARM_UP_S}`);
  for (let turn = 1; turn <= rounds; turn++) {
    for (const side of turn % 2 === 1 ? [without, withPoints] : [withPoints, without]) await side();
    context.log(`round ${turn}: ${none.at(-1)} transactions a second without points, and ${many.at(-1)} with them`);
  }
  const peer = { name: 'no points', value: median(none), samples: none };
  const goal = { text: '≥ 0.9 × no points', atLeast: 0.9, of: 'ratio' } as const;
  return {
    what: 'transactions with twelve points',
    unit: '/s',
    better: 'higher',
    skein: median(many),
    samples: many,
    peer,
    goal,
  };
}

async function rewinds(db: Database, { rounds }: Context): Promise<Figure[]> {
  const sent: number[] = [];
  const rewound: number[] = [];
  const restarted: number[] = [];
  await db.rest();
  for (let turn = 1; turn <= rounds; turn++)
    sent.push(round(await db.sentMiB(() => db.skein('volume', 'points', '--take')), 2));
  for (let turn = 1; turn <= rounds; turn++) {
    await db.rest();
    await db.skein('volume', 'points', '--take');
    await db.sh('pgbench -n -c 4 -t 500');
    restarted.push(await db.downMs(() => db.restart()));
    await db.sh('pgbench -n -c 4 -t 500');
    rewound.push(await db.downMs(() => db.skein('rewind', '--to', '0s', '--yes')));
  }
  const extra = rewound.map((ms, at) => round((ms - (restarted[at] ?? NaN)) / 1_000, 1));
  const lower = { better: 'lower' } as const;
  return [
    {
      ...lower,
      what: 'a rewind, beyond a stop and start',
      unit: 's',
      skein: median(extra),
      samples: extra,
      goal: { text: '≤ 5 s', atMost: 5, of: 'value' },
      note: `a stop and start takes ${round((median(restarted) ?? NaN) / 1_000, 1)} s`,
    },
    {
      ...lower,
      what: 'sent for a point',
      unit: 'MiB',
      skein: median(sent),
      samples: sent,
      goal: { text: '≤ 1 MiB', atMost: 1, of: 'value' },
      note: "with the cluster's own traffic meanwhile",
    },
  ];
}

/**
 * The pod stays, but the database is stopped by a signal, so that its own background work ends. This comes before the
 * overwrites, after which the agent moves data for some minutes to reclaim room.
 */
async function idle(db: Database): Promise<Figure> {
  const signal = (name: string) =>
    db.sh(`for one in /proc/[0-9]*; do if grep -qx postgres $one/comm; then kill -${name} \${one#/proc/}; fi; done`);
  await db.rest();
  await signal('STOP');
  await db.set('scheduled=30,keep=5m');
  await settle(IDLE_MS);
  const before = await db.subvolumes();
  await settle(IDLE_MS);
  const changed = (await db.subvolumes()).filter((line) => !before.includes(line)).length;
  await db.set('scheduled=0');
  await signal('CONT');
  const goal = { text: 'none', atMost: 0, of: 'value' } as const;
  return {
    what: 'new points and changed subvolumes of an idle volume',
    unit: '',
    better: 'lower',
    skein: changed,
    goal,
    note: 'in three intervals',
  };
}

async function run(context: Context): Promise<Figure[]> {
  const cluster = await openCluster(context, async (hosts) => postgres.prepare?.(hosts));
  const [api, db] = [await cluster.api(1), new Database(cluster)];
  const spec = {
    storageClassName: 'skein-replicated',
    accessModes: ['ReadWriteOnce'],
    resources: { requests: { storage: '3Gi' } },
  };
  await api.call('POST', CLAIM, { metadata: { name: 'data' }, spec });
  await db.set('scheduled=0');
  await api.call('POST', '/apis/apps/v1/namespaces/default/statefulsets', statefulSet);
  await db.downMs(() => Promise.resolve());
  await db.sh(`pgbench -iq -s ${SCALE}`);
  return [await idle(db), ...(await rewinds(db, context)), await transactions(db, context)];
}

export const points: Bench = {
  name: 'points',
  about: 'points and rewinds of PostgreSQL with 1 GiB',
  hosts: true,
  limitSeconds: 1_800,
  run,
};
