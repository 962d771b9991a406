/** Pods from the request until they run, and until they are gone; beside Swarm and `docker run` with the same image. */
import { spawnSync } from 'node:child_process';
import type { Cluster } from '../e2e/harness/cluster.js';
import { median, round, type Bench, type Context, type Figure } from './bench.js';
import { HostContainerds } from '../e2e/harness/containerd.js';
import { CpuAccounts } from './cpu-accounts.js';
import {
  deployment,
  DEPLOYMENTS,
  HOSTS,
  isRunning,
  openCluster,
  PodWatch,
  settle,
  startAgents,
  stopAgents,
  SLEEP,
} from './hosts.js';
import { Swarm } from './swarm.js';

const REPLICAS = 30;
const SINGLES = 5;
const PODS = '/api/v1/namespaces/default/pods';

/** Seconds of each round; `work` is CPU time. */
class Times {
  readonly one: number[] = [];
  readonly up: number[] = [];
  readonly work: number[] = [];
  readonly down: number[] = [];

  toString(): string {
    const last = (values: readonly number[]) => values.at(-1)?.toFixed(2);
    return `one ${last(this.one)} s, ${REPLICAS} up ${last(this.up)} s (${last(this.work)} s of CPU), down ${last(this.down)} s`;
  }
}

const since = (beganMs: number, endMs = performance.now()) => round((endMs - beganMs) / 1000, 2);

/** `gone` resolves when no host has a container of them. */
async function skeinRound(cluster: Cluster, times: Times, gone: () => Promise<void>): Promise<void> {
  const accounts = new CpuAccounts(cluster, HOSTS);
  await accounts.include();
  const api = await cluster.api(2);
  const watch = await PodWatch.open(cluster, 2, 'app=bench');
  const until = (what: string, count: number) =>
    watch.until(what, 60_000, (pods) => (count === 0 ? pods.length === 0 : pods.filter(isRunning).length >= count));
  try {
    const singles: number[] = [];
    for (let number = 1; number <= SINGLES; number++) {
      const { metadata, spec } = deployment('bench', 1).spec.template;
      let beganMs = performance.now();
      await api.call('POST', PODS, { apiVersion: 'v1', kind: 'Pod', metadata: { ...metadata, name: 'one' }, spec });
      singles.push(since(beganMs, await until('the pod runs', 1)));
      beganMs = performance.now();
      await api.call('DELETE', `${PODS}/one`);
      await until('the pod is gone', 0);
      await settle(500);
    }
    times.one.push(median(singles) ?? 0);
    const before = await accounts.spentMs();
    let beganMs = performance.now();
    await api.call('POST', DEPLOYMENTS, deployment('bench', REPLICAS));
    times.up.push(since(beganMs, await until('all replicas run', REPLICAS)));
    await settle();
    times.work.push(since(before, await accounts.spentMs()));
    beganMs = performance.now();
    await api.call('DELETE', `${DEPLOYMENTS}/bench`);
    await until('all replicas are gone', 0);
    // The API forgets pods without a grace period at once.
    await gone();
    times.down.push(since(beganMs));
    await settle();
  } finally {
    watch.close();
  }
}

async function swarmRound(cluster: Cluster, swarm: Swarm, times: Times): Promise<void> {
  const accounts = new CpuAccounts(cluster, HOSTS);
  await accounts.include();
  const singles: number[] = [];
  for (let number = 1; number <= SINGLES; number++) {
    const beganMs = performance.now();
    const id = await swarm.runContainer(2, SLEEP);
    singles.push(since(beganMs));
    await swarm.engine(2, 'DELETE', `/containers/${id}?force=1`);
    await settle(500);
  }
  times.one.push(median(singles) ?? 0);
  const before = await accounts.spentMs();
  let beganMs = performance.now();
  await swarm.createService(2, 'bench', REPLICAS);
  times.up.push(since(beganMs, await swarm.running(2, 'bench', REPLICAS, 90_000)));
  await settle();
  times.work.push(since(before, await accounts.spentMs()));
  beganMs = performance.now();
  await swarm.removeService(1, 'bench');
  times.down.push(since(beganMs));
}

/** Seconds until tasks run that have what pods have: addresses by which those of other hosts reach them. */
async function overlayRound(swarm: Swarm): Promise<number> {
  await swarm.createOverlay(2, 'overlay');
  await settle();
  const beganMs = performance.now();
  await swarm.createService(2, 'bench', REPLICAS, 'overlay');
  const seconds = since(beganMs, await swarm.running(2, 'bench', REPLICAS, 90_000));
  for (const name of ['bench', 'overlay']) await swarm.removeService(1, name);
  return seconds;
}

