import assert from 'node:assert/strict';
import type { Stored } from '../../../../../src/api/object.js';
import { ADDRESS_HOLDERS } from '../../../../../src/api/skein/address-holders.js';
import { GATEWAYCLASSES, GATEWAYS } from '../../../../../src/api/gateway/resources.js';
import {
  CONFIGMAPS,
  ENDPOINTSLICES,
  EVENTS,
  INGRESSCLASSES,
  INGRESSES,
  NODES,
  SERVICES,
} from '../../../../../src/api/resource.js';
import type { Service } from '../../../../../src/api/types/core-v1.js';
import type { Gateway } from '../../../../../src/api/types/gateway-v1.js';
import { requireNetwork } from '../../../../../src/base/ip-address.js';
import { loadBalancerController } from '../../../../../src/control/controllers/loadbalancer/controller.js';
import { planAddresses, type Situation } from '../../../../../src/control/controllers/loadbalancer/plan.js';
import { readPools } from '../../../../../src/control/controllers/loadbalancer/pools.js';
import { harness, type Harness } from '../harness.js';
import { stored } from '../../../../support/stored.js';

let age = 0;
const service = (name: string, port = 80, more: Partial<Service['spec']> & object = {}, annotations = {}) =>
  stored<Service>({
    metadata: {
      namespace: 'ns',
      name,
      uid: name,
      annotations,
      creationTimestamp: new Date(++age * 1000).toISOString(),
    },
    spec: { type: 'LoadBalancer', ports: [{ port }], ...more },
  });
const holding = (one: Stored<Service>, ...ips: string[]): Stored<Service> => ({
  ...one,
  status: { loadBalancer: { ingress: ips.map((ip) => ({ ip })) } },
});
const pools = (data: Record<string, string>) => readPools({ metadata: {}, data }).pools;

const plan = (services: Stored<Service>[], more: Partial<Situation> = {}) => {
  const { assignments, holders } = planAddresses({
    services,
    nodes: ['a', 'b', 'c'].map((name, i) => {
      const address = `10.0.0.${i + 1}`;
      return { name, address, addresses: [address, `fd00::${i + 1}`], usable: name !== 'c' };
    }),
    endpoints: new Map(services.map(({ metadata }) => [`ns/${metadata.name}`, new Set(['a', 'b'])])),
    pools: [],
    reservedPorts: new Set([22]),
    httpPorts: new Set(),
    holders: new Map(),
    ...more,
  });
  const of = (name: string) => assignments.get(`ns/${name}`);
  return { ips: (name: string) => of(name)?.ips, problem: (name: string) => of(name)?.problem, holders };
};

describe('a pool address in a cluster across sites', () => {
  const node = (name: string, link: string, network: string, usable = true) => ({
    name,
    address: '',
    addresses: [],
    usable,
    zone: link,
    link: { name: link, networks: [requireNetwork(network)], created: name },
  });
  const HOME = '192.168.1.0/24';
  const SITES = [node('a', 'cloud', '198.51.100.0/24'), node('b', 'home1', HOME), node('c', 'home2', HOME)];
  const holder = (pool: string, podsOn: string, web = service('web'), nodes = SITES) => {
    const endpoints = new Map([['ns/web', new Set(podsOn)]]);
    return [...plan([web], { nodes, endpoints, pools: pools({ default: pool }) }).holders.values()][0];
  };

  it('is held on its link, also when the pods are elsewhere', () => {
    assert.equal(holder('198.51.100.9', 'bc'), 'a');
    assert.equal(holder('192.168.1.240', 'ac'), 'b');
    assert.equal(holder('192.168.1.240', ''), undefined);
    assert.equal(holder('192.168.1.240', 'ac', service('web', 80, { externalTrafficPolicy: 'Local' })), undefined);
  });

  it("is held in the pool's zone where two links have the same network", () => {
    assert.equal(holder('192.168.1.240, zone=home2', 'abc'), 'c');
  });

  it('does not move to the other home when its own is down', () => {
    assert.equal(
      holder('192.168.1.240', 'c', undefined, [node('b', 'home1', HOME, false), node('c', 'home2', HOME)]),
      undefined,
    );
  });
});

