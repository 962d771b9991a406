/** An agent that is gone for a while, and an engine that restarts, cost no pod and no data. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Api, Json } from './harness/api.js';
import { useCluster } from './harness/cluster.js';
import { note } from './harness/report.js';
import { eventually } from '../support/eventually.js';

/** Longer than pods tolerate a lost node, in milliseconds. */
const AWAY_MS = 7_000;
const PODS = '/api/v1/namespaces/default/pods';
const COMMAND =
  'trap "exit 0" TERM; date +%s%N >> /data/starts; hostname > /www/index.html; httpd -f -p 8080 -h /www & wait';

/** Asks the cluster's DNS, as the pods of a machine do. */
const LOOKUP = `
const resolver = new (require('node:dns').promises.Resolver)({ timeout: 1000, tries: 2 });
resolver.setServers(['10.96.0.10']);
resolver.resolve4('kept.default.svc.cluster.local').then(([ip]) => console.log(ip));`;

const pod = (name: string) => ({
  metadata: { name, labels: { app: 'kept' } },
  spec: {
    nodeName: 'h2',
    terminationGracePeriodSeconds: 1,
    containers: [
      {
        name: 'c',
        image: 'busybox:1.36',
        command: ['sh', '-c', COMMAND],
        ports: [{ containerPort: 8080 }],
        volumeMounts: [{ name: 'data', mountPath: '/data' }],
      },
    ],
    volumes: [{ name: 'data', emptyDir: {} }],
  },
});

describe('a machine whose agent or engine is away for a moment', function () {
  this.timeout(180_000);
  const cluster = useCluster(2);
  let api: Api;
  let ip: string;

  before('a pod without a controller, with data, behind a Service', async () => {
    api = await cluster.api(1);
    await api.call('POST', PODS, pod('kept'));
    const service = await api.call('POST', '/api/v1/namespaces/default/services', {
      metadata: { name: 'kept' },
      spec: { selector: { app: 'kept' }, ports: [{ port: 80, targetPort: 8080 }] },
    });
    ip = service.spec.clusterIP;
    await eventually('the Service answers on the other machine', 30_000, serves);
  });

  const serves = async () => (await cluster.lab.exec(1, ['curl', '-sf', '-m', '1', `http://${ip}/`])).code === 0;
  const ready = async (path: string): Promise<string | undefined> =>
    (await api.get(path)).status.conditions.find(({ type }: Json) => type === 'Ready')?.status;
  const starts = () => cluster.kubectlMust(1, ['exec', 'kept', '--', 'cat', '/data/starts']);

  it('an agent killed for longer than pods tolerate: the pod runs on and serves', async () => {
    const before = await api.get(`${PODS}/kept`);
    const written = await starts();
    await cluster.agent(2).kill();
    await eventually('its node is not ready', 20_000, async () => (await ready('/api/v1/nodes/h2')) === 'Unknown');
    await sleep(AWAY_MS);
    assert(await serves(), 'its Service goes on');
    const { stdout, stderr } = await cluster.lab.exec(2, ['node', '-e', LOOKUP]);
    assert.equal(stdout.trim(), ip, `names are known there: ${stderr}`);
    assert.equal(await ready(`${PODS}/kept`), 'True');
    const beganMs = performance.now();
    await cluster.agent(2).start();
    await cluster.allReady();
    note(`ready again ${Math.round(performance.now() - beganMs)} ms after its start`);
    const after = await api.get(`${PODS}/kept`);
    assert.deepEqual(after.status.containerStatuses, before.status.containerStatuses);
    assert.equal(await starts(), written);
  });

  it('an engine that restarts: the same pod with the same data, its container started again', async () => {
    const { metadata } = await api.get(`${PODS}/kept`);
    const written = await starts();
    await cluster.lab.restartEngine(2);
    const { tookMs } = await eventually('its container runs again', 60_000, async () => {
      const [container] = (await api.get(`${PODS}/kept`)).status.containerStatuses;
      return container.restartCount > 0 && container.ready;
    });
    await eventually('the Service answers again', 30_000, serves);
    note(`serves ${tookMs} ms after the engine was back`);
    assert.equal((await api.get(`${PODS}/kept`)).metadata.uid, metadata.uid);
    const now = await starts();
    // An engine that takes its time to end may see it started once in between.
    assert(now.startsWith(written) && now.length > written.length, `${written} became ${now}`);
  });
});
