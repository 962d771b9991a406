import assert from 'node:assert/strict';
import { applyDefaults } from '../../../../src/api/defaults/defaults.js';
import { decodeObject } from '../../../../src/api/schema/decode.js';
import { KindRegistry } from '../../../../src/api/schema/registry.js';
import { SOURCE_RANGES_ANNOTATION } from '../../../../src/api/source-ranges.js';
import { prepareForCreate } from '../../../../src/api/strategy/strategy.js';
import { validateCreate, validateUpdate } from '../../../../src/api/validation/validate.js';

const registry = KindRegistry.load();

type Body = { readonly metadata?: object; readonly spec?: object; readonly status?: object; [field: string]: unknown };

function made(key: string, { status, ...body }: Body) {
  const [group = '', version = '', resource = ''] = key.split('/');
  const info = registry.find(group, version, resource) ?? assert.fail(key);
  const metadata = { name: 'x', ...(info.namespaced ? { namespace: 'default' } : {}), ...body.metadata };
  const { object } = decodeObject(info, { ...body, metadata }, 'Strict');
  applyDefaults(info, object);
  prepareForCreate(info, object, { nowMs: 0, uid: 'u-1', nameSuffix: 'abcde' });
  const stored = { ...object, metadata: { ...object.metadata, resourceVersion: '1' } };
  const errors = status ? validateUpdate(info, { ...stored, status }, stored, 'status') : validateCreate(info, object);
  return { info, stored, fields: errors.map(({ field }) => field) };
}

const service = (spec: object, more: Body = {}) =>
  made('/v1/services', { spec: { ports: [{ port: 80 }], ...spec }, ...more });
const pod = (spec: object, more: Body = {}) =>
  made('/v1/pods', { spec: { containers: [{ name: 'c', image: 'i' }], ...spec }, ...more });
const policy = (spec: object) => made('networking.k8s.io/v1/networkpolicies', { spec: { podSelector: {}, ...spec } });
const balancer = { type: 'LoadBalancer' };

const IP_FIELDS: Readonly<Record<string, (ip: string) => { fields: string[] }>> = {
  'spec.clusterIPs[0]': (ip) => service({ clusterIP: ip }),
  'spec.externalIPs[0]': (ip) => service({ externalIPs: [ip] }),
  'status.loadBalancer.ingress[0].ip': (ip) => service(balancer, { status: { loadBalancer: { ingress: [{ ip }] } } }),
  'subsets[0].addresses[0].ip': (ip) => made('/v1/endpoints', { subsets: [{ addresses: [{ ip }] }] }),
  'endpoints[0].addresses[0]': (ip) =>
    made('discovery.k8s.io/v1/endpointslices', { addressType: 'IPv4', endpoints: [{ addresses: [ip] }] }),
  'spec.hostAliases[0].ip': (ip) => pod({ hostAliases: [{ ip }] }),
  'spec.dnsConfig.nameservers[0]': (ip) => pod({ dnsConfig: { nameservers: [ip] } }),
  'spec.containers[0].ports[0].hostIP': (hostIP) =>
    pod({ containers: [{ name: 'c', image: 'i', ports: [{ containerPort: 1, hostPort: 1, hostIP }] }] }),
  'status.podIP': (podIP) => pod({}, { status: { podIP } }),
  'status.hostIP': (hostIP) => pod({}, { status: { hostIP } }),
  'status.podIPs[0]': (ip) => pod({}, { status: { podIPs: [{ ip }] } }),
  'status.hostIPs[0]': (ip) => pod({}, { status: { hostIP: ip, hostIPs: [{ ip }] } }),
  'status.addresses[0].address': (address) =>
    made('/v1/nodes', { status: { addresses: [{ type: 'InternalIP', address }] } }),
};
const BAD_IPS = [
  '10.96.7.030',
  '0xa.96.7.1',
  '10.96.1',
  '174065438',
  '::ffff:10.96.7.1',
  'fd00::1%eth0',
  '10.96.7.1\n',
];

const CIDR_FIELDS: Readonly<Record<string, (cidr: string) => { fields: string[] }>> = {
  'spec.LoadBalancerSourceRanges[0]': (cidr) => service({ ...balancer, loadBalancerSourceRanges: [` ${cidr} `] }),
  [`metadata.annotations[${SOURCE_RANGES_ANNOTATION}]`]: (cidr) =>
    service(balancer, { metadata: { annotations: { [SOURCE_RANGES_ANNOTATION]: `10.0.0.0/8, ${cidr}` } } }),
  'spec.ingress[0].from[0].ipBlock.cidr': (cidr) => policy({ ingress: [{ from: [{ ipBlock: { cidr } }] }] }),
  'spec.egress[0].to[0].ipBlock.except[0]': (cidr) =>
    policy({ egress: [{ to: [{ ipBlock: { cidr: '0.0.0.0/0', except: [cidr] } }] }] }),
  'spec.podCIDRs[0]': (cidr) => made('/v1/nodes', { spec: { podCIDR: cidr, podCIDRs: [cidr] } }),
};
const BAD_CIDRS = ['192.0.2.0/33', '192.0.02.0/24', '192.0.2.0/024', '192.0.2.0', '192.0.2.0/24/1', '192.0.2.0/24\n-F'];

describe('validation of addresses', () => {
  for (const [fields, good, bad] of [
    [IP_FIELDS, '10.96.7.30', BAD_IPS],
    [CIDR_FIELDS, '192.0.2.0/24', [...BAD_CIDRS, '192.0.2.7/24']],
  ] as const) {
    for (const [field, make] of Object.entries(fields)) {
      it(`refuses malformed and ambiguous values in ${field}`, () => {
        assert.deepEqual(make(good).fields, []);
        for (const value of bad) assert.deepEqual(make(value).fields, [field], value);
      });
    }
  }

  it('refuses external IPs that do not name one host', () => {
    for (const ip of ['0.0.0.0', '127.0.0.1', '169.254.0.1', '224.0.0.1', 'fe80::1', '0::1']) {
      assert.deepEqual(service({ externalIPs: [ip] }).fields, ['spec.externalIPs[0]'], ip);
    }
  });

  it('refuses a line break in a resolver option', () => {
    const options = [{ name: 'ndots', value: '1\nnameserver 192.0.2.1' }];
    assert.deepEqual(pod({ dnsConfig: { options } }).fields, ['spec.dnsConfig.options[0]']);
  });

  it('refuses a NetworkPolicy with more than 1,000 rules', () => {
    const rules = (length: number) => policy({ ingress: Array.from({ length }, () => ({})) }).fields;
    assert.deepEqual([rules(1000), rules(1001)], [[], ['spec']]);
  });

  it('lets a stored invalid object change in other fields, but not gain an invalid value', () => {
    const { info, stored } = service({ ...balancer, loadBalancerSourceRanges: ['192.0.2.0/33'] });
    const update = (spec: object) =>
      validateUpdate(info, { ...stored, spec: { ...(stored as Body).spec, ...spec } }, stored, '').map(
        ({ field }) => field,
      );
    assert.deepEqual(update({ selector: { a: 'b' } }), []);
    assert.deepEqual(update({ loadBalancerSourceRanges: ['192.0.2.0/34'] }), ['spec.LoadBalancerSourceRanges[0]']);
  });
});
