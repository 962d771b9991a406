/** A rented server as the only peer, and two workers in homes behind NATs. */
import assert from 'node:assert/strict';
import type { Json } from './harness/api.js';
import { useCluster } from './harness/cluster.js';
import { THREE_SITES } from './harness/lab.js';
import { PAGE_TEXT, PODS, Sites, WEB_PORT, webPod } from './harness/sites.js';
import { eachGoesOn } from './harness/steps.js';
import { waiter } from '../support/eventually.js';

const WAIT_MS = 60_000;
const DEFAULT = '/api/v1/namespaces/default';
const NETWORKING = '/apis/networking.k8s.io/v1/namespaces/default';

describe('workers behind NATs', function () {
  this.timeout(5 * WAIT_MS);
  const cluster = useCluster(3, {
    agents: false,
    sites: THREE_SITES,
    // The volume ends on the only peer, and workers take no copies unless they are told to.
    problems: [/^PersistentVolumeClaim default\/data has no current copy$/],
  });
  const sites = new Sites(cluster);
  const { lab } = cluster;
  eachGoesOn();

  const until = waiter(WAIT_MS, { mostPollMs: 500 });
  const call = async (method: string, path: string, body?: unknown) => (await cluster.api(1)).call(method, path, body);
  const inPod = (pod: string, script: string) => cluster.kubectlMust(1, ['exec', pod, '--', 'sh', '-c', script]);
  const curl = (url: string) => ['curl', '-sS', '--noproxy', '*', '--max-time', '2', url];

  it('join with one token, and their pods reach all others, encrypted', async () => {
    await cluster.agent(1).start();
    await cluster.ready(1, WAIT_MS);
    const token = await cluster.agent(1).createToken('--worker');
    await Promise.all([2, 3].map((host) => cluster.agent(host).start('--join', token)));
    for (const name of ['h2', 'h3'])
      await until(`${name} is ready`, async () => cluster.nodeIsReady(await cluster.api(1), name));
    await sites.deploy();
    await sites.allReach();
    assert.equal(await sites.pagesInClearText(), 0);
  });

  it('do not supply the program for a new machine', async () => {
    const { code, stderr } = await cluster.kubectl(1, ['get', '--raw', '/skein/v1/release/h2']);
    assert.notEqual(code, 0);
    assert.match(stderr, /h2 is not a full peer/);
  });

  it('serve Services, DNS, logs and exec', async () => {
    const spec = { selector: { site: 'web-3' }, ports: [{ port: 80, targetPort: WEB_PORT }] };
    await call('POST', `${DEFAULT}/services`, { metadata: { name: 'web' }, spec });
    await until(
      'the Service answers by name',
      async () => (await inPod('web-2', 'timeout 3 wget -qO- web')) === `${PAGE_TEXT}h3\n`,
    );
    await until(
      'the log is served',
      async () => (await cluster.kubectlMust(1, ['logs', 'web-3'])) === `${PAGE_TEXT}h3\n`,
    );
  });

  it('enforce NetworkPolicies', async () => {
    const ingress = [{ from: [{ podSelector: { matchLabels: { site: 'web-2' } } }] }];
    const spec = { podSelector: { matchLabels: { site: 'web-3' } }, ingress };
    await call('POST', `${NETWORKING}/networkpolicies`, { metadata: { name: 'only-2' }, spec });
    await until('the pod on h1 is refused', async () => (await sites.inPod(1, curl(sites.urlOf(3)))).code !== 0);
    await sites.reaches(2, 3);
    await call('DELETE', `${NETWORKING}/networkpolicies/only-2`);
    await sites.reaches(1, 3);
  });

  it("run images of the cluster's registry and of a peer's engine", async () => {
    await sites.nameImage(1, 'web:1');
    const { code, stderr } = await sites.skein(1, 'image', 'push', 'web:1');
    assert.equal(code, 0, stderr);
    await sites.run(webPod('pushed', 2, { image: 'skein.internal/default/web:1' }), WAIT_MS);
    await sites.run(webPod('fetched', 3, { image: 'web:1' }), WAIT_MS);
  });

  it('have replicated volumes, whose copies go to a peer', async () => {
    const claim = { storageClassName: 'skein-replicated', accessModes: ['ReadWriteOnce'] };
    await call('POST', `${DEFAULT}/persistentvolumeclaims`, {
      metadata: { name: 'data' },
      spec: { ...claim, resources: { requests: { storage: '10Mi' } } },
    });
    const run = (name: string, node: string) => {
      const volumeMounts = [{ name: 'data', mountPath: '/data' }];
      const spec = {
        nodeName: undefined,
        nodeSelector: { 'kubernetes.io/hostname': node },
        volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }],
        containers: [{ name: 'c', image: 'busybox:skein', command: ['sleep', '600'], volumeMounts }],
      };
      return sites.run(webPod(name, 0, { spec }), WAIT_MS);
    };
    await run('writer', 'h2');
    await until('a copy follows', async () => {
      const { status } = await call('GET', `${DEFAULT}/persistentvolumeclaims/data`);
      return status.conditions?.some(({ message }: Json) => message?.includes('copied to h1,'));
    });
    await inPod('writer', 'echo kept >/data/file; ln -s file /data/link');
    await call('DELETE', `${PODS}/writer`);
    await run('reader', 'h1');
    assert.equal(await inPod('reader', 'cat /data/link'), 'kept\n');
    await call('DELETE', `${PODS}/reader`);
  });

  it('serve an Ingress only when told to', async () => {
    const defaultBackend = { service: { name: 'web', port: { number: 80 } } };
    await call('POST', `${NETWORKING}/ingresses`, { metadata: { name: 'web' }, spec: { defaultBackend } });
    const serves = async (host: number) =>
      (await lab.exec(host, curl('http://127.0.0.1/'))).stdout === `${PAGE_TEXT}h3\n`;
    await until('the peer serves it', () => serves(1));
    assert.ok(!(await serves(2)));
    await cluster.kubectlMust(1, ['label', 'node', 'h2', 'worker.skein.dev/ingress=true']);
    await until('the worker serves it', () => serves(2));
  });

  it('carry pod traffic in their feeds where UDP does not pass', async () => {
    await lab.run('udp', 3, 'block');
    await until('the peer uses a stream', async () => {
      const { nodes } = await call('GET', '/skein/v1/network');
      return nodes[0].paths.some(({ node, path, reachable }: Json) => node === 'h3' && path === 'stream' && reachable);
    });
    await sites.reaches(1, 3, WAIT_MS);
    await sites.reaches(2, 3, WAIT_MS);
  });

  it('restart their pods after a power cut with no peer in reach', async () => {
    await cluster.agent(1).kill();
    await cluster.agent(2).kill();
    await lab.run('kill', 2);
    await lab.run('start', 2);
    await cluster.agent(2).start();
    for (const pod of ['web-2', 'pushed']) await until(`${pod} runs`, () => lab.runsPod(2, pod));
    await cluster.agent(1).start();
  });
});
