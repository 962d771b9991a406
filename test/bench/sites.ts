/** A rented server and two homes: how fast the tunnel is, and how soon traffic flows again after a join or a failure. */
import { setTimeout as sleep } from 'node:timers/promises';
import { longestGapMs } from '../../src/cli/chaos/gaps.js';
import type { Json } from '../e2e/harness/api.js';
import { Cluster } from '../e2e/harness/cluster.js';
import { HttpLoad } from '../e2e/harness/http-load.js';
import { THREE_SITES } from '../e2e/harness/lab.js';
import { PODS, Sites } from '../e2e/harness/sites.js';
import { eventually } from '../support/eventually.js';
import { Database } from '../chaos/database.js';
import { postgres } from '../chaos/postgres.js';
import { median, round, type Bench, type Context, type Figure } from './bench.js';
import { settle } from './hosts.js';
import { throughput } from './throughput.js';

/** The bad link lasts so many times `--seconds`: ten minutes by default. */
const BAD_LINK_FACTOR = 100;
const PATH_MS = 180_000;

const atMost = (what: string, unit: string, limit: number, samples: readonly number[]): Figure => ({
  what,
  unit,
  better: 'lower',
  skein: median(samples),
  samples,
  goal: { text: `≤ ${limit} ${unit}`.trimEnd(), atMost: limit, of: 'value' },
});

async function openHosts(context: Context, count: number, layout?: string): Promise<Sites> {
  const cluster = new Cluster();
  context.defer(() => cluster.forgetLogs());
  context.defer(() => cluster.close());
  await cluster.openHosts(count, layout);
  return new Sites(cluster);
}

async function openSites(context: Context, count: number, layout?: string): Promise<Sites> {
  const sites = await openHosts(context, count, layout);
  await sites.cluster.startAgents();
  await sites.deploy();
  await sites.allReach();
  return sites;
}

/** From the start of each home's agent until its machine gets a page of the server's pod, over the pod network. */
async function joins(sites: Sites): Promise<Figure> {
  const { cluster } = sites;
  await cluster.agent(1).start();
  await cluster.ready(1);
  await sites.deploy([1]);
  const token = await cluster.agent(1).createToken();
  const samples: number[] = [];
  for (const host of [2, 3]) {
    const load = new HttpLoad(cluster.lab, host, sites.urlOf(1), { perSecond: 10, timeoutMs: 900 });
    const beganMs = Date.now();
    await cluster.agent(host).start('--join', token);
    await cluster.allReady();
    // A path is reported when it is chosen, which is before the kernel has its route.
    const curl = ['curl', '-sf', '--noproxy', '*', '--max-time', '1', sites.urlOf(1)];
    await eventually('the pod answers', PATH_MS, async () => (await cluster.lab.exec(host, curl)).code === 0, {
      mostPollMs: 500,
    });
    await settle(1_000);
    const first = (await load.stop()).find(({ status }) => status === 200);
    if (first) samples.push(round((first.atMs + first.tookMs - beganMs) / 1000, 1));
  }
  await sites.deploy([2, 3]);
  await sites.allReach();
  return atMost('join behind a NAT until the pod network answers', 's', 5, samples);
}

/** The longest time without an answer from the pod on one host to requests of another, around a fault. In seconds. */
async function gap(sites: Sites, from: number, to: number, fault: () => Promise<unknown>): Promise<number> {
  const load = new HttpLoad(sites.cluster.lab, from, sites.urlOf(to), { perSecond: 20, timeoutMs: 900 });
  await settle(2_000);
  const beganMs = Date.now();
  await fault();
  await sites.reaches(from, to);
  await settle();
  const endMs = Date.now();
  const answers = (await load.stop()).filter(({ status }) => status === 200).map(({ atMs, tookMs }) => atMs + tookMs);
  return round(
    longestGapMs(
      answers.toSorted((a, b) => a - b),
      beganMs,
      endMs,
    ) / 1000,
    2,
  );
}

async function repeated(context: Context, measure: () => Promise<number>): Promise<number[]> {
  const samples: number[] = [];
  while (samples.length < context.rounds) samples.push(await measure());
  return samples;
}

async function pathFailures(context: Context, sites: Sites): Promise<Figure[]> {
  const { lab } = sites.cluster;
  const direct = await repeated(context, async () => {
    await sites.pathIs(2, 3, 'wireguard', PATH_MS);
    const seconds = await gap(sites, 2, 3, () => lab.split('2', '3'));
    await lab.join();
    return seconds;
  });
  const renumbered = await repeated(context, async () => {
    await sites.cluster.allReady();
    return gap(sites, 1, 2, () => lab.run('renumber', 2));
  });
  return [
    atMost('gap in pod traffic, direct path dies', 's', 3, direct),
    atMost('gap in pod traffic, public address changes', 's', 10, renumbered),
  ];
}

async function relayFailures(context: Context): Promise<Figure> {
  const sites = await openSites(context, 4, 'public:1 random:2 random:3 public:4');
  const { cluster } = sites;
  const samples = await repeated(context, async () => {
    const relay = Number((await sites.pathIs(2, 3, 'relay', PATH_MS)).via?.slice(1));
    const seconds = await gap(sites, 2, 3, () => cluster.lab.cut(relay));
    await cluster.lab.heal(relay);
    await cluster.allReady();
    await Promise.all([sites.pathIs(2, relay, 'wireguard', PATH_MS), sites.pathIs(3, relay, 'wireguard', PATH_MS)]);
    return seconds;
  });
  await cluster.close();
  return atMost('gap in pod traffic, relay dies', 's', 3, samples);
}

