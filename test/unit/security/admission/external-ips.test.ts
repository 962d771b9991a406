import assert from 'node:assert/strict';
import { seededRandom } from '../../../../src/base/random.js';
import { ipv6ConfigMap } from '../../../../src/api/skein/cluster-ipv6.js';
import type { Service, ServiceSpec } from '../../../../src/api/types/core-v1.js';
import { externalIps } from '../../../../src/security/admission/external-ips.js';
import { ServiceAllocation } from '../../../../src/security/admission/service-allocation.js';
import { attributes, lookups } from './attributes.js';

const service = (namespace: string, spec: ServiceSpec): Service => ({ metadata: { namespace, name: 'web' }, spec });
const at = (namespace: string, ip: string, port: number) =>
  service(namespace, { externalIPs: [ip], ports: [{ port }] });

describe('addresses of Services in other namespaces', () => {
  const balancer = {
    ...service('b', { ports: [{ port: 443 }] }),
    status: { loadBalancer: { ingress: [{ ip: '192.0.2.9' }] } },
  };
  const services = [at('a', '2001:db8::1', 80), balancer];
  const write = (object: Service, oldObject?: Service) => () =>
    externalIps.validate?.(
      attributes('services', object, oldObject ? { operation: 'UPDATE', oldObject } : {}),
      lookups({ services }),
    );

  it('cannot be taken as an external IP at the same port', () => {
    assert.throws(write(at('c', '2001:DB8:0::1', 80)), /port 80\/TCP of this address is used by a Service in another/);
    assert.throws(write(at('c', '192.0.2.9', 443)), /port 443\/TCP/);
    assert.throws(write(at('c', '192.0.2.9', 443), at('c', '192.0.2.9', 444)), /port 443\/TCP/);
  });

  it('can be shared at other ports, within a namespace, and where that was stored before', () => {
    assert.doesNotThrow(write(at('c', '2001:db8::1', 81)));
    assert.doesNotThrow(write(at('a', '2001:db8::1', 80)));
    assert.doesNotThrow(write(at('c', '192.0.2.9', 443), at('c', '192.0.2.9', 443)));
  });

  it("must be a node's or an allowed one in a confined namespace, unless they were stored before", () => {
    const labels = { 'pod-security.kubernetes.io/enforce': 'baseline' };
    const annotations = { 'pod-security.skein.dev/external-ips': '192.0.2.2' };
    const state = lookups({
      namespaces: [{ metadata: { name: 'c', labels, annotations } }],
      nodes: [{ metadata: { name: 'h1' }, status: { addresses: [{ type: 'InternalIP', address: '192.0.2.1' }] } }],
    });
    const confined = (ip: string, more = {}) =>
      externalIps.validate?.(attributes('services', at('c', ip, 80), { namespace: 'c', ...more }), state);
    assert.throws(() => confined('192.0.2.3'), /192.0.2.3.*no node has this address/);
    confined('192.0.2.3', { operation: 'UPDATE', oldObject: at('c', '192.0.2.3', 80) });
    for (const ip of ['192.0.2.1', '192.0.2.2']) confined(ip);
  });

  it('cannot be taken as a cluster IP in another spelling', () => {
    const six = (namespace: string, ip: string) =>
      service(namespace, { type: 'ClusterIP', clusterIP: ip, clusterIPs: [ip], ipFamilies: ['IPv6'] });
    const state = lookups({ services: [six('a', 'fd00:0:0:ffff::a0')], configmaps: [ipv6ConfigMap('fd00::/48')] });
    const allocation = new ServiceAllocation({ random: seededRandom(1) });
    assert.throws(
      () => allocation.admit(attributes('services', six('b', 'fd00:0:0:FFFF::00A0')), state),
      /already allocated/,
    );
  });
});
