/** Two agents, one of them on a cloud's machine, and a stand-in that makes the writes of a cloud controller manager. */
import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Api, Json } from './harness/api.js';
import { kubectl } from './harness/kubectl.js';
import { ADDRESS, localAgents, type LocalAgent } from './harness/local-agent.js';
import { MAIN } from './harness/program.js';
import { waiter } from '../support/eventually.js';

const PATIENCE_MS = 60_000;
const UNINITIALIZED = 'node.cloudprovider.kubernetes.io/uninitialized';
const CLOUD = [
  '--cloud-provider',
  'external',
  '--node-labels',
  'pool=web',
  '--node-taints',
  'spot=yes:PreferNoSchedule',
];
const EXCLUDED = 'node.kubernetes.io/exclude-from-external-load-balancers';
const SERVICES = '/api/v1/namespaces/default/services';
const PODS = '/api/v1/namespaces/default/pods';

describe('a cloud controller manager', function () {
  this.timeout(3 * PATIENCE_MS);
  let folder: string;
  let [home, cloud, scaled] = [] as unknown as [LocalAgent, LocalAgent, LocalAgent];
  let api: Api;
  const until = waiter(PATIENCE_MS);
  const node = ({ name }: LocalAgent) => api.get(`/api/v1/nodes/${name}`);
  const taintsOf = async (agent: LocalAgent) =>
    ((await node(agent)).spec.taints ?? [])
      .map(({ key }: Json) => key)
      .toSorted()
      .join();
  const asProvider = (...args: string[]) =>
    kubectl(home.kubeconfig, ADDRESS, [
      '--server',
      `https://${ADDRESS}:${home.ports[0]}`,
      '--as',
      'system:serviceaccount:kube-system:provider',
      ...args,
    ]);

  async function provide(...args: string[]): Promise<void> {
    const { code, stderr } = await asProvider(...args);
    assert.equal(code, 0, stderr);
  }

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-cloud-'));
    [home, cloud, scaled] = (await localAgents(3, folder)) as [LocalAgent, LocalAgent, LocalAgent];
    await home.start(MAIN);
    await home.ready(1);
    await cloud.start(MAIN, '--join', await home.skein(MAIN, 'token', 'create'), ...CLOUD);
    await cloud.ready(2);
    api = await home.open();
    await api.call('POST', '/apis/rbac.authorization.k8s.io/v1/clusterrolebindings', {
      metadata: { name: 'provider' },
      roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'cluster-admin' },
      subjects: [{ kind: 'ServiceAccount', namespace: 'kube-system', name: 'provider' }],
    });
  });
  after(async () => {
    await Promise.all([home.kill(), cloud.kill(), scaled.kill()]);
    await rm(folder, { recursive: true, force: true });
  });

  it('finds its node uninitialized, and pods wait in the way that autoscalers look for', async () => {
    await until('the node is ready', async () => (await taintsOf(cloud)) === `${UNINITIALIZED},spot`);
    assert.equal((await node(cloud)).metadata.annotations['alpha.kubernetes.io/provided-node-ip'], ADDRESS);
    const spec = { nodeSelector: { pool: 'web' }, containers: [{ name: 'web', image: 'web' }] };
    await until('the pod is created', () => api.call('POST', PODS, { metadata: { name: 'web' }, spec }));
    await until(
      'the pod is unschedulable',
      async () => (await api.get(`${PODS}/web`)).status.conditions[0].reason === 'Unschedulable',
    );
  });

  it('initializes the node and owns its addresses, also after a restart of the agent', async () => {
    const addresses = [{ type: 'ExternalIP', address: '203.0.113.7' }];
    const taints = [{ key: 'spot', value: 'yes', effect: 'PreferNoSchedule' }];
    await provide(
      'patch',
      'node',
      cloud.name,
      '--type=merge',
      '-p',
      JSON.stringify({ spec: { providerID: 'cloud://7', taints } }),
    );
    await provide(
      'patch',
      'node',
      cloud.name,
      '--subresource=status',
      '--type=merge',
      '-p',
      JSON.stringify({ status: { addresses } }),
    );
    await cloud.stop();
    await until('the node is not ready', async () => (await taintsOf(cloud)).includes('unreachable'));
    await cloud.start(MAIN, ...CLOUD);
    await until('the node is ready again', async () => (await taintsOf(cloud)) === 'spot');
    assert.deepEqual((await node(cloud)).status.addresses, addresses);
    await until('the pod runs', async () => (await api.get(`${PODS}/web`)).status.phase === 'Running');
    await until('the kubelet is reached', async () => (await api.send('GET', `${PODS}/web/log`)).status === 200);
  });

  it("cannot delete a machine that is not the cloud's", async () => {
    await until('it is marked', async () => (await node(home)).spec.providerID === `skein://${home.name}`);
    assert.equal((await node(home)).metadata.labels[EXCLUDED], 'not-in-cloud');
    const { code, stderr } = await asProvider('delete', 'node', home.name);
    assert.equal(code, 1);
    assert.match(stderr, /does not belong to a cloud provider/);
    await provide('delete', 'node', cloud.name, '--dry-run=server');
  });

  it('is left the load balancers that name no class', async () => {
    const create = (name: string, port: number, more = {}) =>
      api.call('POST', SERVICES, { metadata: { name }, spec: { type: 'LoadBalancer', ports: [{ port }], ...more } });
    await create('a-theirs', 18_080);
    await create('b-ours', 18_081, { loadBalancerClass: 'skein.dev/load-balancer' });
    await until('ours has an address', async () => (await api.get(`${SERVICES}/b-ours`)).status.loadBalancer.ingress);
    assert.deepEqual((await api.get(`${SERVICES}/a-theirs`)).status.loadBalancer, {});
  });

  it('initializes and deletes workers that join with one token, and the majority stays as it is', async () => {
    const token = await home.skein(MAIN, 'token', 'create', '--worker');
    for (const instance of ['cloud://8', 'cloud://9']) {
      await scaled.start(MAIN, '--join', token, ...CLOUD);
      await until('the worker is uninitialized', async () => (await taintsOf(scaled)) === `${UNINITIALIZED},spot`);
      const spec = { providerID: instance, taints: null };
      await provide('patch', 'node', scaled.name, '--type=merge', '-p', JSON.stringify({ spec }));
      const [name, nodeSelector] = [`on-${instance.at(-1)}`, { 'skein.dev/kubelet': 'worker' }];
      await api.call('POST', PODS, {
        metadata: { name },
        spec: { nodeSelector, containers: [{ name: 'web', image: 'web' }] },
      });
      await until('a pod runs on it', async () => (await api.get(`${PODS}/${name}`)).status.phase === 'Running');
      assert.equal((await home.status()).registered.length, 2);
      await scaled.kill();
      await provide('delete', 'node', scaled.name);
      await rm(scaled.dataDir, { recursive: true });
    }
  });

  it('is handed a node that gets the setting later', async () => {
    await home.stop();
    await home.start(MAIN, '--cloud-provider', 'external');
    await until('it is uninitialized', async () => (await taintsOf(home)).includes(UNINITIALIZED));
    // The other peer tainted the node while it was away, and the handover must outlast the merge with that.
    await Promise.all([home.ready(2), cloud.ready(2)]);
    await until('only the handover is left', async () => (await taintsOf(home)) === UNINITIALIZED);
    const { spec, metadata } = await node(home);
    assert.deepEqual([spec.providerID, metadata.labels[EXCLUDED]], [undefined, undefined]);
  });
});
