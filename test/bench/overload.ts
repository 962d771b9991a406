/**
 * Three peers with a CPU quota, and simulated workers, get three times the requests that they can answer. The clients
 * never slow down, and a Deployment is scaled up and down meanwhile. In the second case the requests stay at the
 * capacity, and two thirds of the CPU are taken away. Each case lasts ten times `--seconds`.
 *
 * It fails unless the roles stay, Leases are renewed in time, no running pod is touched, and all is normal soon after.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Api, Json } from '../e2e/harness/api.js';
import { Cluster } from '../e2e/harness/cluster.js';
import { eventually } from '../support/eventually.js';
import { goalMet, quantile, round, type Bench, type Context, type Figure } from './bench.js';
import { limitCpu } from './cpu-quota.js';
import { credentials, DEPLOYMENTS, HOSTS } from './hosts.js';
import { Http2Sender, type Call } from './http2-sender.js';
import { fullSpeed, SteadyLoad } from './load.js';
import { figure, hollowApp, readyWorkers, startHollowWorkers, startPeers } from './worker-cluster.js';

const CORES = 0.3;
const CASES = [
  { name: 'three times the requests', requests: 3, cores: CORES },
  { name: 'a third of the CPU', requests: 1, cores: CORES / 3 },
] as const;
const WORKERS = 30;
const STEADY_PODS = 100;
const SCALED_PODS = 300;
const SCALE_EVERY_MS = 20_000;
const CONFIG_MAPS = 200;
const CAPACITY_SECONDS = 5;
const SETUP_MS = 180_000;
const RECOVERY_MS = 90_000;
/** Half of the requests are this user's. The others are the administrator's, whom no priority level limits. */
const USER = 'system:serviceaccount:default:default';
const CORE = '/api/v1/namespaces/default';
const LEASES = '/apis/coordination.k8s.io/v1/namespaces/default/leases';

interface Trial {
  readonly context: Context;
  readonly cluster: Cluster;
  readonly apis: readonly [Api, ...Api[]];
  /** Sends the next request of the mix, to each peer in turn, and resolves with its status. */
  readonly send: () => Promise<number>;
}

/** Of eleven requests, one is a list, one an Event, two read an object and seven change one. */
function callOf(number: number): Call {
  const path = `${CORE}/configmaps/map-${number % CONFIG_MAPS}`;
  const place = number % 11;
  if (place === 0) return { method: 'GET', path: `${CORE}/pods?labelSelector=app%3Dsteady` };
  if (place <= 2) return { method: 'GET', path };
  if (place > 3) return { method: 'PATCH', path, body: { data: { number: String(number) } } };
  const involvedObject = { kind: 'Pod', namespace: 'default', name: 'any' };
  return { method: 'POST', path: `${CORE}/events`, body: { metadata: { name: `event-${number}` }, involvedObject } };
}

const patch = (api: Api, path: string, body: object) =>
  api.send('PATCH', path, body, { type: 'application/merge-patch+json' });

async function hasReplicas(api: Api, name: string, count: number): Promise<boolean> {
  const { replicas = 0, readyReplicas = 0 } = (await api.get(`${DEPLOYMENTS}/${name}`)).status;
  return replicas === count && readyReplicas === count;
}

async function populate(api: Api): Promise<void> {
  await api.call('POST', '/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings', {
    metadata: { name: 'load' },
    roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'cluster-admin' },
    subjects: [{ kind: 'User', name: USER }],
  });
  const data = { content: 'x'.repeat(2_000) };
  for (let number = 0; number < CONFIG_MAPS; number++)
    await api.call('POST', `${CORE}/configmaps`, { metadata: { name: `map-${number}` }, data });
  for (const at of HOSTS.keys()) await api.call('POST', LEASES, { metadata: { name: `lock-${at}` } });
  await eventually('the workers are ready', SETUP_MS, async () => (await readyWorkers(api)) === WORKERS);
  for (const { deployment, service } of [hollowApp('steady', STEADY_PODS), hollowApp('scaled', 0)]) {
    await api.call('POST', DEPLOYMENTS, deployment);
    await api.call('POST', `${CORE}/services`, service);
  }
  await eventually('the pods are ready', SETUP_MS, () => hasReplicas(api, 'steady', STEADY_PODS));
}

/** What overload must leave as it is. */
async function standingOf(api: Api) {
  const { view } = await api.get('/skein/v1/status');
  const pods = await api.list(`${CORE}/pods?labelSelector=app%3Dsteady`);
  return {
    roles: Object.entries(view.roles).map((role) => JSON.stringify(role)),
    pods: pods.map(({ metadata }: Json) => `${metadata.uid} ${metadata.resourceVersion}`),
  };
}

/** Sends requests at that rate, whatever becomes of them, and counts the answers that come within the time. */
async function flood({ send }: Trial, perSecond: number, seconds: number) {
  const statuses: Record<number, number> = {};
  const servedMs: number[] = [];
  const beganMs = performance.now();
  for (let sent = 0; sent < perSecond * seconds; await sleep(10)) {
    for (const nowMs = performance.now(); sent < (perSecond * (nowMs - beganMs)) / 1000; sent++) {
      void send().then((status) => {
        statuses[status] = (statuses[status] ?? 0) + 1;
        if (status === 200 || status === 201) servedMs.push(performance.now() - nowMs);
      });
    }
  }
  return { statuses: JSON.stringify(statuses), served: servedMs.length, p50Ms: quantile(servedMs, 0.5) ?? 0 };
}

