/** How long the commands take that people type all day: beside Docker Compose, among many projects, and from afar. */
import { once } from 'node:events';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Cluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { commandLine, MAIN } from '../e2e/harness/program.js';
import { median, round, type Bench, type Context, type Figure } from './bench.js';
import { settle, SLEEP } from './hosts.js';

const DOCKER_COMPOSE = process.env['DOCKER_COMPOSE'] ?? 'docker-compose';
const PROJECTS = 60;
const ROUND_TRIP_MS = 50;

/** Resolves with the milliseconds that a command line has taken in that project. */
type Type = (directory: string, line: string) => Promise<number>;

function timed([program, ...first]: readonly [string, ...string[]], env: Record<string, string>): Type {
  return async (cwd, line) => {
    const beganMs = performance.now();
    await must(program, [...first, ...line.split(' ')], { cwd, env, timeoutMs: 120_000 });
    return round(performance.now() - beganMs);
  };
}

async function openHost(context: Context) {
  const cluster = new Cluster();
  const home = await mkdtemp(join(tmpdir(), 'skein-bench-'));
  context.defer(() => rm(home, { recursive: true, force: true }));
  context.defer(() => cluster.forgetLogs());
  context.defer(() => cluster.close());
  await cluster.lab.up(1, '--docker-net');
  await cluster.useHosts([1]);
  await cluster.startAgents();
  async function project(name: string, count: number): Promise<string> {
    const service = { image: 'busybox:skein', restart: 'always', init: true, command: SLEEP };
    const services = Object.fromEntries(Array.from({ length: count }, (_, at) => [`s${at + 1}`, service]));
    await mkdir(join(home, name));
    await writeFile(join(home, name, 'compose.yaml'), JSON.stringify({ services }));
    return join(home, name);
  }
  const env = { HOME: home, DOCKER_HOST: cluster.lab.dockerHost(1), KUBECONFIG: cluster.kubeconfig };
  return { cluster, project, env, skein: timed(commandLine(MAIN), env) };
}

/** One round, with the most that each line may take as a multiple of Docker Compose's time. */
const roundOf = (count: number): [what: string, line: string, atMost: number][] => [
  ['the first `up`', 'up -d', count > 2 ? 0.5 : 1],
  ['`--help`', '--help', 1.5],
  ['`ps`', 'ps', 1.5],
  ['`exec true`', 'exec -T s1 true', 1.5],
  ['`logs --tail 10`', 'logs --tail 10', 1.5],
  ['`up` without a change', 'up -d', 1],
  ['`restart` of one service', 'restart s1', 1],
  ['`down`', 'down', 1],
];

async function besideCompose(context: Context): Promise<Figure[]> {
  const { project, env, skein } = await openHost(context);
  const programs = [skein, timed([DOCKER_COMPOSE], env)];
  const figures: Figure[] = [];
  for (const count of [2, 20]) {
    const directory = await project(`of${count}`, count);
    const rows = roundOf(count).map(([what, line, atMost]) => ({ what, line, atMost, times: [[], []] as number[][] }));
    for (let number = 1; number <= context.rounds; number++) {
      for (const [at, type] of programs.entries()) {
        for (const { line, times } of rows) {
          times[at]?.push(await type(directory, line));
          await settle(line === 'up -d' ? 1_000 : 200);
        }
      }
      context.log(`${count} services, round ${number}`);
    }
    for (const { what, atMost, times } of rows) {
      const [samples = [], theirs = []] = times;
      figures.push({
        what: `${what}, ${count} services`,
        unit: 'ms',
        better: 'lower',
        skein: median(samples),
        samples,
        peer: { name: 'Docker Compose', value: median(theirs), samples: theirs },
        goal: { text: `≤ ${atMost} × Docker Compose`, atMost, of: 'ratio' },
      });
    }
  }
  return figures;
}

/** Resolves with the URL of a port that leads to the API, with the delays of a distant one, also that of connecting. */
async function distant(context: Context, address: string): Promise<string> {
  const sockets = new Set<Socket>();
  function pass(from: Socket, to: Socket): void {
    const later = (act: () => unknown) => setTimeout(act, ROUND_TRIP_MS / 2);
    sockets.add(from.setNoDelay());
    from.on('data', (bytes) => later(() => to.write(bytes))).on('error', () => undefined);
    from.on('close', () => later(() => (sockets.delete(from), to.end())));
  }
  const server = createServer({ pauseOnConnect: true }, (near) => {
    setTimeout(() => {
      const far = connect(6443, address);
      pass(near.resume(), far);
      pass(far, near);
    }, ROUND_TRIP_MS);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  context.defer(() => Promise.resolve((server.close(), sockets.forEach((one) => one.destroy()))));
  return `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

const EVERYDAY = [
  'ps',
  'ls',
  'status',
  'history',
  'get pods -A',
  'volume list',
  'logs --tail 10',
  'exec -T s1 true',
  'up -d',
  'restart s1',
  'stop s1',
  'start s1',
];

async function everyday(context: Context): Promise<Figure[]> {
  const { cluster, project, skein } = await openHost(context);
  const directory = await project('shop', 2);
  const server = await distant(context, cluster.agent(1).address);
  const figures: Figure[] = [];
  async function measure(where: string, lineOf = (line: string) => line): Promise<void> {
    await settle();
    const rows = EVERYDAY.map((line) => ({ line, samples: [] as number[] }));
    for (let number = 1; number <= context.rounds; number++)
      for (const { line, samples } of rows) samples.push(await skein(directory, lineOf(line)));
    for (const { line, samples } of rows)
      figures.push({ what: `\`${line}\`, ${where}`, unit: 'ms', better: 'lower', skein: median(samples), samples });
    context.log(where);
  }
  await skein(directory, 'up');
  await measure('1 project');
  await measure(`${ROUND_TRIP_MS} ms away`, (line) => line.replace(/^(volume )?\w+/, `$& --server ${server}`));
  const others = Array.from({ length: PROJECTS - 1 }, (_, at) => `other${at}`).values();
  const deployOthers = async () => {
    for (const name of others) await skein(await project(name, 1), 'up');
  };
  await Promise.all(Array.from({ length: 4 }, deployOthers));
  await measure(`${PROJECTS} projects`);
  return figures;
}

export const commands: readonly Bench[] = [
  {
    name: 'compose',
    about: 'up, ps, exec, logs, restart and down with 2 and 20 services, beside Docker Compose on the same host',
    hosts: true,
    limitSeconds: 600,
    run: besideCompose,
  },
  {
    name: 'commands',
    about: `everyday commands with 1 and ${PROJECTS} projects, and from ${ROUND_TRIP_MS} ms away`,
    hosts: true,
    limitSeconds: 600,
    run: everyday,
  },
];
