/**
 * What a witness needs: it is the majority beside the last of two machines, once without a limit and once in a cgroup of 80 MB. Its
 * Node.js is a copy that nobody else has read, so that the program's code counts too, as on a machine of its own.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { chmod, mkdir, readFile, rmdir, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { ALLOCATOR } from '../../src/platform/host/frugal-memory.js';
import { MAIN } from '../e2e/harness/agent.js';
import { Cluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { eventually } from '../support/eventually.js';
import { quantile, round, type Bench, type Context, type Figure } from './bench.js';
import { SteadyLoad } from './load.js';
import { CONFIG_MAP, skeinSenders } from './writes.js';

const LIMIT_BYTES = 80e6;
const OBJECTS = 2_000;
/** As many as 40 volumes need. */
const RENEWALS_PER_SECOND = 20;
const WINDOW_MS = 30_000;
const LEASES = '/apis/coordination.k8s.io/v1/namespaces/default/leases';
const CONFIG_MAPS = '/api/v1/namespaces/default/configmaps';

async function memoryGroup(limitBytes: number | undefined): Promise<string> {
  const own = /^\d+:memory:(.*)$/m.exec(await readFile('/proc/self/cgroup', 'utf8'))?.[1];
  const group = join(
    '/sys/fs/cgroup',
    own === undefined ? '' : `memory${own}`,
    `skein-witness-${process.pid}-${limitBytes ?? 'free'}`,
  );
  await mkdir(group);
  if (limitBytes === undefined) return group;
  // Of both versions of cgroups.
  const settings = {
    'memory.limit_in_bytes': limitBytes,
    'memory.swappiness': 0,
    'memory.max': limitBytes,
    'memory.swap.max': 0,
  };
  for (const [name, value] of Object.entries(settings)) {
    if (existsSync(join(group, name))) await writeFile(join(group, name), String(value));
  }
  return group;
}

/** On the third host; resolves with its process id. */
async function startThirdSite(context: Context, cluster: Cluster, limitBytes: number | undefined): Promise<number> {
  const agent = cluster.agent(3);
  const node = join(dirname(agent.dataDir), 'node');
  await must('dd', [`if=${process.execPath}`, `of=${node}`, 'bs=1M', 'oflag=direct', 'status=none']);
  await chmod(node, 0o755);
  const group = await memoryGroup(limitBytes);
  context.defer(() => rmdir(group));
  const token = await cluster.agent(1).createToken();
  const { program, args, env } = cluster.lab.commandOn(3, [
    node,
    MAIN,
    'agent',
    ...agent.flags(),
    '--witness',
    '--join',
    token,
  ]);
  const child = spawn('sh', ['-c', 'echo $$ >"$0/cgroup.procs" && exec "$@"', group, program, ...args], {
    env: { ...process.env, ...ALLOCATOR, ...env },
    stdio: 'ignore',
  });
  const gone = once(child, 'exit');
  context.defer(() => {
    child.kill('SIGKILL');
    return gone;
  });
  const api = await cluster.api(1);
  await eventually(
    'the witness is registered',
    60_000,
    async () => (await api.get('/skein/v1/status')).registered.length === 3,
  );
  const members = (await readFile(join(group, 'cgroup.procs'), 'utf8')).split('\n');
  if (!members.includes(String(child.pid))) throw new Error('the witness is not in its cgroup');
  return child.pid ?? 0;
}

async function openPair(context: Context): Promise<Cluster> {
  const cluster = new Cluster();
  context.defer(() => cluster.forgetLogs());
  context.defer(() => cluster.close());
  await cluster.openHosts(3);
  await cluster.agent(1).start();
  await cluster.ready(1);
  await cluster.agent(2).start('--join', await cluster.agent(1).createToken());
  await cluster.ready(2);
  return cluster;
}

async function fill(cluster: Cluster): Promise<void> {
  const { senders, close } = await skeinSenders(cluster, 1, CONFIG_MAPS, CONFIG_MAP, 4);
  let left = OBJECTS;
  await Promise.all(
    senders.map(async (send) => {
      while (left > 0) await send(left--);
    }),
  );
  close();
}

async function measure(context: Context, limitBytes: number | undefined) {
  const cluster = await openPair(context);
  const pid = await startThirdSite(context, cluster, limitBytes);
  await fill(cluster);
  await cluster.agent(2).kill();
  const api = await cluster.api(1);
  const lease = (number: number) => ({ metadata: { name: 'renewed' }, spec: { leaseTransitions: number } });
  await api.call('POST', LEASES, lease(0));
  const field = async (file: string, name: string) =>
    Number(new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(await readFile(`/proc/${pid}/${file}`, 'utf8'))?.[1]);
  const readBefore = await field('io', 'read_bytes');
  const times: number[] = [];
  const load = new SteadyLoad(async (number) => {
    const beganMs = performance.now();
    await api.patch(`${LEASES}/renewed`, lease(number + 1));
    times.push(performance.now() - beganMs);
  }, RENEWALS_PER_SECOND);
  await sleep(WINDOW_MS);
  const { sent, failed } = await load.stop();
  const megabytes = async (name: string) => round(((await field('status', name)) * 1024) / 1e6);
  const [own, resident] = [await megabytes('RssAnon'), await megabytes('VmRSS')];
  const read = round(((await field('io', 'read_bytes')) - readBefore) / 1e6, 1);
  await cluster.close();
  return { sent, failed, own, resident, read, p99: round(quantile(times, 0.99) ?? 0, 1) };
}

async function run(context: Context): Promise<Figure[]> {
  const [free, limited] = [await measure(context, undefined), await measure(context, LIMIT_BYTES)];
  const figure = (what: string, of: keyof typeof free, unit: string): Figure => ({
    what: `witness within 80 MB: ${what}`,
    unit,
    better: 'lower',
    skein: limited[of],
    peer: { name: 'no limit', value: free[of] },
  });
  return [
    {
      ...figure('failed renewals of a Lease', 'failed', ''),
      goal: { text: 'none', atMost: 0, of: 'value' },
      note: `of ${limited.sent}`,
    },
    figure('a renewal, p99', 'p99', 'ms'),
    figure('resident memory', 'resident', 'MB'),
    figure('of that, not the code of Node.js', 'own', 'MB'),
    figure('read from the disk meanwhile', 'read', 'MB'),
  ];
}

export const witness: Bench = {
  name: 'witness',
  about: 'a witness in 80 MB of memory as the majority beside one machine, beside one without a limit',
  hosts: true,
  limitSeconds: 360,
  run,
};
