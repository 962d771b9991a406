/**
 * Real agents in which a component throws, loops or allocates on one marked object (fault-injector.mjs).
 *
 * `SKEIN_FAULT_MATRIX=1` runs every combination and also checks how long the API is away, which needs a quiet machine.
 */
import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Api, Json } from '../../e2e/harness/api.js';
import { localAgents, startTogether, type LocalAgent } from '../../e2e/harness/local-agent.js';
import { MAIN } from '../../e2e/harness/program.js';
import { eventually } from '../../support/eventually.js';

const INJECTOR = new URL('./fault-injector.mjs', import.meta.url).href;
const MATRIX = process.env['SKEIN_FAULT_MATRIX'] === '1';
const ANNOTATION = 'test.skein.dev/fault';
const WAIT_MS = 120_000;

const COMPONENTS = ['deployment', 'scheduler', 'kubelet'];
const ALL = [
  ...COMPONENTS.flatMap((component) => ['throw', 'loop', 'allocate'].map((fault) => `${component}:${fault}`)),
  ...['regexp', 'buffers', 'await-loop', 'leak', 'uncaught'].map((fault) => `deployment:${fault}`),
];
const ON_ONE = [...COMPONENTS.map((component) => `${component}:throw`), 'deployment:uncaught', 'kubelet:allocate'];
const ON_THREE = ['deployment:allocate', 'scheduler:loop'];

const deployments = (namespace: string) => `/apis/apps/v1/namespaces/${namespace}/deployments`;
const pods = (namespace: string) => `/api/v1/namespaces/${namespace}/pods`;

/** The Deployment and its pods both carry the annotation; it names the component that fails. */
function deployment(name: string, fault?: string): Json {
  const annotations = fault === undefined ? {} : { [ANNOTATION]: fault };
  const containers = [{ name: 'main', image: 'busybox', command: ['sleep', '3600'] }];
  return {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { name, annotations },
    spec: {
      replicas: 1,
      selector: { matchLabels: { app: name } },
      template: {
        metadata: { labels: { app: name }, annotations },
        spec: { containers, terminationGracePeriodSeconds: 1 },
      },
    },
  };
}

class Cluster {
  agents: LocalAgent[] = [];
  private home = '';
  private readonly nodeOptions = process.env['NODE_OPTIONS'];

  async start(size: number): Promise<void> {
    process.env['NODE_OPTIONS'] = `--import ${INJECTOR} --max-old-space-size=512`;
    this.home = await mkdtemp(join(tmpdir(), 'skein-faults-'));
    this.agents = await localAgents(size, this.home);
    await startTogether(MAIN, this.agents);
  }

  async stop(): Promise<void> {
    if (this.nodeOptions === undefined) delete process.env['NODE_OPTIONS'];
    else process.env['NODE_OPTIONS'] = this.nodeOptions;
    await Promise.all(this.agents.map((agent) => agent.kill()));
    await rm(this.home, { recursive: true, force: true });
  }

  get first(): LocalAgent {
    return this.agents[0] as LocalAgent;
  }

  async count(text: string): Promise<number[]> {
    return Promise.all(this.agents.map(async (agent) => (await agent.log).split(text).length - 1));
  }

  restarts(): Promise<number[]> {
    return this.count('restarting the agent');
  }

  async whole(): Promise<void> {
    await Promise.all(this.agents.map((agent) => agent.ready(this.agents.length)));
  }

  /** Writes at every peer until the result is called, which returns the longest time in which no write succeeded. */
  async measureOutage(namespace: string): Promise<() => Promise<number>> {
    const stop = new AbortController();
    let [lastMs, longestMs] = [performance.now(), 0];
    const probe = async (api: Api) => {
      while (!stop.signal.aborted) {
        const change = { metadata: { annotations: { at: String(performance.now()) } } };
        if (await api.patch(`/api/v1/namespaces/${namespace}`, change).catch(() => false)) {
          longestMs = Math.max(longestMs, performance.now() - lastMs);
          lastMs = performance.now();
        }
        await sleep(100);
      }
    };
    const probes = (await Promise.all(this.agents.map((agent) => agent.open()))).map(probe);
    return async () => {
      stop.abort();
      await Promise.all(probes);
      return longestMs;
    };
  }
}

async function createNamespace(api: Api, name: string): Promise<void> {
  await api.call('POST', '/api/v1/namespaces', { metadata: { name } });
  await eventually('its service account', WAIT_MS, () => api.get(`/api/v1/namespaces/${name}/serviceaccounts/default`));
}

const rolledOut = (api: Api, namespace: string, name: string) =>
  eventually(`${name} to roll out`, WAIT_MS, async () => {
    return (await api.get(`${deployments(namespace)}/${name}`)).status.readyReplicas === 1;
  });

const quarantineEvents = (api: Api, namespace: string) =>
  api.list(`/api/v1/namespaces/${namespace}/events?fieldSelector=reason%3DQuarantined`);

async function expectQuarantined(cluster: Cluster, namespace: string, kind: string): Promise<void> {
  const api = await cluster.first.open();
  const { value: event } = await eventually(
    'the Event',
    WAIT_MS,
    async () => (await quarantineEvents(api, namespace))[0],
  );
  assert.deepEqual([event.type, event.involvedObject.kind], ['Warning', kind]);
  await cluster.whole();
  for (const agent of cluster.agents) {
    await eventually(`the status of ${agent.name}`, WAIT_MS, async () =>
      (await agent.status()).warnings.some((line: string) => line.startsWith(`${kind} ${namespace}/bad`)),
    );
  }
  assert.match((await api.send('GET', '/metrics')).text, /^skein_quarantines [1-9]/m);
}