/** Seconds until the engines run as many containers without a network or a seccomp profile, asked directly: what no orchestrator on them can go below. */
async function enginesRound(swarm: Swarm): Promise<number> {
  const beganMs = performance.now();
  const started = await Promise.all(
    Array.from({ length: REPLICAS }, async (_, number) => {
      const host = HOSTS[number % HOSTS.length] ?? 1;
      return { host, id: await swarm.runContainer(host, SLEEP, { SecurityOpt: ['seccomp=unconfined'] }) };
    }),
  );
  const seconds = since(beganMs);
  await Promise.all(started.map(({ host, id }) => swarm.engine(host, 'DELETE', `/containers/${id}?force=1`)));
  return seconds;
}

async function run(context: Context): Promise<Figure[]> {
  // As on a machine of today, where containerd makes containers by crun if it is there.
  process.env['SKEIN_LAB_ONE_CGROUP'] = '1';
  context.defer(() => {
    delete process.env['SKEIN_LAB_ONE_CGROUP'];
    return Promise.resolve();
  });
  const cluster = await openCluster(context);
  const swarm = new Swarm(cluster.lab, HOSTS);
  const containerds = new HostContainerds(cluster.lab, HOSTS);
  context.defer(() => Promise.resolve(containerds.close()));
  await containerds.copy('busybox:skein');
  const [mine, direct, theirs] = [new Times(), new Times(), new Times()];
  const [inOverlay, byEngines]: [number[], number[]] = [[], []];
  for (let number = 1; number <= context.rounds; number++) {
    await startAgents(cluster);
    await settle();
    await skeinRound(cluster, mine, () => swarm.containersGone('skein.dev/pod-namespace=default'));
    context.log(`round ${number}: skein ${String(mine)}`);
    await stopAgents(cluster);
    await startAgents(cluster, (host) => [
      `--runtime=containerd`,
      `--containerd-address=${cluster.lab.containerdAddress(host)}`,
    ]);
    await settle();
    await skeinRound(cluster, direct, () => containerds.containersGone());
    context.log(`round ${number}: skein on containerd ${String(direct)}`);
    await stopAgents(cluster);
    await swarm.start();
    await settle();
    await swarmRound(cluster, swarm, theirs);
    byEngines.push(await enginesRound(swarm));
    inOverlay.push(await overlayRound(swarm));
    await swarm.stop();
    context.log(
      `round ${number}: Swarm ${String(theirs)}, in an overlay ${inOverlay.at(-1)} s; engines alone ${byEngines.at(-1)} s`,
    );
  }
  const figure = (
    own: Times,
    what: string,
    of: 'one' | 'up' | 'work' | 'down',
    peer: string,
    atMost: number,
    note: string,
  ): Figure => ({
    what,
    unit: 's',
    better: 'lower',
    skein: median(own[of]),
    samples: own[of],
    peer: { name: peer, value: median(theirs[of]), samples: theirs[of] },
    goal: { text: `≤ ${atMost.toFixed(1)} × ${peer}`, atMost, of: 'ratio' },
    note,
  });
  const address = 'a pod has a network and an address of its own, a Swarm task here has none';
  const beside = (by: string, own: Times, name: string, samples: number[]): Figure => ({
    what: `${REPLICAS} replicas${by} on 3 hosts, request to all running`,
    unit: 's',
    better: 'lower',
    skein: median(own.up),
    peer: { name, value: median(samples), samples },
  });
  const both = (by: string, own: Times, goal: number): Figure[] => [
    figure(
      own,
      `one pod${by}, request to Running`,
      'one',
      '`docker run`',
      1.5,
      'a container without a network, until started',
    ),
    figure(own, `${REPLICAS} replicas${by} on 3 hosts, request to all running`, 'up', 'Swarm', goal, address),
    beside(by, own, 'Swarm with an overlay network', inOverlay),
    beside(by, own, 'the engines asked directly', byEngines),
    figure(
      own,
      `${REPLICAS} replicas${by}, CPU time until 3 s later`,
      'work',
      'Swarm',
      0.8,
      'of agents, engines and containers',
    ),
    figure(
      own,
      `${REPLICAS} replicas${by} deleted, until gone`,
      'down',
      'Swarm',
      1,
      'until no host has a container of them',
    ),
  ];
  // This decides about a third of the CPU time, so figures from machines with and without it cannot be compared.
  const crun = spawnSync('crun', ['--version']).status === 0 ? 'crun is installed' : 'by runc: crun is NOT installed';
  const noted = (row: Figure): Figure => ({ ...row, note: [crun, row.note ?? []].flat().join('; ') });
  return [...both('', mine, 1), ...both(' on containerd alone', direct, 0.6).map(noted)];
}

export const deploy: Bench = {
  name: 'deploy',
  about: 'one pod and 30 replicas on 3 hosts, until they run and until they are gone, beside Docker and its Swarm',
  hosts: true,
  limitSeconds: 900,
  run,
};
