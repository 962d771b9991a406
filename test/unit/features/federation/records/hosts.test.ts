import assert from 'node:assert/strict';
import type { Node, Service } from '../../../../../src/api/types/core-v1.js';
import { hostsOf } from '../../../../../src/features/federation/records/hosts.js';

const WORKER = { 'skein.dev/kubelet': 'worker' };
const SERVER = { ...WORKER, 'worker.skein.dev/ingress': 'true' };
const KUBELET = { 'skein.dev/kubelet': 'upstream' };

function node(labels: Record<string, string>, internal: string, external?: string): Node {
  const outside = external ? [{ type: 'ExternalIP', address: external }] : [];
  return { metadata: { labels }, status: { addresses: [{ type: 'InternalIP', address: internal }, ...outside] } };
}

function recordFor(balancedAt: string[], ...nodes: Node[]) {
  const service: Service = {
    metadata: { namespace: 'shop', annotations: { 'external-dns.alpha.kubernetes.io/hostname': 'shop.example.com' } },
    status: { loadBalancer: { ingress: balancedAt.map((ip) => ({ ip })) } },
  };
  return hostsOf('shop', { ingresses: [], gateways: [], routes: [], services: [service], nodes }).get(
    'shop.example.com',
  );
}

describe("the addresses in a protected namespace's DNS record", () => {
  const peer = node({}, '10.0.0.1', '192.0.2.1');

  for (const labels of [WORKER, SERVER, KUBELET]) {
    it(`stay a peer's when a node with ${JSON.stringify(labels)} reports the peer's address`, () => {
      const liar = node(labels, '10.0.0.1', '203.0.113.66');
      assert.deepEqual(recordFor(['10.0.0.1'], peer, liar), ['192.0.2.1']);
      assert.deepEqual(recordFor(['10.0.0.1'], liar, peer), ['192.0.2.1']);
      assert.deepEqual(recordFor(['10.0.0.1'], node({}, '10.0.0.1'), liar), ['10.0.0.1']);
    });
  }

  it("stay a load balancer's when a worker reports its address", () => {
    const liar = node(WORKER, '192.0.2.80', '203.0.113.66');
    assert.deepEqual(recordFor(['192.0.2.80', '2001:db8::80'], peer, liar), ['192.0.2.80', '2001:db8::80']);
  });

  it('include a worker only if it may serve Ingresses', () => {
    const both = ['10.0.0.1', '10.0.0.2'];
    assert.deepEqual(recordFor(both, peer, node(WORKER, '10.0.0.2', '192.0.2.2')), ['192.0.2.1']);
    assert.deepEqual(recordFor(both, peer, node(SERVER, '10.0.0.2', '192.0.2.2')), ['192.0.2.1', '192.0.2.2']);
  });

  it('are those of both peers that have one private address at different sites', () => {
    assert.deepEqual(recordFor(['10.0.0.1'], peer, node({}, '10.0.0.1', '192.0.2.9')), ['192.0.2.1', '192.0.2.9']);
  });
});

describe('the hosts of a protected namespace', () => {
  it('leave out a name that is recorded for another, also while nothing serves it', () => {
    const service: Service = {
      metadata: {
        namespace: 'shop',
        annotations: { 'external-dns.alpha.kubernetes.io/hostname': 'shop.test, bank.test' },
      },
      status: { loadBalancer: { ingress: [{ ip: '192.0.2.80' }] } },
    };
    const owners = new Map([['bank.test', { namespace: 'bank', sharedWith: [] }]]);
    const exposed = { ingresses: [], gateways: [], routes: [], services: [service], nodes: [], owners };
    assert.deepEqual([...hostsOf('shop', exposed).keys()], ['shop.test']);
  });
});
