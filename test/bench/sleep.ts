/** What sleep costs and saves on one host, with Docker and then with containerd. `SKEIN_E2E_RUNTIME` chooses one. */
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Cluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { Lab } from '../e2e/harness/lab.js';
import { loadPostgres, notesProject, randomArrivals, request, SERVE, Sleepers, until } from '../e2e/harness/sleep.js';
import { median, round, type Bench, type Context, type Figure } from './bench.js';
import { CpuAccounts } from './cpu-accounts.js';
import { costOf, mountOwnDisk } from './rest-counters.js';

const SERVICES = Number(process.env['SKEIN_BENCH_SLEEPERS'] ?? 50);
const SLEEPS = Number(process.env['SKEIN_BENCH_SLEEPS'] ?? 200);
const REST_MS = Number(process.env['SKEIN_BENCH_REST_SECONDS'] ?? 60) * 1000;
const PORTS = Array.from({ length: SERVICES }, (_, index) => 30_000 + index);
const [PLAIN_PORT, AWAKE_PORT, NOTES_PORT] = [31_000, 31_001, 8001];

const lower = (what: string, unit: string, skein: number | undefined, more: Partial<Figure> = {}): Figure => ({
  what,
  unit,
  skein,
  better: 'lower',
  ...more,
});
const atMost = (limit: number, unit = '') => ({
  goal: { text: `≤ ${limit} ${unit}`.trim(), atMost: limit, of: 'value' as const },
});

async function medianOf<T>(items: readonly T[], measure: (item: T) => Promise<number>): Promise<number | undefined> {
  const samples: number[] = [];
  for (const item of items) samples.push(await measure(item));
  return median(samples);
}

/** Of the engine, the agent, their programs and all containers. Memory is the proportional set size. */
async function restOf(cluster: Cluster, accounts: CpuAccounts, device: string) {
  const beforeMs = await accounts.spentMs();
  const { written } = await costOf({ device, pids: [cluster.agent(1).pid] }, REST_MS);
  const cpu = (((await accounts.spentMs()) - beforeMs) / REST_MS) * 100;
  const memory = new Map<string, number>();
  for (const pid of await accounts.pids()) {
    const read = (file: string) => readFile(`/proc/${pid}/${file}`, 'utf8').catch(() => '');
    const [name, kiB] = [(await read('comm')).trim(), /^Pss: +(\d+)/m.exec(await read('smaps_rollup'))?.[1] ?? 0];
    memory.set(name, (memory.get(name) ?? 0) + Number(kiB) / 1024);
  }
  return { cpu, written, memory };
}

type Rest = Awaited<ReturnType<typeof restOf>>;

function restFigures(without: Rest, { cpu, written, memory }: Rest): Figure[] {
  const each = [...memory].map(([name, miB]) => [name, (miB - (without.memory.get(name) ?? 0)) / SERVICES] as const);
  const note = each.flatMap(([name, miB]) => (Math.abs(miB) < 0.1 ? [] : `${name} ${round(miB, 1)}`)).join(', ');
  const total = each.reduce((sum, [, miB]) => sum + miB, 0);
  return [
    lower(`memory for each of ${SERVICES} sleeping services`, 'MiB', total, { note, ...atMost(3, 'MiB') }),
    lower('idle CPU with them', '%', cpu, { peer: { name: 'without', value: without.cpu } }),
    lower('disk writes with them', 'GB/day', written, { peer: { name: 'without', value: without.written } }),
  ];
}

/** Creates and starts the same container without a network, as a wake does. */
async function engineStartMs({ lab }: Cluster, index: number): Promise<number> {
  const ctr = ['--address', lab.containerdAddress(1), '--namespace', 'skein', 'run', '--detach', '--null-io'];
  const group = `--cgroup=/skein-lab-${lab.name}/h1/own-${index}`;
  const beganMs = performance.now();
  if (lab.runtime === 'docker') await lab.docker(1, 'run', '-d', '--network=none', 'busybox:1.36', 'sh', '-c', SERVE);
  else await must('ctr', [...ctr, group, 'docker.io/library/busybox:1.36', `${lab.name}-${index}`, 'sh', '-c', SERVE]);
  return performance.now() - beganMs;
}

/** The two servers take turns, so that both meet the same noise. */
async function awakeFigures(pods: Sleepers, { seconds, rounds }: Context): Promise<Figure[]> {
  const container = { command: ['sh', '-c', `mkdir /w; truncate -s 200M /w/large; ${SERVE}`] };
  await pods.add('plain', { port: PLAIN_PORT, container, annotations: {} });
  await pods.add('awake', { port: AWAKE_PORT, container });
  const serverAt = (port: number) => ({ url: pods.url(port), ms: [] as number[], rates: [] as number[] });
  const [plain, awake] = [serverAt(PLAIN_PORT), serverAt(AWAKE_PORT)];
  for (const { url } of [plain, awake]) await until(() => request(url));
  for (const endMs = performance.now() + seconds * 1000; performance.now() < endMs;)
    for (const { url, ms } of [plain, awake]) ms.push((await request(url)).firstByteMs);
  const curl = ['-sf', '--noproxy', '*', '-o', '/dev/null', '-w', '%{speed_download}'];
  for (let turn = 0; turn < 3 * rounds; turn++)
    for (const { url, rates } of [plain, awake]) rates.push(Number(await must('curl', [...curl, `${url}large`])) / 1e6);
  const beside = (samples: number[]) => ({ peer: { name: 'without the annotation', value: median(samples) } });
  return [
    lower('first byte while awake', 'ms', median(awake.ms), beside(plain.ms)),
    {
      what: 'throughput while awake',
      unit: 'MB/s',
      better: 'higher',
      skein: median(awake.rates),
      ...beside(plain.rates),
    },
  ];
}

