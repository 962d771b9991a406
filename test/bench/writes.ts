/**
 * 2.8 KB writes with 1, 16 and 64 connections through one peer of three: ConfigMaps (CRDT documents) and Pods (registers)
 * through the whole API pipeline over TLS, beside raw puts into etcd without TLS. Both force every write to the disk. Measured
 * after a warm-up: etcd is compiled before it runs, skein while it runs. The two take turns, so that both meet the machine
 * in the same mood; the figures are those of the middle round.
 */
import type { Cluster } from '../e2e/harness/cluster.js';
import { round, type Bench, type Context, type Figure } from './bench.js';
import { Etcd, etcdInstalled } from './etcd.js';
import { HttpsSender } from './https-sender.js';
import { credentials, HOSTS, openCluster, settle } from './hosts.js';
import { fullSpeed, type RateReport, type Send } from './load.js';
import { cpuMsOf } from './process-usage.js';

const BYTES = 2_800;
const MOST_CONNECTIONS = 64;
const CONNECTIONS = [1, 16, MOST_CONNECTIONS] as const;
const PLACES = ['leader', 'follower'] as const;
type Place = (typeof PLACES)[number];
/** Writes through each peer before anything is measured: until then most of the agents' code runs uncompiled. */
const WARM_UP = 10_000;

/** The body in two halves around the object's name, so that the load spends no time on making it. */
type Template = readonly [before: string, after: string];

function template(object: { metadata: { name: string } }, fill: (text: string) => object): Template {
  const padding = BYTES - JSON.stringify({ ...object, ...fill('') }).length;
  const [before = '', after = ''] = JSON.stringify({ ...object, ...fill('x'.repeat(padding)) }).split('NAME');
  return [before, after];
}

export const CONFIG_MAP = template(
  { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'NAME' } } as { metadata: { name: string } },
  (text) => ({
    data: { content: text },
  }),
);

/** A pod that no scheduler takes, of the size that a real one has. */
export const POD = template(
  { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'NAME' } } as { metadata: { name: string } },
  (text) => ({
    spec: {
      schedulerName: 'nobody',
      containers: [{ name: 'main', image: 'busybox:skein', env: [{ name: 'CONTENT', value: text }] }],
    },
  }),
);

export async function skeinSenders(
  cluster: Cluster,
  host: number,
  path: string,
  [before, after]: Template,
  count: number,
) {
  const endpoint = { host: cluster.agent(host).address, port: 6443, tls: await credentials(cluster.kubeconfig) };
  const connections = Array.from({ length: count }, () => new HttpsSender(endpoint));
  // On a busy machine 64 handshakes take longer than the whole measurement, and no write would end in it.
  await Promise.all(connections.map((connection) => connection.connect()));
  const senders = connections.map((connection): Send => async (number) => {
    const status = await connection.post(path, `${before}w-${number}${after}`);
    if (status !== 201) throw new Error(`status ${status}`);
  });
  return { senders, close: () => connections.forEach((connection) => connection.close()) };
}

interface Measured extends RateReport {
  /** CPU time of all three members for one write, in milliseconds: tells of the cost also on a busy machine. */
  readonly cpuMs: number;
}

async function rateOf(context: Context, senders: readonly Send[], pids: readonly number[], next: () => number) {
  const beforeMs = await cpuMsOf(pids);
  const first = next();
  const rate = await fullSpeed(senders, context.seconds, next);
  const count = next() - first - 1;
  return { ...rate, cpuMs: ((await cpuMsOf(pids)) - beforeMs) / count } satisfies Measured;
}

/** The same number of connections to the member that orders writes, and to another. */
interface Target {
  readonly pids: readonly number[];
  readonly senders: Readonly<Record<Place, readonly Send[]>>;
}

const otherThan = (leader: number) => HOSTS.find((host) => host !== leader) ?? 1;

async function etcdTarget(context: Context, cluster: Cluster): Promise<Target | undefined> {
  if (!(await etcdInstalled())) return undefined;
  const etcd = new Etcd(cluster.lab, HOSTS);
  context.defer(() => etcd.stop());
  await etcd.start();
  await settle();
  const leader = (await etcd.leader()) ?? 1;
  const value = Buffer.alloc(BYTES, 'x');
  const sendersAt = (host: number) =>
    Array.from({ length: MOST_CONNECTIONS }, (): Send => {
      const client = etcd.client(host);
      context.defer(() => Promise.resolve(client.close()));
      return (number) => client.put(`/bench/configmaps/w-${number}`, value);
    });
  return { pids: etcd.pids, senders: { leader: sendersAt(leader), follower: sendersAt(otherThan(leader)) } };
}

