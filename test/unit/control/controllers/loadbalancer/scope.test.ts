/** The nodes that open the published ports of Compose. */
import assert from 'node:assert/strict';
import { isContext, NewMachines } from '../../../../../src/admin/offline/new-machines.js';
import { EVENTS, NODES, PODS, SERVICES } from '../../../../../src/api/resource.js';
import { entryOf, opensPorts, scopeNamesOf } from '../../../../../src/api/skein/port-scope.js';
import { requireNetwork } from '../../../../../src/base/ip-address.js';
import { planNetwork } from '../../../../../src/cluster/network/lan-plan.js';
import { loadBalancerController } from '../../../../../src/control/controllers/loadbalancer/controller.js';
import { portScopeController } from '../../../../../src/control/controllers/loadbalancer/scope-controller.js';
import type { Json } from '../../../compose/project.js';
import { harness, type Harness } from '../harness.js';

const HOME = 'a 192.168.1.0/24';
const [SERVER, FIRST, SECOND] = ['198.51.100.18', '192.168.1.10', '192.168.1.11'];
const RENTED = '198.51.100.34';
const HOSTNAME = 'kubernetes.io/hostname';

const nodeOf = (name: string, address: string, network?: string, machineID = name): Json => ({
  metadata: { name, labels: { [HOSTNAME]: name }, annotations: network ? { 'skein.dev/network': network } : {} },
  status: {
    addresses: [{ type: 'InternalIP', address }],
    conditions: [{ type: 'Ready', status: 'True' }],
    nodeInfo: { machineID },
  },
});