describe('addresses of load balancers', () => {
  it('are those of the ready nodes where there are no pools', () => {
    assert.deepEqual(plan([service('web')]).ips('web'), ['10.0.0.1', '10.0.0.2']);
  });

  it('are only those of nodes with an endpoint under the external traffic policy Local', () => {
    const web = service('web', 80, { externalTrafficPolicy: 'Local' });
    assert.deepEqual(plan([web], { endpoints: new Map([['ns/web', new Set(['b'])]]) }).ips('web'), ['10.0.0.2']);
    assert.deepEqual(plan([web], { endpoints: new Map() }).ips('web'), []);
  });

  it('are of the families of the Service, its first one first', () => {
    const [four, six] = [
      ['10.0.0.1', '10.0.0.2'],
      ['fd00::1', 'fd00::2'],
    ] as const;
    for (const [ipFamilies, wanted] of [
      [['IPv4'], four],
      [['IPv6'], six],
      [
        ['IPv4', 'IPv6'],
        [...four, ...six],
      ],
      [
        ['IPv6', 'IPv4'],
        [...six, ...four],
      ],
    ] as const) {
      const web = service('web', 80, { ipFamilies: [...ipFamilies] });
      assert.deepEqual(plan([web]).ips('web'), wanted);
      // Nor does it move when the status is there, or a pool comes.
      const later = plan([holding(web, ...wanted)], { pools: pools({ default: '10.1.0.1' }) });
      assert.deepEqual(later.ips('web'), wanted);
    }
  });

  it('are none where no node has one of the family, with the reason', () => {
    const web = service('web', 80, { ipFamilies: ['IPv6'] });
    const nodes = [{ name: 'a', address: '10.0.0.1', addresses: ['10.0.0.1'], usable: true }];
    const { ips, problem } = plan([web], { nodes });
    assert.deepEqual([ips('web'), problem('web')], [[], 'no ready node has an IPv6 address']);
  });

  it('come from no pool for a Service whose only family no pool has', () => {
    const given = { pools: pools({ default: '10.1.0.1' }) };
    const web = service('web', 80, { ipFamilies: ['IPv6'] });
    assert.deepEqual(plan([web], given).ips('web'), ['fd00::1', 'fd00::2']);
    const asking = service('asking', 80, { ipFamilies: ['IPv6'], loadBalancerIP: '10.1.0.1' });
    assert.match(plan([asking], given).problem('asking') ?? '', /it has no IPv4/);
  });

  it('are one of each family from pools, as the policy asks', () => {
    const [four, both] = [pools({ default: '10.1.0.0/29' }), pools({ default: '10.1.0.0/29', six: 'fd01::/120' })];
    const dual = (policy: 'PreferDualStack' | 'RequireDualStack', more = {}) =>
      service('web', 80, { ipFamilyPolicy: policy, ipFamilies: ['IPv6', 'IPv4'], ...more });
    const of = (web: Stored<Service>, given: typeof four) => {
      const { ips, problem } = plan([web], { pools: given });
      return [ips('web'), problem('web')];
    };
    const missing = 'no IPv6 address is free in pool "default"';
    assert.deepEqual(of(service('web', 80, { ipFamilies: ['IPv6'] }), both), [['fd01::1'], undefined]);
    assert.deepEqual(of(dual('RequireDualStack'), both), [['fd01::1', '10.1.0.1'], undefined]);
    assert.deepEqual(of(dual('PreferDualStack'), four), [['10.1.0.1'], undefined]);
    assert.deepEqual(of(dual('RequireDualStack'), four), [[], missing]);
    // Who has one keeps it, and gets the other when there is one.
    const old = holding(dual('RequireDualStack'), '10.1.0.5');
    assert.deepEqual(of(old, four), [['10.1.0.5'], missing]);
    assert.deepEqual(of(old, both), [['fd01::1', '10.1.0.5'], undefined]);
    const asking = dual('PreferDualStack', { loadBalancerIP: '10.1.0.2, FD01:0::7' });
    assert.deepEqual(of(asking, both), [['10.1.0.2', 'fd01::7'], undefined]);
  });

  it('of IPv6 have a node with a pod that has IPv6', () => {
    const web = service('web', 80, { ipFamilyPolicy: 'RequireDualStack', ipFamilies: ['IPv4', 'IPv6'] });
    const endpoints = new Map([
      ['ns/web', new Set(['a', 'b'])],
      ['ns/web IPv6', new Set(['b'])],
    ]);
    for (const six of ['fd01::1', 'fd01::2', 'fd01::3', 'fd01::4']) {
      const given = pools({ default: `10.1.0.1,${six}` });
      assert.equal(plan([web], { pools: given, endpoints }).holders.get(six), 'b');
    }
  });

  it('never give a port of the nodes away twice: who has it keeps it, else the older', () => {
    const [old, young] = [service('old'), service('young')];
    const fresh = plan([young, old]);
    assert.deepEqual([fresh.ips('old'), fresh.ips('young')], [['10.0.0.1', '10.0.0.2'], []]);
    assert.equal(fresh.problem('young'), 'port 80/TCP of the nodes is taken by ns/old');
    const kept = plan([old, holding(young, '10.0.0.1')]);
    assert.deepEqual([kept.ips('old'), kept.ips('young')], [[], ['10.0.0.1', '10.0.0.2']]);
  });

  it('never take the machines’ own ports', () => {
    assert.match(plan([service('git', 22)]).problem('git') ?? '', /port 22\/TCP is the machines' own/);
    assert.deepEqual(plan([service('git', 22)], { pools: pools({ default: '10.1.0.1' }) }).ips('git'), ['10.1.0.1']);
  });

  it('leave Ingresses and Gateways their ports, but keep those of before', () => {
    const httpPorts = new Set([80]);
    const later = plan([service('web'), service('other', 81)], { httpPorts });
    assert.deepEqual([later.ips('web'), later.ips('other')], [[], ['10.0.0.1', '10.0.0.2']]);
    assert.match(later.problem('web') ?? '', /^port 80\/TCP of the nodes serves Ingresses and Gateways: /);
    const before = plan([holding(service('web'), '10.0.0.1')], { httpPorts });
    assert.deepEqual(before.ips('web'), ['10.0.0.1', '10.0.0.2']);
    assert.match(before.problem('web') ?? '', /no Ingress or Gateway is reached at it/);
    assert.deepEqual(plan([service('web')], { httpPorts, pools: pools({ a: '10.1.0.1' }) }).ips('web'), ['10.1.0.1']);
  });

  it('come from the pools, one each, and stay', () => {
    const given = pools({ default: '10.1.0.1-10.1.0.2', dmz: '10.2.0.0/30' });
    const services = [
      holding(service('kept'), '10.1.0.2'),
      service('first'),
      service('more'),
      service('dmz', 80, {}, { 'metallb.universe.tf/address-pool': 'dmz' }),
      service('asked', 80, { loadBalancerIP: '10.2.0.1' }),
    ];
    const { ips, problem } = plan(services, { pools: given });
    assert.deepEqual(['kept', 'first', 'more', 'dmz', 'asked'].map(ips), [
      ['10.1.0.2'],
      ['10.1.0.1'],
      ['10.2.0.1'],
      ['10.2.0.2'],
      [],
    ]);
    assert.equal(problem('asked'), 'the address 10.2.0.1 is taken by ns/more');
    assert.equal(
      plan([service('no', 80, { loadBalancerIP: '9.9.9.9' })], { pools: given }).problem('no'),
      'the address 9.9.9.9 is in no address pool',
    );
  });

  it('stay with their Service when an older one asks for them, or changes its pool', () => {
    const given = { pools: pools({ default: '10.1.0.1', dmz: '10.2.0.1' }) };
    for (const wish of [{ 'skein.dev/addresses': '10.2.0.1' }, { 'metallb.universe.tf/address-pool': 'dmz' }]) {
      const [old, young] = [service('old', 80, {}, wish), service('young')];
      const { ips } = plan([holding(old, '10.1.0.1'), holding(young, '10.2.0.1')], given);
      assert.deepEqual([ips('old'), ips('young')], [[], ['10.2.0.1']]);
    }
  });

  it('are never those of nodes, however wide the pool is', () => {
    const given = { pools: pools({ default: '10.0.0.0/24, fd00::/64' }) };
    const dual = service('web', 80, { ipFamilies: ['IPv4', 'IPv6'] });
    assert.deepEqual(plan([dual], given).ips('web'), ['10.0.0.4', 'fd00::4']);
    const asking = plan([service('web', 80, { loadBalancerIP: '10.0.0.2' })], given);
    assert.deepEqual([asking.ips('web'), asking.problem('web')], [[], 'the address 10.0.0.2 is that of the node b']);
  });

  it('leave a Service on the nodes where it is when the first pool comes', () => {
    const old = holding(service('old'), '10.0.0.1', '10.0.0.2');
    assert.deepEqual(plan([old], { pools: pools({ default: '10.1.0.1' }) }).ips('old'), ['10.0.0.1', '10.0.0.2']);
  });

  it('may be shared by Services that agree, with different ports', () => {
    const shared = (name: string, port: number) =>
      service(name, port, { loadBalancerIP: '10.1.0.1' }, { 'metallb.io/allow-shared-ip': 'dns' });
    const { ips, problem } = plan([shared('a', 53), shared('b', 80), shared('c', 53)], {
      pools: pools({ default: '10.1.0.1' }),
    });
    assert.deepEqual(['a', 'b', 'c'].map(ips), [['10.1.0.1'], ['10.1.0.1'], []]);
    assert.equal(problem('c'), 'the address 10.1.0.1 is shared with ns/a, which has port 53/TCP too');
  });

  it('have one node each, which stays while it is ready and has an endpoint', () => {
    const given = { pools: pools({ default: '10.1.0.1' }) };
    const first = plan([service('web')], given).holders.get('10.1.0.1');
    assert.ok(first === 'a' || first === 'b');
    const other = first === 'a' ? 'b' : 'a';
    const now = (endpoints: string[]) =>
      plan([service('web')], {
        ...given,
        holders: new Map([['10.1.0.1', other]]),
        endpoints: new Map([['ns/web', new Set(endpoints)]]),
      }).holders.get('10.1.0.1');
    assert.equal(now(['a', 'b']), other);
    assert.equal(now([first]), first);
    assert.equal(now(['c']), undefined, 'c is not ready');
  });

  it('are read from a ConfigMap, and what is wrong is named', () => {
    const { pools: read, problems } = readPools({
      metadata: {},
      data: { b: '10.0.0.9-10.0.0.1, x', default: '10.0.0.0/31, fd00::1-fd00::ff', c: '10.0.0.1-fd00::1' },
    });
    assert.deepEqual(
      read.map(({ name, ranges }) => [name, ranges.length]),
      [
        ['default', 2],
        ['b', 0],
        ['c', 0],
      ],
    );
    assert.deepEqual(problems, [
      'pool b: "10.0.0.9-10.0.0.1" is neither FIRST-LAST nor a network',
      'pool b: "x" is neither FIRST-LAST nor a network',
      'pool c: "10.0.0.1-fd00::1" is neither FIRST-LAST nor a network',
    ]);
  });
});

describe('load balancer controller', () => {
  let h: Harness;
  beforeEach(async () => {
    h = harness();
    await h.client.create(NODES, { metadata: { name: 'a' } });
    await ready('a', '10.0.0.1', true);
    await h.run(loadBalancerController(h, { reservedPorts: new Set(), ingressPorts: [80] }));
  });
  afterEach(() => h.stop());

  async function ready(name: string, address: string, truth: boolean): Promise<void> {
    const node = await h.client.get(NODES, '', name);
    const conditions = [{ type: 'Ready', status: truth ? ('True' as const) : ('False' as const) }];
    await h.client.updateStatus(NODES, {
      ...node,
      status: { addresses: [{ type: 'InternalIP', address }], conditions },
    });
  }
  const ingress = () => h.client.all(SERVICES)[0]?.status?.loadBalancer?.ingress;

  it('writes the status, and follows the nodes', async () => {
    await h.client.create(SERVICES, service('web'));
    await h.clock.advance(100);
    assert.deepEqual(ingress(), [{ ip: '10.0.0.1', ipMode: 'VIP' }]);
    await ready('a', '10.0.0.9', true);
    await h.clock.advance(100);
    assert.deepEqual(ingress(), [{ ip: '10.0.0.9', ipMode: 'VIP' }]);
  });

  describe('keeps a port of the nodes for its Service', () => {
    const settled = async (write: Promise<unknown>) => {
      await write;
      await h.clock.advance(1_000);
    };
    const ips = (name: string) =>
      h.client
        .all(SERVICES)
        .find(({ metadata }) => metadata.name === name)
        ?.status?.loadBalancer?.ingress?.map(({ ip }) => ip) ?? [];
    const edit = (name: string, spec: object) => settled(h.client.patch(SERVICES, 'ns', name, 'merge', { spec }));
    const addProxy = () => settled(h.client.create(SERVICES, service('proxy', 80, { externalTrafficPolicy: 'Local' })));
    const addIngress = async () => {
      await h.client.create(INGRESSCLASSES, { metadata: { name: 'skein' }, spec: { controller: 'skein.dev/ingress' } });
      const spec = { ingressClassName: 'skein' };
      await settled(h.client.create(INGRESSES, { metadata: { namespace: 'user', name: 'page' }, spec }));
    };
    const startProxy = () =>
      settled(
        h.client.create(ENDPOINTSLICES, {
          metadata: { namespace: 'ns', name: 'proxy', labels: { 'kubernetes.io/service-name': 'proxy' } },
          addressType: 'IPv4',
          endpoints: [{ addresses: ['10.244.0.2'], nodeName: 'a' }],
        }),
      );

    it('and says why it has no address before its first pod is ready', async () => {
      await addProxy();
      const said = h.client.all(EVENTS).map(({ type, reason, message }) => `${type} ${reason}: ${message}`);
      assert.match(said.join('\n'), /^Normal WaitingForAddress: no ready node has a ready pod.*$/);
    });

    it('while its pod restarts beside an Ingress', async () => {
      await addProxy();
      await startProxy();
      await addIngress();
      await settled(h.client.delete(ENDPOINTSLICES, 'ns', 'proxy'));
      assert.deepEqual(ips('proxy'), ['10.0.0.1']);
      await settled(ready('a', '10.0.0.9', true));
      assert.deepEqual(ips('proxy'), []);
      await startProxy();
      assert.deepEqual(ips('proxy'), ['10.0.0.9']);
    });

    it('before its first pod is ready', async () => {
      await addProxy();
      await addIngress();
      await startProxy();
      assert.deepEqual(ips('proxy'), ['10.0.0.1']);
    });

    it('when an older Service adds that port, which gets it once it is given up', async () => {
      await settled(h.client.create(SERVICES, service('old', 81)));
      await settled(h.client.create(SERVICES, service('young', 80)));
      await edit('old', { ports: [{ port: 81 }, { port: 80 }] });
      await settled(h.client.create(SERVICES, service('third', 81)));
      assert.deepEqual(['old', 'young', 'third'].map(ips), [[], ['10.0.0.1'], []]);
      await edit('young', { ports: [{ port: 82 }] });
      assert.deepEqual(['old', 'young', 'third'].map(ips), [['10.0.0.1'], ['10.0.0.1'], []]);
    });

    it('when an earlier owner becomes a load balancer again', async () => {
      await settled(h.client.create(SERVICES, service('old')));
      await edit('old', { type: 'ClusterIP' });
      await settled(h.client.create(SERVICES, service('young')));
      await edit('old', { type: 'LoadBalancer' });
      assert.deepEqual(['old', 'young'].map(ips), [[], ['10.0.0.1']]);
    });

    it('but gives it no further port that serves Ingresses', async () => {
      await settled(h.client.create(SERVICES, service('web', 81)));
      await addIngress();
      await edit('web', { ports: [{ port: 80 }] });
      assert.deepEqual(ips('web'), []);
    });
  });

  it('leaves Services of another class alone', async () => {
    await h.client.create(SERVICES, service('web', 80, { loadBalancerClass: 'example.com/other' }));
    await h.clock.advance(100);
    assert.equal(ingress(), undefined);
  });

  it('names the node of an address before it gives the address out', async () => {
    const data = { default: '10.1.0.1' };
    const metadata = { namespace: 'kube-system', name: 'skein-address-pools' };
    await h.client.create(CONFIGMAPS, { metadata, data });
    await h.client.create(ENDPOINTSLICES, {
      metadata: { namespace: 'ns', name: 'web-1', labels: { 'kubernetes.io/service-name': 'web' } },
      addressType: 'IPv4',
      endpoints: [{ addresses: ['10.244.0.2'], nodeName: 'a', conditions: { ready: true } }],
      ports: [],
    });
    await h.client.create(SERVICES, service('web'));
    await h.clock.advance(100);
    const holders = h.client.all(CONFIGMAPS).find((map) => map.metadata.name === ADDRESS_HOLDERS.name);
    assert.deepEqual(holders?.data, { '10.1.0.1': 'a' });
    assert.deepEqual(ingress(), [{ ip: '10.1.0.1', ipMode: 'VIP' }]);
  });

  it('gives Gateways addresses of their own, unless they live on the nodes already or none is free', async () => {
    const metadata = { namespace: 'kube-system', name: 'skein-address-pools' };
    const spec = { controllerName: 'skein.dev/gateway' };
    await h.client.create(GATEWAYCLASSES, { metadata: { name: 'skein' }, spec });
    const gateway = (name: string, status?: Gateway['status'], addresses?: Gateway['spec']['addresses']) =>
      h.client.create(GATEWAYS, {
        metadata: { namespace: 'ns', name, uid: name },
        spec: {
          gatewayClassName: 'skein',
          listeners: [{ name: 'http', port: 80, protocol: 'HTTP' }],
          ...(addresses ? { addresses } : {}),
        },
        ...(status ? { status } : {}),
      });
    const places = () => {
      const map = h.client.all(CONFIGMAPS).find((one) => one.metadata.name === 'skein-gateway-addresses');
      const names = new Map(h.client.all(GATEWAYS).map((one) => [one.metadata.uid, one.metadata.name]));
      return Object.fromEntries(Object.entries(map?.data ?? {}).map(([uid, place]) => [names.get(uid), place]));
    };
    const old = await gateway('old');
    const address = { type: 'IPAddress', value: '10.0.0.1' };
    await h.client.updateStatus(GATEWAYS, { ...old, status: { addresses: [address] } });
    await h.clock.advance(100);
    assert.deepEqual(places(), {});
    await h.client.create(CONFIGMAPS, { metadata, data: { default: '10.1.0.1-10.1.0.2' } });
    await h.clock.advance(100);
    await gateway('asking', undefined, [{ type: 'IPAddress', value: '10.1.0.1' }]);
    await h.clock.advance(100);
    await gateway('new');
    await h.clock.advance(100);
    await gateway('late');
    await h.clock.advance(100);
    assert.deepEqual(places(), { old: 'nodes', asking: '10.1.0.1', new: '10.1.0.2', late: 'nodes' });
    const holders = h.client.all(CONFIGMAPS).find((map) => map.metadata.name === ADDRESS_HOLDERS.name);
    assert.deepEqual(holders?.data, { '10.1.0.1': 'a', '10.1.0.2': 'a' });
    await h.client.delete(CONFIGMAPS, 'kube-system', 'skein-address-pools');
    await h.clock.advance(100);
    assert.deepEqual(places(), {});
  });

  it('says why there is none, once', async () => {
    await h.client.create(SERVICES, service('web', 80, { loadBalancerIP: '10.1.0.1' }));
    await h.clock.advance(100);
    await ready('a', '10.0.0.9', true);
    await h.clock.advance(100);
    const said = h.client.all(EVENTS).filter(({ reason }) => reason === 'AddressNotAssigned');
    assert.deepEqual(
      said.map(({ message, count }) => [message, count ?? 1]),
      [['the address 10.1.0.1 is in no address pool', 1]],
    );
  });
});
