import assert from 'node:assert/strict';
import { LEASES, NODES, PERSISTENTVOLUMES, VOLUMEATTACHMENTS } from '../../../../../src/api/resource.js';
import { attachmentName } from '../../../../../src/api/storage/attachments.js';
import type { Lease } from '../../../../../src/api/types/coordination-v1.js';
import type { Node } from '../../../../../src/api/types/core-v1.js';
import { attachDetachController } from '../../../../../src/control/controllers/attachdetach/controller.js';
import { volume } from '../../../api/storage/objects.js';
import { harness, type Harness } from '../harness.js';

describe('a volume that no pod has any more', () => {
  let h: Harness;
  afterEach(() => h.stop());

  const node = (ready: string, volumesInUse = ['kubernetes.io/csi/d^h']): Node => ({
    metadata: { name: 'a' },
    status: { conditions: [{ type: 'Ready', status: ready }], volumesInUse },
  });
  const lease = (): Lease => ({
    metadata: { namespace: 'kube-system', name: 'volume-v' },
    spec: { holderIdentity: 'a', leaseDurationSeconds: 12, renewTime: new Date(h.clock.nowMs()).toISOString() },
  });

  async function begin(spec: object, ready: string): Promise<void> {
    h = harness();
    h.client.seed(PERSISTENTVOLUMES, volume('v', '1Gi', { csi: { driver: 'd', volumeHandle: 'h' }, ...spec }));
    h.client.seed(NODES, node(ready));
    if (!('accessModes' in spec)) h.client.seed(LEASES, lease());
    h.client.seed(VOLUMEATTACHMENTS, {
      metadata: { name: attachmentName('h', 'd', 'a') },
      spec: { attacher: 'd', nodeName: 'a', source: { persistentVolumeName: 'v' } },
    });
    await h.run(attachDetachController(h));
  }

  async function isAttachedAfter(seconds: number): Promise<boolean> {
    await h.clock.advance(seconds * 1_000);
    return h.client.all(VOLUMEATTACHMENTS).length > 0;
  }

  it('stays with a holder that renews, even without a Node', async () => {
    await begin({}, 'Unknown');
    await h.client.delete(NODES, '', 'a');
    for (let renewals = 0; renewals < 50; renewals++) {
      assert.ok(await isAttachedAfter(10));
      await h.client.update(LEASES, lease());
    }
  });

  it('is taken from a lost holder after six minutes', async () => {
    await begin({}, 'Unknown');
    assert.ok(await isAttachedAfter(359));
    assert.ok(!(await isAttachedAfter(3)));
    assert.equal(h.client.all(LEASES)[0]?.spec?.holderIdentity, '');
  });

  it('is taken from a lost holder of a device only when its Node is deleted', async () => {
    await begin({ volumeMode: 'Block' }, 'Unknown');
    assert.ok(await isAttachedAfter(600));
    await h.client.delete(NODES, '', 'a');
    assert.ok(!(await isAttachedAfter(3)));
  });

  it('stays with one of several nodes until that has unmounted it', async () => {
    await begin({ accessModes: ['ReadWriteMany'] }, 'True');
    assert.ok(await isAttachedAfter(600));
    await h.client.updateStatus(NODES, node('True', []));
    assert.ok(!(await isAttachedAfter(1)));
  });

  it('is taken from a lost one of several nodes after six minutes', async () => {
    await begin({ accessModes: ['ReadWriteMany'] }, 'Unknown');
    assert.ok(await isAttachedAfter(359));
    assert.ok(!(await isAttachedAfter(2)));
  });
});