describe('the scope of published ports', () => {
  let h: Harness;
  const settle = () => h.clock.advance(2_000);
  async function join(...facts: Parameters<typeof nodeOf>): Promise<void> {
    h.client.seed(NODES, nodeOf(...facts));
    await settle();
  }
  async function leave(name: string): Promise<void> {
    await h.client.delete(NODES, '', name);
    await settle();
  }
  async function publish(annotations: object = {}, status: object = {}): Promise<void> {
    h.client.seed(SERVICES, {
      metadata: {
        name: 'web',
        namespace: 'shop',
        annotations: { 'skein.dev/published-ports': 'true', ...annotations },
      },
      spec: { type: 'LoadBalancer', selector: { app: 'web' }, ports: [{ port: 8080 }] },
      status,
    } as Json);
    await settle();
  }
  async function run(nodeName: string, spec: object = {}): Promise<void> {
    const metadata = { name: `web-${nodeName}`, namespace: 'shop', labels: { app: 'web' } };
    h.client.seed(PODS, { metadata, spec: { nodeName, containers: [], ...spec } });
    await settle();
  }
  const service = () => h.client.get(SERVICES, 'shop', 'web');
  const addresses = async () => ((await service()).status?.loadBalancer?.ingress ?? []).map(({ ip }) => ip);

  beforeEach(async () => {
    h = harness();
    await h.run(portScopeController(h), loadBalancerController(h, { reservedPorts: new Set() }));
    await join('server', SERVER, 's 198.51.100.16/28');
    await join('home', FIRST, HOME);
  });
  afterEach(() => h.stop());

  it('is a private network, wherever the pod runs, and grows only within it', async () => {
    await run('server');
    await publish();
    await join('unknown', '192.168.1.12');
    await join('twin', FIRST, 'b 192.168.1.0/24');
    await join('neighbour', SECOND, HOME);
    assert.deepEqual(await addresses(), [FIRST, SECOND]);
    assert.equal(opensPorts(await service(), entryOf(await h.client.get(NODES, '', 'twin'))), false);
  });

  it('is the network on which up ran, unless the service may not run there', async () => {
    await publish({ 'skein.dev/published-from': 'server' });
    assert.deepEqual(await addresses(), [SERVER]);
    await run('home', { nodeSelector: { [HOSTNAME]: 'home' } });
    assert.deepEqual(await addresses(), [FIRST]);
  });

  it('is every node for a public service', async () => {
    await run('home');
    await publish({ 'skein.dev/public-ports': 'true' });
    assert.deepEqual(await addresses(), [FIRST, SERVER]);
  });

  it('is the network that the pods prefer for a Service that was open everywhere', async () => {
    await publish({}, { loadBalancer: { ingress: [{ ip: FIRST }, { ip: SERVER }] } });
    const preference = { matchExpressions: [{ key: HOSTNAME, operator: 'In', values: ['server'] }] };
    const nodeAffinity = { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, preference }] };
    await run('home', { affinity: { nodeAffinity } });
    assert.deepEqual(await addresses(), [SERVER]);
  });

  it('leaves the Service without an address while its network is down, and says why', async () => {
    await run('home');
    await publish();
    const home: Json = await h.client.get(NODES, '', 'home');
    await h.client.updateStatus(NODES, { ...home, status: { ...home.status, conditions: [] } });
    await settle();
    assert.deepEqual(await addresses(), []);
    const { items } = await h.client.list(EVENTS);
    assert.match(items.map(({ message }) => message).join(), /only on the network of home, where no node is ready/);
  });

  it('outlasts its machines, and passes to no other one that takes a name', async () => {
    await run('home');
    await publish();
    await join('neighbour', SECOND, HOME);
    await leave('home');
    assert.deepEqual(await addresses(), [SECOND]);
    await leave('neighbour');
    await join('neighbour', '198.51.100.34', 'c 198.51.100.32/28', 'rented');
    assert.deepEqual([await addresses(), scopeNamesOf(await service())], [[], ['neighbour']]);
    await leave('neighbour');
    await join('neighbour', SECOND, HOME);
    assert.deepEqual(await addresses(), [SECOND]);
  });

  async function restoreOntoNewMachines(): Promise<void> {
    const { items } = await h.client.list(NODES);
    const context = items.map((object) => ({ group: '', resource: 'nodes', object })).filter(isContext);
    const machines = new NewMachines(context, { volumes: [] } as Json, 'restore', () => 'uid');
    const restored: Json = machines.rewrite({ group: '', resource: 'services', object: await service() });
    for (const { metadata } of (await h.client.list(PODS)).items) await h.client.delete(PODS, 'shop', metadata.name);
    for (const { metadata } of items) await leave(metadata.name);
    await h.client.updateStatus(SERVICES, { ...(await service()), status: restored.status });
    await join('rented', RENTED, 'c 198.51.100.32/28');
  }

  it('is chosen again after a restore onto new machines, but a private one does not become public', async () => {
    await run('home');
    await publish();
    await restoreOntoNewMachines();
    assert.deepEqual(await addresses(), []);
    await join('new', SECOND, 'd 192.168.1.0/24');
    assert.deepEqual(await addresses(), [SECOND]);
    await run('rented', { nodeSelector: { [HOSTNAME]: 'rented' } });
    assert.deepEqual(await addresses(), [SECOND]);
  });

  it('may be public after a restore if it was', async () => {
    await run('server');
    await publish({ 'skein.dev/published-from': 'server' });
    await restoreOntoNewMachines();
    assert.deepEqual(await addresses(), [RENTED]);
  });
});

describe("a node's network", () => {
  const aged = (node: Json, age: number) => ({
    ...node,
    metadata: { ...node.metadata, uid: `uid${age}`, creationTimestamp: `202${age}` },
  });
  const planned = (self: Json, network: string, ...neighbours: Json[]) =>
    planNetwork({ self: aged(self, 2), networks: [requireNetwork(network)], neighbours, distant: [] });

  it("is its own until it finds an older neighbour, and then stays that one's", () => {
    const older = aged(nodeOf('home', FIRST, HOME), 1);
    assert.equal(planned(nodeOf('new', SECOND), '192.168.1.0/24'), 'uid2 192.168.1.0/24');
    assert.equal(planned(nodeOf('new', SECOND, 'uid2 192.168.1.0/24'), '192.168.1.0/24', older), HOME);
    assert.equal(planned(nodeOf('new', SECOND, HOME), '192.168.1.0/24'), HOME);
  });

  it('changes when the machine moves', () => {
    assert.notEqual(planned(nodeOf('new', SERVER, HOME), '198.51.100.16/28'), HOME);
  });
});
