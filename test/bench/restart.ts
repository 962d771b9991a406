/** An agent with thirty pods on its node ends and starts on a busy machine: until its API answers, and its node's part works. */
import { spawn } from 'node:child_process';
import { cpus } from 'node:os';
import { eventually } from '../support/eventually.js';
import { median, round, type Bench, type Context, type Figure } from './bench.js';
import { deployment, DEPLOYMENTS, isRunning, openCluster, PodWatch, settle } from './hosts.js';

const REPLICAS = 30;
const HOST = 3;

/** Twice as many endless loops as there are processors, until the returned function is called. */
function keepBusy(): () => void {
  const loops = Array.from({ length: 2 * cpus().length }, () => spawn('sh', ['-c', 'while :; do :; done']));
  return () => loops.forEach((loop) => loop.kill('SIGKILL'));
}

async function run(context: Context): Promise<Figure[]> {
  const cluster = await openCluster(context);
  const watch = await PodWatch.open(cluster, 1, 'app=bench');
  const wished = deployment('bench', REPLICAS);
  Object.assign(wished.spec.template.spec, { nodeName: `h${HOST}` });
  await (await cluster.api(1)).call('POST', DEPLOYMENTS, wished);
  await watch.until('all replicas run', 90_000, (pods) => pods.filter(isRunning).length >= REPLICAS);
  watch.close();
  await settle();
  const calm = keepBusy();
  context.defer(() => Promise.resolve(calm()));
  const serves: number[] = [];
  const whole: number[] = [];
  const agent = cluster.agent(HOST);
  for (let number = 1; number <= context.rounds; number++) {
    await settle();
    await agent.stop();
    const beganMs = performance.now();
    await agent.start();
    const api = await cluster.api(HOST);
    await eventually('the API answers', 60_000, async () => (await api.send('GET', '/readyz')).status === 200);
    serves.push(round((performance.now() - beganMs) / 1000, 2));
    const [pod] = await api.list('/api/v1/namespaces/default/pods?labelSelector=app=bench');
    const log = `/api/v1/namespaces/default/pods/${pod?.metadata.name}/log`;
    await eventually('the node answers', 60_000, async () => (await api.send('GET', log)).status === 200);
    whole.push(round((performance.now() - beganMs) / 1000, 2));
    context.log(`round ${number}: API ${serves.at(-1)} s, node ${whole.at(-1)} s`);
  }
  const figure = (what: string, samples: readonly number[]): Figure => ({
    what: `agent restarted, ${REPLICAS} pods on its node, busy machine: ${what}`,
    unit: 's',
    better: 'lower',
    skein: median(samples),
    samples,
    goal: { text: '≤ 3 s', atMost: 3, of: 'value' },
  });
  return [figure('until its API answers', serves), figure('until it gives the log of a pod', whole)];
}

export const restart: Bench = {
  name: 'restart',
  about: 'an agent with 30 pods restarts on a busy machine',
  hosts: true,
  limitSeconds: 400,
  run,
};
