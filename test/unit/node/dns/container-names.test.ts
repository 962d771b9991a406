import assert from 'node:assert/strict';
import { keyOf } from '../../../../src/api/object.js';
import {
  containerAddresses,
  containerName,
  SERVICE_INDEXES,
  SLICE_INDEXES,
} from '../../../../src/node/dns/container-names.js';
import { translated, type Json } from '../../compose/project.js';

const STABLE = '10.96.0.7';
const PROJECTS = {
  shop: `{my_web: {image: a, networks: [edge, default]}, member: {image: a, scale: 3}, api: {image: a, scale: 2, expose: [80]},
    front: {image: a, scale: 2, expose: [80], x-skein: {addresses: containers}}, guest: {image: a, network_mode: "service:my_web"}}`,
  edge: '{proxy: {image: a, networks: [edge]}}',
  other: '{spy: {image: a}}',
};
const projects = Object.entries(PROJECTS).map(([namespace, services]) =>
  translated(`{name: ${namespace}, services: ${services}, networks: {edge: {name: edge}}}`, {}, { namespace }),
);

const lister = (objects: Json[], indexes: Json = {}) => ({
  list: () => objects,
  get: (namespace: string, name: string) =>
    objects.find((one) => keyOf(one) === (namespace ? `${namespace}/${name}` : name)),
  byIndex: (index: string, value: string) => objects.filter((one) => indexes[index](one).includes(value)),
});

/** `pods` has the last bytes of each service's addresses. A negative one is that of a pod that is not ready. */
function resolverOf(client: string, pods: Record<string, number[]>) {
  const all = projects.flatMap((one) => one.all('Service'));
  const services = all.map((one) => ({ ...one, spec: { clusterIPs: [STABLE] } }));
  const slices = services.toReversed().map(({ metadata }) => ({
    metadata: { ...metadata, labels: { ...metadata.labels, 'kubernetes.io/service-name': metadata.name } },
    addressType: 'IPv4',
    endpoints: pods[metadata.name]?.map((byte) => ({
      addresses: [`10.0.0.${Math.abs(byte)}`],
      conditions: { ready: byte > 0 },
      targetRef: { name: `pod${Math.abs(byte)}` },
    })),
  }));
  const { metadata, spec } = projects
    .flatMap((one) => one.all('Deployment'))
    .find((one) => one.metadata.name === client);
  const sources = {
    services: lister(services, SERVICE_INDEXES),
    slices: lister(slices, SLICE_INDEXES),
    namespaces: lister(
      ['shop', 'edge'].map((name) => ({ metadata: { name, labels: { 'networks.skein.dev/edge': '' } } })),
    ),
    podAt: () => ({ metadata: { ...metadata, ...spec.template.metadata } }),
    isInZone: (name: string) => name === 'pod3.shop.svc.local',
  };
  return {
    ask: (name: string) => containerAddresses(name, '10.0.0.9', 'local', sources)?.join().replaceAll('10.0.0.', ''),
    reverse: (byte: number) => containerName(`10.0.0.${byte}`, '10.0.0.9', sources),
  };
}

describe('the names of containers', () => {
  it('keep the stable address for a client that may resolve only once', () => {
    const { ask } = resolverOf('member', { 'my-web': [1], api: [2, 3] });
    assert.deepEqual(['my_web', 'shop-my_web-1', 'api.shop.svc.local', 'api'].map(ask), [
      STABLE,
      STABLE,
      STABLE,
      '2,3',
    ]);
  });

  it('show a replica all replicas, and others the ready ones if there are any', () => {
    assert.equal(resolverOf('member', { member: [1, -2] }).ask('member'), '1,2,9');
    assert.equal(resolverOf('api', { member: [1, -2] }).ask('member'), '1');
    assert.equal(resolverOf('api', { member: [-1, -2] }).ask('member'), '1,2');
  });

  it('never have the stable address with addresses: containers', () => {
    assert.equal(resolverOf('api', { front: [1, -2] }).ask('front.shop.svc.local'), '1,2');
    assert.equal(resolverOf('api', {}).ask('front.shop.svc.local'), '');
    assert.equal(resolverOf('front', {}).ask('front.shop.svc.local'), '9');
    assert.equal(projects[0]!.workload('front').spec.template.metadata.annotations['skein.dev/dns-aliases'], undefined);
  });

  it('include host names, in the project and on its shared networks', () => {
    const seenBy = (client: string) => ['pod1', 'pod2'].map(resolverOf(client, { 'my-web': [-1], api: [2, 3] }).ask);
    assert.deepEqual(['member', 'proxy', 'spy'].map(seenBy), [
      ['1', '2'],
      ['1', undefined],
      [undefined, undefined],
    ]);
  });

  it('leave its name to a Service that is named like a pod', () => {
    assert.equal(resolverOf('member', { api: [3] }).ask('pod3.shop.svc.local'), undefined);
  });

  it('are found by address, and lead back to it', () => {
    const of = (client: string) => resolverOf(client, { 'my-web': [1], guest: [1], api: [2, 3] });
    const names = ['shop-my_web-1.shop_default', 'shop-api-2.shop_default', 'shop-my_web-1.edge', 'shop-api-2.com'];
    assert.deepEqual([1, 3].map(of('member').reverse), names.slice(0, 2));
    assert.deepEqual([1, 3].map(of('proxy').reverse), [names[2], undefined]);
    assert.equal(of('spy').reverse(1), undefined);
    assert.deepEqual(names.map(of('member').ask), ['1', '3', '1', undefined]);
    assert.deepEqual(names.map(of('proxy').ask), [undefined, undefined, '1', undefined]);
  });
});