/** Every peer takes a write within a second, all workers are ready, and the controllers have caught up. */
async function isNormal({ apis }: Trial, replicas: number): Promise<boolean> {
  for (const api of apis) {
    const beganMs = performance.now();
    const { status } = await patch(api, `${DEPLOYMENTS}/scaled`, { spec: { replicas } });
    if (status !== 200 || performance.now() - beganMs > 1_000) return false;
  }
  return (await readyWorkers(apis[0])) === WORKERS && hasReplicas(apis[0], 'scaled', replicas);
}

const limitAll = ({ lab, agents }: Cluster, cores: number) =>
  Promise.all(agents.map((agent) => limitCpu(lab, agent, cores)));

async function overloadOnce(trial: Trial, capacity: number, { requests, cores }: (typeof CASES)[number]) {
  const { context, cluster, apis } = trial;
  const seconds = context.seconds * 10;
  const before = await standingOf(apis[0]);
  const renewalsMs: number[] = [];
  const renewing = new SteadyLoad(async (number) => {
    const [at, beganMs] = [number % apis.length, performance.now()];
    const spec = { renewTime: new Date().toISOString().replace('Z', '000Z') };
    const { status } = await patch(apis[at] as Api, `${LEASES}/lock-${at}`, { spec });
    if (status !== 200) throw new Error(`status ${status}`);
    renewalsMs.push(performance.now() - beganMs);
  }, apis.length / 2);
  const scaling = new SteadyLoad(async (second) => {
    const replicas = Math.floor((second * 1000) / SCALE_EVERY_MS) % 2 === 0 ? SCALED_PODS : 0;
    await patch(apis[0], `${DEPLOYMENTS}/scaled`, { spec: { replicas } });
  }, 1);
  context.defer(() => Promise.all([renewing.stop(), scaling.stop()]));
  await limitAll(cluster, cores);
  const { statuses, served, p50Ms } = await flood(trial, requests * capacity, seconds);
  await limitAll(cluster, CORES);
  const endMs = performance.now();
  const [{ failed }] = await Promise.all([renewing.stop(), scaling.stop()]);
  context.log(`answers by status: ${statuses}; those served took ${round(p50Ms)} ms`);
  await eventually('all is normal', RECOVERY_MS, () => isNormal(trial, SCALED_PODS / 10), { mostPollMs: 1_000 });
  const normalSeconds = round((performance.now() - endMs) / 1000, 1);
  const after = await standingOf(apis[0]);
  const changed = (of: keyof typeof before) => before[of].filter((one) => !after[of].includes(one)).length;
  const possible = (capacity * seconds * cores) / CORES;
  return [
    figure('roles that moved', changed('roles'), '', 0),
    figure('running pods that changed', changed('pods'), '', 0),
    figure('Lease renewals that failed', failed, '', 0),
    figure('the median renewal', round(quantile(renewalsMs, 0.5) ?? 0), 'ms'),
    // Half of the time after which client-go's leader election gives up.
    figure('the slowest renewal', round(quantile(renewalsMs, 1) ?? 0), 'ms', 5_000),
    { ...figure('requests served, of the capacity', round((100 * served) / possible), '%'), better: 'higher' as const },
    figure('normal again after', normalSeconds, 's', 30),
  ];
}

async function capacityOf({ send }: Trial): Promise<number> {
  const client = async () => {
    const status = await send();
    if (status !== 200 && status !== 201) throw new Error(`status ${status}`);
  };
  return (await fullSpeed(Array<typeof client>(64).fill(client), CAPACITY_SECONDS, () => 0)).perSecond;
}

async function run(context: Context): Promise<Figure[]> {
  const cluster = new Cluster();
  context.defer(() => cluster.forgetLogs());
  context.defer(() => cluster.close());
  // Such a lab has no way out for probes of the workers' made-up addresses.
  await cluster.openHosts(HOSTS.length, `public:${HOSTS.join()}`);
  await startPeers(cluster, [cluster.agent(1), cluster.agent(2), cluster.agent(3)]);
  // The peers' quotas leave enough CPU for the workers, which need no lower priority.
  await startHollowWorkers(context, cluster, await cluster.agent(1).createToken('--worker'), 0, WORKERS, 0);
  const apis = await Promise.all([cluster.api(1), cluster.api(2), cluster.api(3)]);
  await populate(apis[0]);
  const tls = await credentials(cluster.kubeconfig);
  const senders = cluster.agents.map(({ address }) => new Http2Sender({ host: address, port: 6443, tls }));
  context.defer(() => Promise.resolve(senders.forEach((sender) => sender.close())));
  let number = 0;
  const send = () =>
    (senders[++number % senders.length] as Http2Sender).send(callOf(number), number % 2 === 0 ? USER : undefined);
  const trial = { context, cluster, apis, send };
  // The first time compiles the agents' code.
  await capacityOf(trial);
  await limitAll(cluster, CORES);
  const capacity = await capacityOf(trial);
  const figures: Figure[] = [
    { ...figure(`capacity with ${CORES} cores each`, round(capacity), '/s'), better: 'higher' },
  ];
  for (const one of CASES) {
    context.log(`${one.name}, at a capacity of ${round(capacity)}/s`);
    for (const row of await overloadOnce(trial, capacity, one)) {
      context.log(`  ${row.what}: ${row.skein} ${row.unit}`);
      figures.push({ ...row, what: `${one.name}: ${row.what}` });
    }
  }
  const missed = figures.filter((row) => goalMet(row) === false);
  if (missed.length > 0) throw new Error(missed.map(({ what, skein, unit }) => `${what}: ${skein} ${unit}`).join('; '));
  return figures;
}

export const overload: Bench = {
  name: 'overload',
  about: '3 peers with CPU quotas get three times what they can do, twice for ten times --seconds; fails on any harm',
  hosts: true,
  limitSeconds: 1_800,
  run,
};
