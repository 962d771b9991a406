import assert from 'node:assert/strict';
import { LocalClusters } from '../../../src/installation/cluster/cluster.js';
import { describeCluster } from '../../../src/installation/cluster/kind-config.js';
import { nodeArguments, withheldCapabilities } from '../../../src/installation/cluster/node-container.js';
import { withContext, withoutContext } from '../../../src/cli/kubeconfig-file.js';

const FILE = `
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
name: ci
networking: {apiServerPort: 7000, podSubnet: 10.1.0.0/16}
nodes:
- role: worker
  extraMounts: [{hostPath: /srv/data, containerPath: /data, readOnly: true, propagation: HostToContainer}]
- role: control-plane
  labels: {zone: a}
  kubeadmConfigPatches:
  - |
    kind: InitConfiguration
    nodeRegistration:
      kubeletExtraArgs:
        node-labels: "ingress-ready=true"
  extraPortMappings: [{containerPort: 80, hostPort: 8080, listenAddress: 127.0.0.1}, {containerPort: 53, protocol: UDP}]
- role: worker
  image: kindest/node:v1.32.0
`;

describe('a cluster on one machine', () => {
  const program = {
    command: ['/usr/bin/node', '/opt/main.js'] as const,
    folders: ['/usr', '/opt'],
    withheld: ['SYS_TIME'],
  };

  it('is what a file of kind says', () => {
    const { name, nodes, apiPort, podSubnet, warnings } = describeCluster(FILE, undefined);
    assert.deepEqual([name, apiPort, podSubnet], ['ci', 7000, '10.1.0.0/16']);
    assert.deepEqual(
      nodes.map((node) => [node.name, node.labels]),
      [
        ['ci-control-plane', { 'ingress-ready': 'true', zone: 'a' }],
        ['ci-worker', {}],
        ['ci-worker2', {}],
      ],
    );
    assert.deepEqual(warnings, ['nodes[].image is ignored']);
    assert.equal(describeCluster(FILE, 'other').name, 'other');
    assert.deepEqual(
      describeCluster(undefined, undefined, 2).nodes.map((node) => node.name),
      ['skein-control-plane', 'skein-control-plane2'],
    );
  });

  it('gives Docker its ports and mounts', () => {
    const cluster = describeCluster(FILE, undefined);
    const after = (args: readonly string[], flag: string) => args.filter((_, index) => args[index - 1] === flag);
    const [first, second] = cluster.nodes.map((node, index) =>
      nodeArguments(cluster, node, program, index === 0 ? cluster.apiPort : undefined),
    );
    assert.deepEqual(after(first ?? [], '--publish'), [
      '127.0.0.1:7000:6443/tcp',
      '127.0.0.1:8080:80/tcp',
      '0.0.0.0::53/udp',
    ]);
    assert.deepEqual(after(second ?? [], '--publish'), []);
    assert.deepEqual(after(second ?? [], '--volume'), [
      '/var',
      '/usr:/usr:ro',
      '/opt:/opt:ro',
      '/srv/data:/data:ro,rslave',
    ]);
    assert.ok(first?.includes('--cap-drop=SYS_TIME'));
    assert.ok(after(first ?? [], '--env').includes('SKEIN_CLUSTER_CIDR=10.1.0.0/16'));
  });

  it('asks for no more than the machine lets anybody do', () => {
    const status = (bound: string) => `CapEff:\t0000000000000000\nCapBnd:\t${bound}\n`;
    assert.deepEqual(withheldCapabilities(status('000001ffffffffff')), []);
    assert.deepEqual(withheldCapabilities(status('000001fffeffffff')), ['SYS_RESOURCE']);
  });

  it('refuses what cannot be had, and what is misspelt, by its place in the file', () => {
    const refuses = (change: (text: string) => string, expected: RegExp) =>
      assert.throws(() => describeCluster(change(FILE), undefined), expected);
    refuses(
      (text) => text.replace('role: control-plane', 'role: master'),
      /^Error: nodes\.1\.role: must be control-plane or worker$/,
    );
    refuses((text) => text.replace('extraMounts', 'extraMount'), /nodes\.0: Unrecognized key: "extraMount"/);
    refuses((text) => text.replace('apiServerPort: 7000', 'ipFamily: dual'), /networking\.ipFamily: must be ipv4/);
    refuses((text) => text.replace('v1alpha4', 'v1alpha3'), /apiVersion: must be kind\.x-k8s\.io\/v1alpha4/);
    refuses((text) => text.replace('name: ci', 'name: My_CI'), /"My_CI" is not a valid cluster name/);
    refuses(() => 'kind: [', /invalid YAML/);
    refuses(() => '', /the file has no kind Cluster/);
  });

  it('says what the engine lacks before it starts anything', async () => {
    const engine = (missing: string) => ({
      run: (_: string, args: readonly string[]) =>
        Promise.resolve({ code: args[0] === missing ? 1 : 0, stdout: '', stderr: '' }),
    });
    await new LocalClusters(engine('none')).check('ci', ['web:1']);
    await assert.rejects(new LocalClusters(engine('network')).check('ci', []), /--bridge=none/);
    await assert.rejects(new LocalClusters(engine('image')).check('ci', ['web:1']), /"web:1" is neither/);
  });

  it('is a context beside the others of a kubeconfig', () => {
    const credentials = { server: 'https://127.0.0.1:7000', ca: 'Q0E=', cert: 'Q0VSVA==', key: 'S0VZ' };
    const before = {
      clusters: [{ name: 'work', cluster: {} }],
      contexts: [{ name: 'work' }],
      users: [],
      'current-context': 'work',
    };
    const after = withContext(before, 'kind-ci', credentials);
    assert.equal(after['current-context'], 'kind-ci');
    assert.deepEqual(after['contexts'], [
      { name: 'work' },
      { name: 'kind-ci', context: { cluster: 'kind-ci', user: 'kind-ci' } },
    ]);
    assert.deepEqual(withContext(after, 'kind-ci', credentials), after);
    assert.deepEqual(withoutContext(after, 'kind-ci')['contexts'], before.contexts);
    assert.deepEqual(withoutContext(before, 'kind-ci')['current-context'], 'work');
  });
});
