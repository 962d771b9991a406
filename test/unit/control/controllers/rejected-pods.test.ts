import assert from 'node:assert/strict';
import type { KubeObject } from '../../../../src/api/object.js';
import { PODS, REPLICASETS, STATEFULSETS } from '../../../../src/api/resource.js';
import { replicaSetController } from '../../../../src/control/controllers/replicaset/controller.js';
import { statefulSetController } from '../../../../src/control/controllers/statefulset/controller.js';
import { endTerminating, harness, replicaSet, type Harness } from './harness.js';

describe('pods that kubelets reject', () => {
  let h: Harness;
  beforeEach(() => {
    h = harness();
  });
  afterEach(() => h.stop());

  /** Rejects every new pod for so long, and returns how many there were. */
  async function rejectFor(seconds: number, only?: string): Promise<number> {
    let count = 0;
    for (let step = 0; step < seconds * 10; step++) {
      await h.clock.advance(100);
      await endTerminating(h);
      for (const pod of h.client.all(PODS).filter(({ status }) => status?.phase !== 'Failed')) {
        if (only !== undefined && pod.metadata.name !== only) continue;
        await h.client.updateStatus(PODS, { ...pod, status: { phase: 'Failed', reason: 'SysctlForbidden' } });
        count++;
      }
    }
    return count;
  }

  for (const [resource, controller] of [
    [REPLICASETS, replicaSetController],
    [STATEFULSETS, statefulSetController],
  ] as const) {
    it(`are replaced ever more slowly by a ${resource.kind}, and at once when it changes`, async () => {
      await h.run(controller(h));
      const { metadata, spec } = replicaSet(1);
      await h.client.create<KubeObject>(resource, { metadata, spec });
      // At about 0, 0, 1, 3, 7, 15 and 31 s.
      assert.equal(await rejectFor(40), 7);
      await h.client.patch(resource, 'ns', 'web', 'merge', { spec: { minReadySeconds: 1 } });
      assert.ok((await rejectFor(1)) > 0);
    });
  }

  it('do not delay the other members of a StatefulSet', async () => {
    await h.run(statefulSetController(h));
    const { metadata, spec } = replicaSet(2);
    await h.client.create<KubeObject>(STATEFULSETS, { metadata, spec: { ...spec, podManagementPolicy: 'Parallel' } });
    assert.equal(await rejectFor(40, 'web-0'), 7);
    await h.client.delete(PODS, 'ns', 'web-1');
    assert.equal(await rejectFor(1, 'web-0'), 0);
    const members = h.client.all(PODS).map((pod) => [pod.metadata.name, pod.metadata.deletionTimestamp]);
    assert.deepEqual(members, [['web-1', undefined]]);
  });
});
