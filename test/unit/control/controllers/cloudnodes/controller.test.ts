import assert from 'node:assert/strict';
import { NODES, PERSISTENTVOLUMES } from '../../../../../src/api/resource.js';
import { cloudNodesController } from '../../../../../src/control/controllers/cloudnodes/controller.js';
import { harness, type Harness } from '../harness.js';

const EXTERNAL = { 'skein.dev/cloud-provider': 'external' };

describe('the cloud nodes controller', () => {
  let h: Harness;
  const node = (name: string) => h.client.get(NODES, '', name);
  beforeEach(async () => {
    h = harness();
    await h.run(cloudNodesController(h));
  });
  afterEach(() => h.stop());

  it('marks other machines only once a node has a provider', async () => {
    await h.client.create(NODES, { metadata: { name: 'home' } });
    await h.clock.advance(1_000);
    assert.equal((await node('home')).spec?.providerID, undefined);
    await h.client.create(NODES, { metadata: { name: 'cloud', annotations: EXTERNAL } });
    await h.clock.advance(1_000);
    assert.equal((await node('home')).spec?.providerID, 'skein://home');
    assert.equal((await node('cloud')).spec?.providerID, undefined);
  });

  it('takes its marks back from a node that a merge left both marked and handed over', async () => {
    const labels = { 'node.kubernetes.io/exclude-from-external-load-balancers': 'not-in-cloud', pool: 'web' };
    const spec = { providerID: 'skein://late' };
    await h.client.create(NODES, { metadata: { name: 'late', annotations: EXTERNAL, labels }, spec });
    await h.clock.advance(1_000);
    const late = await node('late');
    assert.deepEqual([late.spec?.providerID, late.metadata.labels], [undefined, { pool: 'web' }]);
  });

  it("keeps autoscalers off a machine for as long as it has a volume's only copy, and leaves a user's annotation", async () => {
    const annotations = { ...EXTERNAL, 'karpenter.sh/do-not-disrupt': 'true' };
    await h.client.create(NODES, { metadata: { name: 'cloud', annotations } });
    await h.client.create(PERSISTENTVOLUMES, {
      metadata: { name: 'data', annotations: { 'volumes.skein.dev/copies': 'cloud' } },
      spec: { csi: { driver: 'volumes.skein.dev', volumeHandle: 'data' } },
    });
    await h.clock.advance(1_000);
    assert.equal(
      (await node('cloud')).metadata.annotations?.['cluster-autoscaler.kubernetes.io/scale-down-disabled'],
      'true',
    );
    await h.client.patch(PERSISTENTVOLUMES, '', 'data', 'merge', {
      metadata: { annotations: { 'volumes.skein.dev/copies': 'cloud,home' } },
    });
    await h.clock.advance(1_000);
    assert.deepEqual((await node('cloud')).metadata.annotations, annotations);
  });
});
