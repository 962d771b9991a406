/** Three peers and a worker on one link. Run by `scripts/release-check workers`; test/e2e/workers.test.ts has workers behind NATs. */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import type { Json } from '../e2e/harness/api.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { PAGE_TEXT, PODS, Sites, WEB_PORT, webPod } from '../e2e/harness/sites.js';
import { eventually } from '../support/eventually.js';

const WAIT_MS = 60_000;
const WORKER = 4;
const DEFAULT = '/api/v1/namespaces/default';
const CLAIMS = `${DEFAULT}/persistentvolumeclaims`;
const VOLUMES = '/api/v1/persistentvolumes';
const SNAPSHOTS = '/apis/snapshot.storage.k8s.io/v1/namespaces/default/volumesnapshots';

describe('a worker beside three peers', function () {
  this.timeout(5 * WAIT_MS);
  const cluster = useCluster(4, { agents: false });
  const sites = new Sites(cluster);
  const { lab } = cluster;

  const until = (what: string, probe: () => Promise<unknown>, limitMs = WAIT_MS) =>
    eventually(what, limitMs, async () => Boolean(await probe()), { mostPollMs: 250 });
  /** Every request goes to the worker's API port, whose address the client verifies. */
  const call = async (method: string, path: string, body?: unknown) =>
    (await cluster.api(WORKER)).call(method, path, body);
  const kubectl = (...args: string[]) => cluster.kubectlMust(WORKER, args);
  const inPod = (pod: string, script: string) => kubectl('exec', pod, '--', 'sh', '-c', script);
  const page = async (host: number, url: string) =>
    (await lab.exec(host, ['curl', '-sS', '--noproxy', '*', '--max-time', '2', url])).stdout;
  const containers = () => lab.docker(WORKER, 'ps', '--format', '{{.Names}}');

  const claim = (name: string, spec: object = {}) =>
    call('POST', CLAIMS, {
      metadata: { name },
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '10Mi' } }, ...spec },
    });
  function mount(name: string, claimName: string, host: number) {
    const spec = {
      nodeName: undefined,
      nodeSelector: { 'kubernetes.io/hostname': `h${host}` },
      volumes: [{ name: 'data', persistentVolumeClaim: { claimName } }],
      containers: [
        {
          name: 'c',
          image: 'busybox:skein',
          command: ['sleep', '600'],
          volumeMounts: [{ name: 'data', mountPath: '/data' }],
        },
      ],
    };
    return sites.run(webPod(name, 0, { spec }), WAIT_MS);
  }
  async function copiesOf(claimName: string): Promise<string[]> {
    const { spec } = await call('GET', `${CLAIMS}/${claimName}`);
    return (await call('GET', `${VOLUMES}/${spec.volumeName}`)).metadata.annotations['volumes.skein.dev/copies'].split(
      ',',
    );
  }

  before('the peers and the worker are ready', async () => {
    await cluster.agent(1).start();
    await cluster.ready(1);
    const [forPeers, forWorkers] = [
      await cluster.agent(1).createToken(),
      await cluster.agent(1).createToken('--worker'),
    ];
    await Promise.all(
      [2, 3, WORKER].map((host) => cluster.agent(host).start('--join', host === WORKER ? forWorkers : forPeers)),
    );
    for (const host of [2, 3, WORKER]) await cluster.ready(host);
    await sites.deploy([1, WORKER]);
    await sites.allReach();
  });

  it('serves node ports, load balancers and metrics, and its pods reach the API', async () => {
    const spec = { type: 'LoadBalancer', selector: { site: 'web-1' }, ports: [{ port: 8081, targetPort: WEB_PORT }] };
    const service = await call('POST', `${DEFAULT}/services`, { metadata: { name: 'web' }, spec });
    for (const port of [service.spec.ports[0].nodePort, 8081]) {
      const url = `http://${lab.address(WORKER)}:${port}/`;
      await until(`${url} answers`, async () => (await page(2, url)) === `${PAGE_TEXT}h1\n`);
    }
    await until('its usage is known', async () => (await kubectl('top', 'pod', 'web-4')).includes('web-4'));
    const token = await inPod('web-4', 'cat /var/run/secrets/kubernetes.io/serviceaccount/token');
    const curl = ['curl', '-sSk', '--noproxy', '*', '-H', `Authorization: Bearer ${token}`, 'https://10.96.0.1/api'];
    assert.match((await sites.inPod(WORKER, curl)).stdout, /APIVersions/);
  });

  it('creates, expands, snapshots, restores and deletes local volumes', async () => {
    await claim('local');
    await mount('first', 'local', WORKER);
    await inPod('first', 'echo kept >/data/file');
    await kubectl('patch', 'pvc', 'local', '-p', '{"spec":{"resources":{"requests":{"storage":"20Mi"}}}}');
    await until('it has grown', async () => (await call('GET', `${CLAIMS}/local`)).status.capacity.storage === '20Mi');
    await call('POST', SNAPSHOTS, {
      metadata: { name: 'then' },
      spec: { source: { persistentVolumeClaimName: 'local' } },
    });
    await until('the snapshot is ready', async () => (await call('GET', `${SNAPSHOTS}/then`)).status?.readyToUse);
    const dataSource = { apiGroup: 'snapshot.storage.k8s.io', kind: 'VolumeSnapshot', name: 'then' };
    for (const host of [1, WORKER]) {
      await claim(`restored-${host}`, { dataSource, resources: { requests: { storage: '20Mi' } } });
      await mount(`restored-${host}`, `restored-${host}`, host);
      assert.equal(await inPod(`restored-${host}`, 'cat /data/file'), 'kept\n');
    }
    await claim('clone', {
      dataSource: { kind: 'PersistentVolumeClaim', name: 'restored-1' },
      resources: { requests: { storage: '20Mi' } },
    });
    await mount('clone', 'clone', WORKER);
    assert.equal(await inPod('clone', 'cat /data/file'), 'kept\n');
    for (const pod of ['first', 'restored-1', 'restored-4', 'clone']) await call('DELETE', `${PODS}/${pod}`);
    for (const path of [SNAPSHOTS, CLAIMS]) await call('DELETE', path);
    for (const path of [VOLUMES, '/apis/snapshot.storage.k8s.io/v1/volumesnapshotcontents']) {
      await until(`${path} is empty`, async () => (await call('GET', path)).items.length === 0);
    }
  });

  it("keeps a copy of another machine's volume only when told to", async () => {
    await claim('shared', { storageClassName: 'skein-replicated' });
    await mount('writer', 'shared', WORKER);
    await inPod('writer', 'echo first >/data/file');
    await until('a peer has a copy', async () => (await copiesOf('shared')).length > 1);
    const host = Number((await copiesOf('shared')).find((name) => name !== 'h4')?.slice(1));
    await call('DELETE', `${PODS}/writer`);
    // No other peer takes the copy meanwhile.
    const others = [1, 2, 3].filter((one) => one !== host).map((one) => `h${one}`);
    await kubectl('cordon', ...others);
    await mount('moved', 'shared', host);
    await until('the worker has lost its copy', async () => !(await copiesOf('shared')).includes('h4'));
    await inPod('moved', 'echo second >>/data/file');
    await kubectl('label', 'node', 'h4', 'worker.skein.dev/volume-copies=true');
    await until('the worker has a copy', async () => (await copiesOf('shared')).includes('h4'));
    await call('DELETE', `${PODS}/moved`);
    await mount('back', 'shared', WORKER);
    assert.equal(await inPod('back', 'cat /data/file'), 'first\nsecond\n');
    await kubectl('uncordon', ...others);
  });

  it('keeps an idle volume without writing its Lease', async () => {
    const { spec } = await call('GET', `${CLAIMS}/shared`);
    await until(
      'the last write is older than a renewal lasts',
      async () => {
        const lease = await call(
          'GET',
          `/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/volume-${spec.volumeName}`,
        );
        return Date.now() - Date.parse(lease.spec.renewTime) > 15_000;
      },
      2 * WAIT_MS,
    );
    await inPod('back', 'echo third >>/data/file');
  });

  it('goes on with another peer when its own is cut off', async () => {
    const servers = async () => [
      ...(await readFile(cluster.agent(WORKER).logFile, 'utf8')).matchAll(/connected to a peer server=[\d.]+\.(\d+):/g),
    ];
    const used = Number((await servers()).at(-1)?.[1]);
    await lab.cut(used);
    try {
      const { tookMs } = await eventually(
        'it has switched',
        WAIT_MS,
        async () => Number((await servers()).at(-1)?.[1]) !== used,
        { mostPollMs: 20 },
      );
      console.log(`      the switch from h${used} took ${Math.round(tookMs)} ms`);
      await until('a pod is created', () =>
        kubectl(
          'run',
          'later',
          '--image=busybox:skein',
          '--overrides={"spec":{"nodeName":"h4"}}',
          '--',
          'sleep',
          '600',
        ),
      );
      await until('it runs', async () => (await inPod('later', 'echo hello')) === 'hello\n');
      await inPod('back', 'echo fourth >>/data/file');
    } finally {
      await lab.heal(used);
    }
    await until(
      'the peers are together',
      async () => (await call('GET', '/skein/v1/status')).view.members.length === 3,
    );
  });

  it('is not ready when it is cut off, and stops the pods that were deleted meanwhile', async () => {
    const api = await cluster.api(1);
    const readiness = async () =>
      (await api.get('/api/v1/nodes/h4')).status.conditions.find(({ type }: Json) => type === 'Ready').status;
    await lab.cut(WORKER);
    try {
      await until('its Node is not ready', async () => (await readiness()) === 'Unknown', 2 * WAIT_MS);
      assert.match(await containers(), /web-4/);
      await api.send('DELETE', `${PODS}/web-4?gracePeriodSeconds=0`);
    } finally {
      await lab.heal(WORKER);
    }
    await until('its Node is ready', async () => (await readiness()) === 'True');
    await until('the pod has ended', async () => !(await containers()).includes('web-4'));
  });

  it('stops its pods and ends when its Node is deleted', async () => {
    await sites.run(webPod('last', WORKER));
    await (await cluster.api(1)).call('DELETE', '/api/v1/nodes/h4');
    await until('the agent ends', () => Promise.resolve(!cluster.agent(WORKER).running));
    assert.equal((await containers()).trim(), '');
  });
});
