import assert from 'node:assert/strict';
import { INGRESSCLASSES, INGRESSES, NODES } from '../../../../../src/api/resource.js';
import { SERVES_INGRESSES } from '../../../../../src/api/skein/ingress-peers.js';
import { KUBELET_LABEL } from '../../../../../src/api/skein/node-kinds.js';
import { ingressStatusController } from '../../../../../src/control/controllers/gateway/ingress-status.js';
import { whileServedElsewhere } from '../../../../../src/control/controllers/gateway/served-elsewhere.js';
import { harness } from '../harness.js';

describe('the controllers of Ingresses on a peer with ingress: false', () => {
  it('run only while another peer serves Ingresses, and publish only its address', async () => {
    const h = harness();
    async function join(n: number, serves: boolean, labels = {}): Promise<void> {
      const metadata = { name: `h${n}`, labels, annotations: { [SERVES_INGRESSES]: String(serves) } };
      await h.client.updateStatus(NODES, {
        ...(await h.client.create(NODES, { metadata })),
        status: {
          addresses: [{ type: 'InternalIP', address: `192.0.2.${n}` }],
          conditions: [{ type: 'Ready', status: 'True' }],
        },
      });
      await h.clock.advance(1_000);
    }
    await h.run(whileServedElsewhere(h, (deps) => [ingressStatusController(deps)]));
    const spec = { ingressClassName: 'skein', defaultBackend: { service: { name: 'web', port: { number: 80 } } } };
    await h.client.create(INGRESSES, { metadata: { namespace: 'ns', name: 'web' }, spec });
    await join(1, false);
    await join(2, true, { [KUBELET_LABEL]: 'worker' });
    assert.deepEqual(h.client.all(INGRESSCLASSES), []);

    await join(3, true);
    assert.deepEqual(h.client.all(INGRESSES)[0]?.status?.loadBalancer?.ingress, [{ ip: '192.0.2.3' }]);

    await h.client.delete(NODES, '', 'h3');
    await h.clock.advance(1_000);
    await h.client.delete(INGRESSCLASSES, '', 'skein');
    await h.clock.advance(1_000);
    assert.deepEqual(h.client.all(INGRESSCLASSES), []);
    await h.stop();
  });
});
