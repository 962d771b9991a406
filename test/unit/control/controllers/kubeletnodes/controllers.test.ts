import assert from 'node:assert/strict';
import { flattenedVerify } from 'jose';
import { bootstrapSecret } from '../../../../../src/api/bootstrap-token.js';
import { CONFIGMAPS, EVENTS, NETWORKPOLICIES, NODES, PODS, SECRETS } from '../../../../../src/api/resource.js';
import type { Node } from '../../../../../src/api/types/core-v1.js';
import { bootstrapTokensController } from '../../../../../src/control/controllers/kubeletnodes/bootstrap-tokens.js';
import { networkData } from '../../../../../src/control/controllers/kubeletnodes/plan.js';
import { policyWarningsController } from '../../../../../src/control/controllers/kubeletnodes/policy-warnings.js';
import { stateOf } from '../../../../../src/control/controllers/loadbalancer/nodes.js';
import { harness, type Harness } from '../harness.js';
import { stored } from '../../../../support/stored.js';

describe('controllers for upstream kubelets', () => {
  let h: Harness;
  beforeEach(() => void (h = harness()));
  afterEach(() => h.stop());

  it('sign cluster-info for a token until it expires', async () => {
    const secret = '0123456789abcdef';
    await h.run(bootstrapTokensController(h));
    await h.client.create(CONFIGMAPS, {
      metadata: { namespace: 'kube-public', name: 'cluster-info' },
      data: { kubeconfig: 'text' },
    });
    await h.client.create(SECRETS, bootstrapSecret('abcdef', secret, h.clock.nowMs() + 60_000));
    await h.clock.advance(1_000);
    const data = async () => (await h.client.get(CONFIGMAPS, 'kube-public', 'cluster-info')).data ?? {};
    const [header = '', , signature = ''] = (await data())['jws-kubeconfig-abcdef']?.split('.') ?? [];
    const jws = { protected: header, payload: Buffer.from('text').toString('base64url'), signature };
    assert.deepEqual((await flattenedVerify(jws, Buffer.from(secret))).protectedHeader, {
      alg: 'HS256',
      kid: 'abcdef',
    });
    await h.clock.advance(61_000);
    assert.deepEqual([await data(), h.client.all(SECRETS)], [{ kubeconfig: 'text' }, []]);
  });

  it('give their nodes no address of a load balancer or an Ingress', () => {
    const status = {
      addresses: [{ type: 'InternalIP', address: '192.168.1.2' }],
      conditions: [{ type: 'Ready', status: 'True' }],
    };
    const isUsable = (labels: Record<string, string>) =>
      stateOf(stored({ metadata: { name: 'n', labels }, status } as Node)).usable;
    assert.deepEqual([isUsable({}), isUsable({ 'skein.dev/kubelet': 'upstream' })], [true, false]);
  });

  it('list only well-formed addresses for the script on the nodes', () => {
    const node = (name: string, address: string) =>
      stored<Node>({
        metadata: { name },
        spec: { podCIDR: '10.244.3.0/24' },
        status: { addresses: [{ type: 'InternalIP', address }] },
      });
    const api = [
      { ip: '10.0.0.2', port: 6443 },
      { ip: '10.0.0.3', port: 443 },
      { ip: '10.0.0.1', port: 6443 },
    ];
    assert.deepEqual(networkData([node('a', '10.0.0.9'), node('b', '10.0.0.8 dev lo')], api, '10.244.0.0/16'), {
      'cluster-cidr': '10.244.0.0/16',
      'api-port': '6443',
      'api-addresses': '10.0.0.1\n10.0.0.2\n',
      nodes: 'a 10.244.3.0/24 10.0.0.9 10.244.3.1 10.244.3.2 10.244.3.254\n',
    });
  });

  it('warn about a pod that a later NetworkPolicy selects', async () => {
    h.client.seed(NODES, { metadata: { name: 'upstream', labels: { 'skein.dev/kubelet': 'upstream' } } });
    for (const nodeName of ['upstream', 'peer'])
      h.client.seed(PODS, {
        metadata: { namespace: 'ns', name: `on-${nodeName}` },
        spec: { nodeName, containers: [] },
      });
    await h.run(policyWarningsController(h));
    await h.client.create(NETWORKPOLICIES, { metadata: { namespace: 'ns', name: 'deny' }, spec: { podSelector: {} } });
    await h.clock.advance(10_000);
    assert.deepEqual(
      h.client.all(EVENTS).map(({ involvedObject, reason }) => [involvedObject.name, reason]),
      [['on-upstream', 'NetworkPolicyUnenforced']],
    );
  });
});