async function badLink(context: Context, { cluster }: Sites): Promise<Figure[]> {
  const seconds = context.seconds * BAD_LINK_FACTOR;
  await cluster.allReady();
  const apis = await Promise.all(cluster.agents.map(({ host }) => cluster.api(host)));
  const pods = async () =>
    (await (await cluster.api(1)).list(PODS)).filter(({ metadata }) => !metadata.deletionTimestamp);
  const before = (await pods()).length;
  await cluster.lab.link(3, { delay: 150, jitter: 50, loss: 2 });
  const endMs = performance.now() + seconds * 1000;
  let [deaths, dead] = [0, new Set<string>()];
  while (performance.now() < endMs) {
    const statuses = await Promise.all(apis.map((api) => api.get('/skein/v1/status')));
    const now = new Set<string>(
      statuses.flatMap(({ self, peers }) =>
        peers.filter(({ liveness }: Json) => liveness === 'dead').map(({ name }: Json) => `${self.name} ${name}`),
      ),
    );
    deaths += [...now].filter((pair) => !dead.has(pair)).length;
    dead = now;
    await sleep(200);
  }
  await cluster.lab.link(3);
  const what = `${seconds} s at 150 ± 50 ms and 2 % loss`;
  return [
    atMost(`false deaths in ${what}`, '', 0, [deaths]),
    atMost(`pods lost in ${what}`, '', 0, [before - (await pods()).length]),
  ];
}

async function databaseFailover(context: Context): Promise<Figure> {
  const what = 'PostgreSQL fails over from one home to the other';
  const reason = Database.reason(postgres);
  if (reason !== undefined) return { ...atMost(what, 's', 25, []), note: reason };
  const { cluster } = await openHosts(context, 3, THREE_SITES);
  for (const agent of cluster.agents) agent.env['SKEIN_VOLUME_GIGABYTES'] = '2';
  await cluster.startAgents();
  const api = await cluster.api(1);
  await api.patch('/api/v1/nodes/h1', { spec: { unschedulable: true } });
  const database = new Database(cluster, postgres);
  await database.open(PATH_MS);
  const openedMs = performance.now();
  // The first copy is of the empty volume.
  const hasTable = async () => (await database.behindMs()) < performance.now() - openedMs;
  await eventually('the copy in the other home has the table', PATH_MS, hasTable, { mostPollMs: 1_000 });
  const { spec } = await api.get('/api/v1/namespaces/default/services/db');
  const place = { address: cluster.agent(1).address, port: spec.ports[0].nodePort };
  const home = Number((await api.get(`${PODS}/db-0`)).spec.nodeName.slice(1));
  const beganMs = performance.now();
  await cluster.lab.run('kill', home);
  let row = 1_000_000;
  await eventually('the database takes rows again', PATH_MS, () => postgres.commit(place, row++));
  const tookMs = performance.now() - beganMs;
  await cluster.close();
  return atMost(what, 's', 25, [round(tookMs / 1000, 1)]);
}

async function runSites(context: Context): Promise<Figure[]> {
  const sites = await openHosts(context, 3, THREE_SITES);
  const figures = [await joins(sites)];
  figures.push(atMost('pod answers in clear text between sites', '', 0, [await sites.pagesInClearText()]));
  figures.push(await throughput(context, sites, 'wireguard'), ...(await pathFailures(context, sites)));
  await sites.cluster.close();
  figures.push(await relayFailures(context));
  return [...figures, await throughput(context, await openSites(context, 2), 'direct')];
}

async function runEncryption(context: Context): Promise<Figure[]> {
  const figures: Figure[] = [];
  for (const path of ['direct', 'wireguard'] as const) {
    const sites = await openHosts(context, 2);
    for (const { env } of sites.cluster.agents) env['SKEIN_POD_NETWORK'] = path;
    await sites.cluster.startAgents();
    await sites.deploy();
    figures.push(await throughput(context, sites, path));
    await sites.cluster.close();
  }
  return figures;
}

export const encryptionBench: Bench = {
  name: 'encryption',
  about: 'throughput between the pods of two machines on one LAN, with plain routes and with WireGuard',
  hosts: true,
  limitSeconds: 600,
  run: runEncryption,
};

export const sitesBench: Bench = {
  name: 'sites',
  about: 'a server and two homes: join, throughput beside WireGuard set up by hand, gaps when a path or a relay dies',
  hosts: true,
  limitSeconds: 1500,
  run: runSites,
};

export const badLinkBench: Bench = {
  name: 'bad-link',
  about: `false deaths and lost pods with one home at 150 ± 50 ms and 2 % loss, for ${BAD_LINK_FACTOR} times --seconds`,
  hosts: true,
  limitSeconds: 3600,
  run: async (context) => badLink(context, await openSites(context, 3, THREE_SITES)),
};

export const homeFailoverBench: Bench = {
  name: 'home-db',
  about: 'time until PostgreSQL commits in the other home after its machine lost power',
  hosts: true,
  limitSeconds: 1500,
  run: async (context) => [await databaseFailover(context)],
};
