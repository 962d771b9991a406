/** NetworkPolicies between pods of two hosts, as users meet them: through a Service, with probes and short jobs. */
import assert from 'node:assert/strict';
import { useCluster } from './harness/cluster.js';
import { eventually } from '../support/eventually.js';
import { note } from './harness/report.js';

const POLICIES = '/apis/networking.k8s.io/v1/namespaces/default/networkpolicies';
const PODS = '/api/v1/namespaces/default/pods';
const SERVICES = '/api/v1/namespaces/default/services';
/** Short jobs at once. */
const JOBS = 6;

describe('NetworkPolicies on two hosts', function () {
  this.timeout(180_000);
  const cluster = useCluster(2, { problems: [] });
  /** The Service's address. */
  let service = '';

  const run = async (name: string, host: number, command: string, labels: object = {}, fields: object = {}) =>
    (await cluster.api(1)).call('POST', PODS, {
      metadata: { name, labels },
      spec: {
        nodeName: `h${host}`,
        restartPolicy: 'Never',
        terminationGracePeriodSeconds: 0,
        containers: [{ name: 'c', image: 'busybox:1.36', command: ['sh', '-c', command], ...fields }],
      },
    });
  const apply = async (name: string, spec: object) =>
    (await cluster.api(2)).call('POST', POLICIES, { metadata: { name }, spec });
  const reaches = async (pod: string) => {
    const wget = ['timeout', '1', 'wget', '-q', '-O', '/dev/null', `http://${service}/`];
    return (await cluster.kubectl(1, ['exec', pod, '--', ...wget])).code === 0;
  };
  const read = async (name: string) => (await cluster.api(1)).get(`${PODS}/${name}`);
  const readiness = async () => {
    const { status } = await read('server');
    return status.conditions.find(({ type }: { type: string }) => type === 'Ready');
  };

  before(async () => {
    const api = await cluster.api(1);
    const { spec } = await api.call('POST', SERVICES, {
      metadata: { name: 'web' },
      spec: { selector: { app: 'web' }, ports: [{ port: 80, targetPort: 8080 }] },
    });
    service = spec.clusterIP;
    const readinessProbe = { httpGet: { port: 8080 }, periodSeconds: 1, failureThreshold: 2 };
    await run('server', 2, 'exec httpd -f -p 8080 -h /www', { app: 'web' }, { readinessProbe });
    await run('stranger', 1, 'exec sleep 600');
    await eventually('the server answers', 30_000, () => reaches('stranger'));
  });

  it('refuses everything to pods that a policy isolates, but not to the probes of their host', async () => {
    const ready = await readiness();
    await apply('deny-all', { podSelector: {}, policyTypes: ['Ingress'] });
    await eventually('the server is out of reach', 20_000, async () => !(await reaches('stranger')));
    const { code } = await cluster.lab.exec(2, [
      'curl',
      '-sf',
      '--max-time',
      '5',
      '-o',
      '/dev/null',
      `http://${service}/`,
    ]);
    assert.equal(code, 0, 'the host of the server reaches it');
    await run('late', 2, 'exec httpd -f -p 8080 -h /www', {}, { readinessProbe: { httpGet: { port: 8080 } } });
    await eventually('a pod becomes ready behind the policy', 30_000, async () => {
      const { status } = await read('late');
      return status.containerStatuses?.[0].ready;
    });
    assert.deepEqual(await readiness(), ready);
  });

  it('lets short jobs through with their first packet', async () => {
    await apply('jobs', {
      podSelector: { matchLabels: { app: 'web' } },
      ingress: [{ from: [{ podSelector: { matchLabels: { job: 'yes' } } }], ports: [{ port: 8080 }] }],
    });
    const names = Array.from({ length: JOBS }, (_, i) => `job-${i}`);
    // The kernel tells whether it had to ask for a connection twice.
    const command = `timeout 20 wget -q -O /dev/null http://${service}/ && grep ^TcpExt /proc/net/netstat`;
    for (const name of names) await run(name, 1, command, { job: 'yes' });
    const { value: phases, tookMs } = await eventually('all jobs are over', 40_000, async () => {
      const all = await Promise.all(names.map(async (name) => (await read(name)).status.phase as string));
      return all.every((one) => one === 'Succeeded' || one === 'Failed') && all;
    });
    note(`${JOBS} jobs in ${tookMs} ms`);
    assert.deepEqual(
      phases,
      names.map(() => 'Succeeded'),
    );
    for (const name of names) {
      const [keys = [], values = []] = (await cluster.kubectlMust(1, ['logs', name]))
        .split('\n')
        .map((l) => l.split(' '));
      assert.equal(values[keys.indexOf('TCPSynRetrans')], '0', `${name} had to try again`);
    }
    assert.equal(await reaches('stranger'), false, 'others stay out');
  });

  it('protects pods while the agent of their host is away, and takes its rules over', async () => {
    await cluster.agent(2).kill();
    assert.equal(await reaches('stranger'), false);
    await cluster.agent(2).start();
    await cluster.allReady();
    assert.equal(await reaches('stranger'), false);
    const api = await cluster.api(2);
    for (const name of ['deny-all', 'jobs']) await api.call('DELETE', `${POLICIES}/${name}`);
    await eventually('the server answers again', 20_000, () => reaches('stranger'));
  });
});
