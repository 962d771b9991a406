/** A key rotation on real hosts: a server and a home as peers, and a worker in another home. Run by `scripts/release-check sites`. */
import assert from 'node:assert/strict';
import type { Json } from '../e2e/harness/api.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { THREE_SITES } from '../e2e/harness/lab.js';
import { PAGE_TEXT, PODS, Sites, webPod } from '../e2e/harness/sites.js';
import { waiter } from '../support/eventually.js';

const WAIT_MS = 60_000;
const CLAIMS = '/api/v1/namespaces/default/persistentvolumeclaims';
const ACCOUNT = '/var/run/secrets/kubernetes.io/serviceaccount';

describe('a key rotation across sites', function () {
  this.timeout(5 * WAIT_MS);
  this.bail(true);
  const cluster = useCluster(3, { agents: false, sites: THREE_SITES });
  const sites = new Sites(cluster);

  const until = waiter(WAIT_MS, { mostPollMs: 500 });
  const call = async (method: string, path: string, body?: unknown) => (await cluster.api(1)).call(method, path, body);
  const inPod = (pod: string, script: string) => cluster.kubectlMust(1, ['exec', pod, '--', 'sh', '-c', script]);
  const curl = (...words: string[]) => ['curl', '-sS', '--noproxy', '*', '--max-time', '10', ...words];
  const containers = async () =>
    (await call('GET', PODS)).items.map(({ status }: Json) => status.containerStatuses[0].containerID);
  async function skein(...words: string[]): Promise<void> {
    const { code, stderr } = await sites.skein(1, ...words);
    assert.equal(code, 0, stderr);
  }
  function mount(name: string, node: string) {
    const volumeMounts = [{ name: 'data', mountPath: '/data' }];
    const spec = {
      nodeName: undefined,
      nodeSelector: { 'kubernetes.io/hostname': node },
      volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }],
      containers: [{ name: 'c', image: 'busybox:skein', command: ['sleep', '600'], volumeMounts }],
    };
    return sites.run(webPod(name, 0, { spec }), WAIT_MS);
  }

  before('pods run on all hosts, one with a replicated volume', async () => {
    await cluster.agent(1).start();
    await cluster.ready(1, WAIT_MS);
    await cluster.agent(2).start('--join', await cluster.agent(1).createToken());
    await cluster.agent(3).start('--join', await cluster.agent(1).createToken('--worker'));
    for (const name of ['h2', 'h3'])
      await until(`${name} is ready`, async () => cluster.nodeIsReady(await cluster.api(1), name));
    await sites.deploy();
    await sites.allReach();
    const spec = { storageClassName: 'skein-replicated', accessModes: ['ReadWriteOnce'] };
    await call('POST', CLAIMS, {
      metadata: { name: 'data' },
      spec: { ...spec, resources: { requests: { storage: '10Mi' } } },
    });
    await mount('writer', 'h3');
    await sites.nameImage(1, 'web:1');
    await skein('image', 'push', 'web:1');
  });

  it('loses no request between pods, and restarts no container', async () => {
    const before = await containers();
    const load = { isOver: false, failures: [] as string[] };
    const asking = (
      [
        [1, 2],
        [2, 3],
      ] as const
    ).map(async ([from, to]) => {
      while (!load.isOver) {
        const { code, stderr } = await sites.inPod(from, curl(sites.urlOf(to)));
        if (code !== 0) load.failures.push(stderr);
      }
    });
    await skein('rotate', '--yes', '--grace', '10s').finally(() => (load.isOver = true));
    await Promise.all(asking);
    cluster.closeConnections();
    assert.deepEqual(load.failures, []);
    assert.deepEqual(await containers(), before);
  });

  it("serves logs and exec, and the pods' tokens open the API", async () => {
    for (const host of [1, 2, 3]) {
      const pod = `web-${host}`;
      await until('the log', async () => (await cluster.kubectlMust(1, ['logs', pod])) === `${PAGE_TEXT}h${host}\n`);
      const header = `Authorization: Bearer ${await inPod(pod, `cat ${ACCOUNT}/token`)}`;
      assert.match((await sites.inPod(host, curl('-k', '-H', header, 'https://10.96.0.1/api'))).stdout, /APIVersions/);
    }
  });

  it('serves images from the registry, and copies volumes', async () => {
    for (const host of [2, 3])
      await sites.run(webPod(`pushed-${host}`, host, { image: 'skein.internal/default/web:1' }), WAIT_MS);
    await inPod('writer', 'echo kept >/data/file');
    await call('DELETE', `${PODS}/writer`);
    await mount('reader', 'h1');
    assert.equal(await inPod('reader', 'cat /data/file'), 'kept\n');
  });
});
