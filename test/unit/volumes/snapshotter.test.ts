import assert from 'node:assert/strict';
import { NODES, PERSISTENTVOLUMES } from '../../../src/api/resource.js';
import { COPIES, SKEIN_DRIVER } from '../../../src/api/storage/claims.js';
import { CONTENT_FINALIZER, VOLUMESNAPSHOTCONTENTS } from '../../../src/api/storage/snapshots.js';
import { snapshotter } from '../../../src/volumes/snapshots/snapshotter.js';
import { harness } from '../control/controllers/harness.js';

describe('a deleted snapshot', () => {
  it('waits for each machine that has it, until that is taken out of the cluster', async () => {
    const h = harness();
    const removed: string[] = [];
    const unasked = () => assert.fail('nobody asks');
    const data = {
      has: unasked,
      hasSnapshot: unasked,
      take: unasked,
      send: unasked,
      remove: async (name: string) => void removed.push(name),
    };
    for (const name of ['a', 'b']) h.client.seed(NODES, { metadata: { name } });
    h.client.seed(VOLUMESNAPSHOTCONTENTS, {
      metadata: { name: 's', annotations: { [COPIES]: 'a,b' }, finalizers: [CONTENT_FINALIZER] },
      spec: {
        driver: SKEIN_DRIVER,
        deletionPolicy: 'Delete',
        source: {},
        volumeSnapshotRef: { namespace: 'ns', name: 's' },
      },
    });
    await h.run(
      snapshotter(
        {
          ...h,
          data,
          nodes: h.informers.of(NODES),
          volumes: h.informers.of(PERSISTENTVOLUMES),
          contents: h.informers.of(VOLUMESNAPSHOTCONTENTS),
        },
        'b',
      ),
    );
    await h.client.delete(VOLUMESNAPSHOTCONTENTS, '', 's');
    await h.clock.advance(20_000);
    assert.deepEqual([removed, h.client.all(VOLUMESNAPSHOTCONTENTS).length], [['s'], 1]);
    await h.client.delete(NODES, '', 'a');
    await h.clock.advance(20_000);
    assert.deepEqual(h.client.all(VOLUMESNAPSHOTCONTENTS), []);
    await h.stop();
  });
});
