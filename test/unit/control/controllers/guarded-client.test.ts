import assert from 'node:assert/strict';
import type { KubeObject } from '../../../../src/api/object.js';
import { PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS, REPLICASETS } from '../../../../src/api/resource.js';
import { VOLUMESNAPSHOTCONTENTS, VOLUMESNAPSHOTS } from '../../../../src/api/storage/snapshots.js';
import { NoMajorityError } from '../../../../src/client/no-majority.js';
import { cascadingClient, pruningClient } from '../../../../src/control/controllers/guarded-client.js';
import { harness } from './harness.js';

const DATA = [PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, VOLUMESNAPSHOTS, VOLUMESNAPSHOTCONTENTS];

describe("the controllers' clients", () => {
  for (const [what, guard, waiting] of [
    ['pruning', pruningClient, [REPLICASETS, ...DATA]],
    ['a cascade', cascadingClient, DATA],
  ] as const) {
    it(`let ${what} delete data only with a confirmed majority, also before a partition is noticed`, async () => {
      const h = harness();
      const client = guard(h.client, h.majority);
      for (const kind of [PODS, REPLICASETS, ...DATA]) {
        const namespace = kind.namespaced ? 'ns' : '';
        h.client.seed<KubeObject>(kind, { metadata: { namespace, name: 'x' } });
        h.majority.loseUnnoticed();
        if (waiting.some((one) => one === kind)) {
          await assert.rejects(client.delete(kind, namespace, 'x'), NoMajorityError);
          assert.equal(h.client.all<KubeObject>(kind).length, 1);
          h.majority.set(true);
        }
        await client.delete(kind, namespace, 'x');
        assert.deepEqual(h.client.all<KubeObject>(kind), []);
      }
    });
  }
});