async function deployNotes(cluster: Cluster): Promise<void> {
  const directory = join(cluster.agent(1).dataDir, '../notes');
  await mkdir(directory);
  const files = notesProject('notes', NOTES_PORT, { volume: 'storage_class: skein-directory' });
  for (const [name, text] of Object.entries(files)) await writeFile(join(directory, name), text);
  const { program, args, env } = cluster
    .agent(1)
    .skein('up', '--project-directory', directory, '--kubeconfig', cluster.kubeconfig);
  await must(program, args, { env, timeoutMs: 300_000 });
}

async function databaseFigure(cluster: Cluster): Promise<Figure> {
  const notes = new Sleepers(cluster, 'notes');
  await notes.asleep();
  const [woken, awake] = [await request(notes.url(NOTES_PORT)), await request(notes.url(NOTES_PORT))];
  const log = await cluster.kubectlMust(1, ['-n', 'notes', 'logs', 'db-0', '--timestamps']);
  const timeOf = (text: string) =>
    Date.parse(
      log
        .split('\n')
        .find((line) => line.includes(text))
        ?.split(' ')[0] ?? '',
    );
  const ownMs = Math.round(timeOf('ready to accept') - timeOf('start.sh begins') + awake.firstByteMs);
  const peer = { name: "PostgreSQL's start and the request", value: ownMs };
  return lower('a web service that wakes its PostgreSQL', 'ms', woken.firstByteMs, {
    peer,
    ...atMost(ownMs + 1_000, 'ms'),
  });
}

async function measure(context: Context, runtime: string): Promise<Figure[]> {
  const cluster = new Cluster(new Lab(runtime));
  context.defer(() => cluster.close().then(() => cluster.forgetLogs()));
  await cluster.openHosts(1);
  const device = await mountOwnDisk(cluster.agent(1).dataDir);
  await loadPostgres(cluster, [1]);
  await cluster.startAgents();
  const [pods, accounts] = [new Sleepers(cluster), new CpuAccounts(cluster, [1])];
  await accounts.include();
  const count = Math.min(2 * context.rounds + 1, Math.floor(SERVICES / 2));
  const [routed, published] = [PORTS.slice(0, count), PORTS.slice(count, 2 * count)];
  for (const port of routed) await pods.addIngress(`web-${port}`);
  // The first window only lets the machine settle.
  const rest = () => restOf(cluster, accounts, device).then(() => restOf(cluster, accounts, device));
  const without = await rest();

  context.log(`${runtime}: ${SERVICES} services fall asleep`);
  for (const port of PORTS) await pods.add(`web-${port}`, { port });
  await pods.asleep();
  const figures = restFigures(without, await rest());
  const byIngress = await medianOf(
    routed,
    async (port) => (await request(pods.url(80), `web-${port}.test`)).firstByteMs,
  );
  const byPort = await medianOf(published, async (port) => (await request(pods.url(port))).firstByteMs);
  const peer = { name: "the engine's start", value: await medianOf(routed, (port) => engineStartMs(cluster, port)) };
  figures.push(
    lower('first byte by Ingress', 'ms', byIngress, { peer, ...atMost(500, 'ms') }),
    lower('first byte by published port', 'ms', byPort, { peer, ...atMost(500, 'ms') }),
    ...(await awakeFigures(pods, context)),
  );

  context.log(`${runtime}: random arrivals`);
  await deployNotes(cluster);
  const { sleeps, requests, failures } = await randomArrivals(
    PORTS.map((port) => pods.url(port)),
    SLEEPS,
  );
  const note = [`${requests} requests, ${sleeps} sleeps`, ...failures.slice(0, 1)].join('; ');
  figures.push(lower('failed requests', '', failures.length, { note, ...atMost(0) }), await databaseFigure(cluster));
  await cluster.close();
  return figures.map((figure) => ({ ...figure, what: `${runtime}: ${figure.what}` }));
}

export const sleep: Bench = {
  name: 'sleep',
  about: 'sleeping pods: time to wake, failed requests and cost at rest, on Docker and containerd',
  hosts: true,
  limitSeconds: 3_000,
  async run(context) {
    const figures: Figure[] = [];
    for (const runtime of process.env['SKEIN_E2E_RUNTIME']?.split(',') ?? ['docker', 'containerd'])
      figures.push(...(await measure(context, runtime)));
    return figures;
  },
};