async function skeinTarget(context: Context, cluster: Cluster, path: string, body: Template): Promise<Target> {
  const leader = await cluster.holder('api', 1);
  const sendersAt = async (host: number) => {
    const { senders, close } = await skeinSenders(cluster, host, path, body, MOST_CONNECTIONS);
    context.defer(() => Promise.resolve(close()));
    return senders;
  };
  const senders = { leader: await sendersAt(leader), follower: await sendersAt(otherThan(leader)) };
  return { pids: cluster.agents.map(({ pid }) => pid), senders };
}

const describe = ({ perSecond, p50Ms, p99Ms, cpuMs, failed, error }: Measured) =>
  [
    `${perSecond.toFixed(0)}/s, p50 ${p50Ms.toFixed(1)} ms, p99 ${p99Ms.toFixed(1)} ms, CPU ${cpuMs.toFixed(2)} ms a write`,
    ...(failed > 0 ? [`${failed} failed: ${error}`] : []),
  ].join(', ');

function figures(kind: string, where: string, count: number, mine: Measured, theirs: Measured | undefined): Figure[] {
  const what = `${kind} of 2.8 KB, ${count} connection${count > 1 ? 's' : ''}, through the ${where}`;
  const times = ({ p50Ms, p99Ms, cpuMs, failed }: Measured) =>
    `p50 ${round(p50Ms, 1)} ms, p99 ${round(p99Ms, 1)} ms, CPU ${round(cpuMs, 2)} ms a write` +
    (failed > 0 ? `, ${failed} failed` : '');
  const rate: Figure = {
    what,
    unit: '/s',
    better: 'higher',
    skein: round(mine.perSecond),
    ...(theirs ? { peer: { name: 'etcd', value: round(theirs.perSecond) } } : {}),
    ...(count > 1 ? { goal: { text: '≥ 0.8 × etcd', atLeast: 0.8, of: 'ratio' as const } } : {}),
    note: times(mine) + (theirs ? `; etcd ${times(theirs)}` : ''),
  };
  if (count > 1) return [rate];
  const p50: Figure = {
    what: `${what}: p50`,
    unit: 'ms',
    better: 'lower',
    skein: round(mine.p50Ms, 2),
    ...(theirs ? { peer: { name: 'etcd', value: round(theirs.p50Ms, 2) } } : {}),
    goal: { text: '≤ 3 ms', atMost: 3, of: 'value' },
  };
  return [rate, p50];
}

async function warmUp({ senders }: Target, next: () => number): Promise<void> {
  for (const where of PLACES) {
    let left = WARM_UP;
    await Promise.all(
      senders[where].slice(0, 16).map(async (send) => {
        while (left-- > 0) await send(next());
      }),
    );
  }
}

/** The round with the middle rate, and the failures of all. */
function middleOf(rounds: readonly Measured[]): Measured | undefined {
  const middle = rounds.toSorted((a, b) => a.perSecond - b.perSecond)[rounds.length >> 1];
  return middle && { ...middle, failed: rounds.reduce((sum, { failed }) => sum + failed, 0) };
}

async function run(context: Context): Promise<Figure[]> {
  const cluster = await openCluster(context);
  let number = 0;
  const next = () => number++;
  const etcd = await etcdTarget(context, cluster);
  if (etcd) await warmUp(etcd, next);
  const kinds = [
    { kind: 'ConfigMaps', path: '/api/v1/namespaces/default/configmaps', body: CONFIG_MAP },
    { kind: 'Pods', path: '/api/v1/namespaces/default/pods', body: POD },
  ];
  const all: Figure[] = [];
  for (const { kind, path, body } of kinds) {
    const skein = await skeinTarget(context, cluster, path, body);
    await warmUp(skein, next);
    for (const { where, count } of PLACES.flatMap((place) =>
      CONNECTIONS.map((each) => ({ where: place, count: each })),
    )) {
      const turn = async (name: string, { senders, pids }: Target) => {
        const rate = await rateOf(context, senders[where].slice(0, count), pids, next);
        context.log(`${name}, ${where}, ${count}: ${describe(rate)}`);
        // What one does afterwards is not to slow the other down.
        await settle(600);
        return rate;
      };
      const [mine, theirs]: [Measured[], Measured[]] = [[], []];
      while (mine.length < context.rounds) {
        mine.push(await turn(`skein, ${kind}`, skein));
        if (etcd) theirs.push(await turn('etcd', etcd));
      }
      const middle = middleOf(mine);
      if (middle) all.push(...figures(kind, where, count, middle, middleOf(theirs)));
    }
  }
  return all;
}

export const writes: Bench = {
  name: 'writes',
  about: '2.8 KB ConfigMaps and Pods with 1, 16 and 64 connections, through the leader and a follower, beside etcd',
  hosts: true,
  limitSeconds: 1_500,
  run,
};