async function survive(cluster: Cluster, fault: string, outageLimitMs: number): Promise<void> {
  const namespace = fault.replace(':', '-');
  const isException = /throw|uncaught/.test(fault);
  const api = await cluster.first.open();
  await createNamespace(api, namespace);
  const [restarts, exceptions] = [await cluster.restarts(), String(await cluster.count('injected fault'))];
  const outage = await cluster.measureOutage(namespace);
  let outageMs: number;
  try {
    // The answer may be lost: the fault can strike before it is sent.
    await api.send('POST', deployments(namespace), deployment('bad', fault)).catch(() => undefined);
    if (isException) {
      await eventually(
        'the exception',
        WAIT_MS,
        async () => String(await cluster.count('injected fault')) !== exceptions,
      );
    } else await expectQuarantined(cluster, namespace, fault.startsWith('deployment') ? 'Deployment' : 'Pod');
    await api.call('POST', deployments(namespace), deployment('good'));
    await rolledOut(api, namespace, 'good');
  } finally {
    outageMs = await outage();
  }
  if (!isException) {
    // Its replicas share the fault, and must not cost a restart each.
    const [before] = await api.list(`${pods(namespace)}?labelSelector=app%3Dbad`);
    if (before) await api.call('PUT', `${deployments(namespace)}/bad/scale`, scale(namespace, 3));
    await eventually('the replicas', WAIT_MS, async () => !before || (await api.list(pods(namespace))).length === 4);
  }
  await api.call('DELETE', `${deployments(namespace)}/bad`);
  await eventually('its pods to go', WAIT_MS, async () => (await api.list(pods(namespace))).length === 1);
  const restarted = (await cluster.restarts()).map((count, index) => count - (restarts[index] ?? 0));
  assert.equal(Math.max(...restarted), isException ? 0 : 1);
  assert.ok(cluster.agents.every(({ running }) => running));
  if (!MATRIX) return;
  assert.ok(restarted.filter(Boolean).length <= 1, 'the other peers were not told in time');
  process.stdout.write(`        longest time without a write: ${Math.round(outageMs)} ms\n`);
  assert.ok(outageMs <= outageLimitMs, `the API was away for ${outageMs} ms`);
}

const scale = (namespace: string, replicas: number) => ({ metadata: { namespace, name: 'bad' }, spec: { replicas } });

function withCluster(size: number): Cluster {
  const cluster = new Cluster();
  before(() => cluster.start(size));
  afterEach(async function () {
    if (this.currentTest?.state !== 'failed') return;
    for (const agent of cluster.agents) process.stdout.write(`--- ${agent.name}\n${await agent.lastLines(25)}\n`);
  });
  after(() => cluster.stop());
  return cluster;
}

describe('fault containment on one peer', function () {
  this.timeout(3 * WAIT_MS);
  const cluster = withCluster(1);

  for (const fault of MATRIX ? ALL : ON_ONE) it(`survives ${fault}`, () => survive(cluster, fault, 15_000));

  it('keeps a quarantine in safe mode and across restarts, until the object is changed', async () => {
    const { first } = cluster;
    const api = await first.open();
    await createNamespace(api, 'shop');
    await api.send('POST', deployments('shop'), deployment('bad', 'deployment:allocate')).catch(() => undefined);
    await expectQuarantined(cluster, 'shop', 'Deployment');
    const restarts = await cluster.restarts();

    await first.stop();
    const roles = await cluster.count('acquired a role');
    await first.start(MAIN, '--safe-mode');
    await expectQuarantined(cluster, 'shop', 'Deployment');
    await api.call('POST', deployments('shop'), deployment('good'));
    assert.match(await first.skein(MAIN, 'status'), /peer-1 is in safe mode/);
    await first.stop();
    assert.deepEqual(await cluster.count('acquired a role'), roles);

    await first.start(MAIN);
    await rolledOut(api, 'shop', 'good');
    assert.equal((await api.list(pods('shop'))).length, 1);
    const cured = { metadata: { annotations: { [ANNOTATION]: null } } };
    await api.patch(`${deployments('shop')}/bad`, cured);
    await rolledOut(api, 'shop', 'bad');
    await eventually('the Event to go', WAIT_MS, async () => (await quarantineEvents(api, 'shop')).length === 0);
    assert.deepEqual(await cluster.restarts(), restarts);
  });
});

describe('fault containment on three peers', function () {
  this.timeout(3 * WAIT_MS);
  const cluster = withCluster(3);

  for (const fault of MATRIX ? ALL : ON_THREE) it(`survives ${fault}`, () => survive(cluster, fault, 2_000));

  it('gives no roles and no pods to a peer in safe mode', async () => {
    const { first, agents } = cluster;
    const [, safe, gone] = agents as [LocalAgent, LocalAgent, LocalAgent];
    await Promise.all([safe.stop(), gone.stop()]);
    await safe.start(MAIN, '--safe-mode');
    await safe.ready(2);
    // The peer in safe mode is left alone, holding every role, and must hand them over.
    await first.stop();
    await first.start(MAIN);
    await first.ready(2);
    const api = await first.open();
    await createNamespace(api, 'safe');
    await api.call('POST', deployments('safe'), deployment('good'));
    await rolledOut(api, 'safe', 'good');
    const [pod] = await api.list(pods('safe'));
    assert.equal(pod.spec.nodeName, first.name);
  });
});
