import assert from 'node:assert/strict';
import type { Node } from '../../../../../src/api/types/core-v1.js';
import { isPeerNode } from '../../../../../src/api/skein/node-kinds.js';
import { servingProblem } from '../../../../../src/control/controllers/certificates/node-claims.js';

const node = (name: string, addresses: string[], kubeletVersion = 'v1.36.0') =>
  ({
    metadata: { name, labels: kubeletVersion.includes('skein') ? {} : { 'skein.dev/kubelet': 'upstream' } },
    status: { addresses: addresses.map((address) => ({ type: 'InternalIP', address })), nodeInfo: { kubeletVersion } },
  }) as Node;
const peer = node('peer', ['192.168.1.1'], 'v1.36.0+skein');

/** The node claims every address that it asks for. */
const problem = (name: string, ips: string[], dnsNames = [name]) =>
  servingProblem(
    name,
    { dnsNames, ips },
    { nodes: [peer, node(name, ips)], reserved: ['10.96.0.0/12', '198.51.100.1'] },
  );

describe('certificates of kubelets', () => {
  it("are approved for the node's own name and addresses", () => {
    assert.equal(problem('worker.example.org', ['192.168.1.2', 'fd00::2']), undefined);
  });

  it('never name a peer, a Service or the API, whatever the node claims', () => {
    for (const ip of ['192.168.1.1', '10.96.0.1', '198.51.100.1', '127.0.0.1', '::1', '::ffff:192.168.1.1'])
      assert.match(problem('worker', [ip]) ?? '', /^the address/, ip);
    for (const name of ['kubernetes', 'kubernetes.default', 'localhost', 'webhook.kube-system.svc', 'peer.local'])
      assert.match(problem(name, []) ?? '', /^the name/, name);
    assert.match(problem('worker', [], ['other']) ?? '', /^the name/);
  });

  it('need a registered node with that address', () => {
    const request = { dnsNames: [], ips: ['192.168.1.9'] };
    assert.match(
      servingProblem('worker', request, { nodes: [node('worker', [])], reserved: [] }) ?? '',
      /^the address/,
    );
    assert.match(servingProblem('peer', request, { nodes: [peer], reserved: [] }) ?? '', /^no kubelet/);
    assert.deepEqual([peer, node('worker', []), undefined].map(isPeerNode), [true, false, false]);
  });
});
