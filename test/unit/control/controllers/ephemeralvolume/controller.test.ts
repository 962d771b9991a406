import assert from 'node:assert/strict';
import { EVENTS, PERSISTENTVOLUMECLAIMS, PODS } from '../../../../../src/api/resource.js';
import type { PersistentVolumeClaim } from '../../../../../src/api/types/core-v1.js';
import { ephemeralVolumeController } from '../../../../../src/control/controllers/ephemeralvolume/controller.js';
import { claim } from '../../../api/storage/objects.js';
import { harness, type Harness } from '../harness.js';

describe('the claim of a generic ephemeral volume', () => {
  const template = { metadata: { labels: { app: 'web' } }, spec: { resources: { requests: { storage: '2Gi' } } } };
  let h: Harness;
  beforeEach(async () => {
    h = harness();
    await h.run(ephemeralVolumeController(h));
  });
  afterEach(() => h.stop());

  const createPod = () =>
    h.client.create(PODS, {
      metadata: { namespace: 'ns', name: 'web', finalizers: ['example.org/slow'] },
      spec: {
        containers: [],
        volumes: [
          { name: 'other', emptyDir: {} },
          { name: 'scratch', ephemeral: { volumeClaimTemplate: template } },
        ],
      },
    });
  const deleteClaim = () => h.client.delete(PERSISTENTVOLUMECLAIMS, 'ns', 'web-scratch');
  async function claims(): Promise<PersistentVolumeClaim[]> {
    await h.clock.advance(10_000);
    return h.client.all(PERSISTENTVOLUMECLAIMS);
  }

  it('is made from the template, and belongs to the pod', async () => {
    const { uid } = (await createPod()).metadata;
    const owner = { apiVersion: 'v1', kind: 'Pod', name: 'web', uid, controller: true, blockOwnerDeletion: true };
    assert.deepEqual(
      (await claims()).map(({ metadata, spec }) => [
        metadata.name,
        metadata.labels,
        metadata.ownerReferences,
        spec?.resources,
      ]),
      [['web-scratch', template.metadata.labels, [owner], template.spec.resources]],
    );
  });

  it('is made anew when it is deleted, unless the pod goes too', async () => {
    await createPod();
    await claims();
    await deleteClaim();
    assert.equal((await claims()).length, 1);
    await h.client.delete(PODS, 'ns', 'web');
    await claims();
    await deleteClaim();
    assert.deepEqual(await claims(), []);
  });

  it("waits for somebody else's of that name to go, and says so on the pod", async () => {
    await h.client.create(PERSISTENTVOLUMECLAIMS, claim('web-scratch'));
    const before = await claims();
    const { uid } = (await createPod()).metadata;
    assert.deepEqual(await claims(), before);
    assert.deepEqual(
      h.client.all(EVENTS).map(({ reason, message }) => `${reason}: ${message}`),
      ['FailedBinding: ephemeral volume scratch: PVC ns/web-scratch was not created for pod ns/web (pod is not owner)'],
    );
    await deleteClaim();
    assert.equal((await claims())[0]?.metadata.ownerReferences?.[0]?.uid, uid);
  });
});
