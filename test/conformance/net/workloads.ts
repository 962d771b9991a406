/** Replicas that serve, and what kubectl makes of them. */
import assert from 'node:assert/strict';
import type { Context, Rows, RowTest } from '../framework/context.js';
import { eventually } from '../framework/expect.js';
import type { Json } from '../framework/http.js';
import { isReady, server } from '../framework/pods.js';
import type { Resource } from '../framework/resource.js';

const READY_MS = 90_000;
const LABELS = { name: 'update-demo' };

const template = {
  metadata: { labels: LABELS },
  spec: { terminationGracePeriodSeconds: 0, containers: [server(['http:8080'])] },
};

const controller = (replicas: number): Json => ({
  apiVersion: 'v1',
  kind: 'ReplicationController',
  metadata: { name: 'update-demo', labels: LABELS },
  spec: { replicas, selector: LABELS, template },
});

/** So many ready pods, each of which answers with its own name. */
async function eachServes(pods: Resource, count: number): Promise<void> {
  const ready = await eventually(
    `${count} ready pods`,
    async () => {
      const all = await pods.items('name=update-demo');
      return all.length === count && all.every(isReady) && all;
    },
    READY_MS,
  );
  for (const { metadata } of ready) {
    const { hostname } = await pods.api.get(`${pods.path(`${metadata.name}:8080`, 'proxy')}/`);
    assert.equal(hostname, metadata.name);
  }
}

const serve =
  (groupVersion: string, plural: string, selector: Json): RowTest =>
  async (t) => {
    t.needsContainers();
    const namespace = await t.namespace('replicas');
    const spec = { replicas: 2, selector, template };
    await t.resource(groupVersion, plural, namespace).create({ metadata: { name: 'update-demo' }, spec });
    await eachServes(t.core('pods', namespace), 2);
  };

async function created(t: Context): Promise<{ on: string[]; pods: Resource }> {
  t.needsContainers();
  const namespace = await t.namespace('kubectl');
  const on = ['-n', namespace];
  await t.kubectlOk(['create', ...on, '-f', '-'], JSON.stringify(controller(2)));
  const pods = t.core('pods', namespace);
  await eachServes(pods, 2);
  return { on, pods };
}

async function scale(t: Context): Promise<void> {
  const { on, pods } = await created(t);
  for (const replicas of [1, 2]) {
    const said = await t.kubectlOk(['scale', 'rc', 'update-demo', ...on, `--replicas=${replicas}`, '--timeout=1m']);
    assert.match(said, /scaled$/m);
    await eachServes(pods, replicas);
  }
}

/** A Service for a controller's pods, and another for the Service's. */
async function expose(t: Context): Promise<void> {
  const { on, pods } = await created(t);
  const addresses = (await pods.items()).map(({ status }) => String(status.podIP)).toSorted();
  const leads = (name: string, port: number) =>
    eventually(`the endpoints of ${name}`, async () => {
      const { spec } = await t.core('services', pods.namespace).get(name);
      assert.equal(spec.ports[0].port, port);
      const [subset] = (await t.core('endpoints', pods.namespace).get(name)).subsets ?? [];
      const found: string[] = (subset?.addresses ?? []).map(({ ip }: Json) => String(ip));
      return found.toSorted().join() === addresses.join() && subset.ports[0].port === 8080;
    });
  await t.kubectlOk(['expose', 'rc', 'update-demo', ...on, '--name=rm2', '--port=1234', '--target-port=8080']);
  await leads('rm2', 1234);
  await t.kubectlOk(['expose', 'service', 'rm2', ...on, '--name=rm3', '--port=2345', '--target-port=8080']);
  await leads('rm3', 2345);
}

/** A Deployment with its Service; its server keeps what others ask it to, or asks another tier. */
function tier(name: string, replicas: number, env: Readonly<Record<string, string>>): Json[] {
  const labels = { app: 'guestbook', tier: name };
  const container = { ...server(['http:80']), env: Object.entries(env).map(([key, value]) => ({ name: key, value })) };
  return [
    { apiVersion: 'v1', kind: 'Service', metadata: { name }, spec: { selector: labels, ports: [{ port: 80 }] } },
    {
      apiVersion: 'apps/v1',
      kind: 'Deployment',
      metadata: { name },
      spec: {
        replicas,
        selector: { matchLabels: labels },
        template: { metadata: { labels }, spec: { terminationGracePeriodSeconds: 0, containers: [container] } },
      },
    },
  ];
}

/** The frontend writes to the primary and reads from replicas, which read from the primary. */
async function guestbook(t: Context): Promise<void> {
  t.needsContainers();
  const namespace = await t.namespace('guestbook');
  const items = [
    ...tier('frontend', 3, { SET_AT: 'primary', GET_AT: 'replica' }),
    ...tier('primary', 1, {}),
    ...tier('replica', 2, { GET_AT: 'primary' }),
  ];
  const manifest = JSON.stringify({ apiVersion: 'v1', kind: 'List', items });
  await t.kubectlOk(['create', '-n', namespace, '-f', '-'], manifest);
  for (const name of ['frontend', 'primary', 'replica']) {
    await t.kubectlOk(['rollout', 'status', '-n', namespace, `deployment/${name}`, '--timeout=50s']);
  }
  const frontend = `${t.core('services', namespace).path('frontend', 'proxy')}`;
  const entry = t.unique('entry');
  const call = (path: string, value = '') =>
    t.api.send('GET', `${frontend}${path}`, { query: { key: 'messages', value } });
  await eventually('an entry to be stored', async () => (await call('/set', entry)).body?.stored === entry);
  await eventually('it to come back', async () => (await call('/get')).body?.value === entry);
  await t.kubectlOk(['delete', '-n', namespace, '--wait=false', '-f', '-'], manifest);
}

export const rows: Rows = {
  'rs-serve': serve('apps/v1', 'replicasets', { matchLabels: LABELS }),
  'rc-serve': serve('v1', 'replicationcontrollers', LABELS),
  'cli-rc-create': async (t) => {
    await created(t);
  },
  'cli-rc-scale': scale,
  'cli-expose': expose,
  'cli-guestbook': guestbook,
};
