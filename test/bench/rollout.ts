/** Requests through an Ingress at two nodes and the NodePort of a third while its Deployment is updated and a node is drained: how many fail, and how long they wait. */
import { loadImages, HELPER_IMAGE } from '../conformance/clusters/helper/images.js';
import { HttpLoad } from '../e2e/harness/http-load.js';
import { eventually } from '../support/eventually.js';
import { quantile, round, type Bench, type Context, type Figure } from './bench.js';
import { DEPLOYMENTS, HOSTS, openCluster } from './hosts.js';

/** From each host, at the next one. */
const PER_SECOND = 170;
const NODE_PORT = 30123;
const DEFAULT = '/api/v1/namespaces/default';
const labels = { app: 'web' };

/** Answers with its name; ends when it has answered what it was asked. */
const PROGRAM = `
const server = require('http').createServer((_, response) => response.end(require('os').hostname())).listen(8080);
process.on('SIGTERM', () => server.close(() => process.exit()));
`;

const web = {
  metadata: { name: 'web' },
  spec: {
    replicas: HOSTS.length,
    selector: { matchLabels: labels },
    strategy: { rollingUpdate: { maxSurge: 1, maxUnavailable: 0 } },
    template: {
      metadata: { labels },
      spec: {
        containers: [
          {
            name: 'main',
            image: HELPER_IMAGE,
            command: ['/bin/node', '-e', PROGRAM],
            readinessProbe: { tcpSocket: { port: 8080 }, periodSeconds: 1 },
          },
        ],
      },
    },
  },
};

async function run(context: Context): Promise<Figure[]> {
  const cluster = await openCluster(context);
  await loadImages(HOSTS.map((host) => cluster.lab.dockerHost(host)));
  const api = await cluster.api(1);
  await api.call('POST', DEPLOYMENTS, web);
  const ports = [{ port: 80, targetPort: 8080, nodePort: NODE_PORT }];
  const spec = { type: 'NodePort', selector: labels, ports };
  await api.call('POST', `${DEFAULT}/services`, { metadata: { name: 'web' }, spec });
  await cluster.kubectlMust(1, ['create', 'ingress', 'web', '--rule=/*=web:80']);
  await cluster.rolledOut(1, 'default', 'web', 60_000);
  const urls = HOSTS.map((host) => {
    const other = (host % HOSTS.length) + 1;
    return `http://${cluster.lab.address(other)}:${other === HOSTS.length ? NODE_PORT : 80}/`;
  });
  for (const [i, url] of urls.entries()) {
    await eventually(`${url} answers`, 30_000, async () => {
      const { code } = await cluster.lab.exec(HOSTS[i] ?? 1, ['curl', '-sSf', '-m', '3', url]);
      return code === 0;
    });
  }
  const loads = urls.map((url, i) => new HttpLoad(cluster.lab, HOSTS[i] ?? 1, url, { perSecond: PER_SECOND }));
  const before = new Set((await cluster.readyPods(1, 'default', 'app%3Dweb')).map(({ metadata }) => metadata.uid));
  await cluster.kubectlMust(2, ['set', 'env', 'deployment/web', 'VERSION=2']);
  await eventually('the old pods are gone', 90_000, async () => {
    const pods = await api.list(`${DEFAULT}/pods?labelSelector=app%3Dweb`);
    return pods.length === HOSTS.length && pods.every(({ metadata }) => !before.has(metadata.uid));
  });
  await cluster.rolledOut(1, 'default', 'web', 60_000);
  await cluster.kubectlMust(3, ['drain', 'h2', '--ignore-daemonsets', '--delete-emptydir-data', '--force']);
  await cluster.rolledOut(1, 'default', 'web', 60_000);
  const notes = (await Promise.all(loads.map((load) => load.stop()))).flat();
  const seconds = (Math.max(...notes.map(({ atMs }) => atMs)) - Math.min(...notes.map(({ atMs }) => atMs))) / 1000;
  const waits = notes.map(({ tookMs }) => tookMs);
  const failed = notes.filter(({ status }) => status !== 200);
  const kinds = new Map<string, number>();
  for (const { status, error } of failed) {
    const kind = status === 0 ? error : `HTTP ${status}`;
    kinds.set(kind, (kinds.get(kind) ?? 0) + 1);
  }
  const why = [...kinds].map(([kind, count]) => `; ${kind}: ${count}`).join('');
  const what = 'rolling update and drain under load';
  return [
    {
      what: `${what}: failed requests`,
      unit: '',
      better: 'lower',
      skein: failed.length,
      goal: { text: 'none', atMost: 0, of: 'value' },
      note: `of ${notes.length}, ${round(notes.length / seconds)} a second${why}`,
    },
    { what: `${what}: p99`, unit: 'ms', better: 'lower', skein: quantile(waits, 0.99) },
    { what: `${what}: longest wait`, unit: 'ms', better: 'lower', skein: Math.max(...waits) },
  ];
}

export const rollout: Bench = {
  name: 'rollout',
  about: 'requests that fail while a Deployment behind an Ingress is updated and a node drained',
  hosts: true,
  limitSeconds: 300,
  run,
};
