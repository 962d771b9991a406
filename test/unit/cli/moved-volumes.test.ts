import assert from 'node:assert/strict';
import { LEASES, NODES, PERSISTENTVOLUMES } from '../../../src/api/resource.js';
import { DATA_FINALIZER, nodesOfVolume } from '../../../src/api/storage/claims.js';
import type { Node } from '../../../src/api/types/core-v1.js';
import { moved, movesOf } from '../../../src/cli/moved-volumes.js';
import type { MemoryClient } from '../../simulator/memory-client.js';
import { harness } from '../control/controllers/harness.js';

const node = (name: string, status: string): Node => ({
  metadata: { name },
  status: { conditions: [{ type: 'Ready', status }] },
});
const on = (name: string) => ({
  nodeAffinity: {
    required: {
      nodeSelectorTerms: [
        { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In' as const, values: [name] }] },
      ],
    },
  },
});

describe('volumes of machines that are gone', () => {
  let client: MemoryClient;
  beforeEach(() => {
    client = harness().client;
    client.seed(NODES, node('old', 'Unknown'));
    client.seed(NODES, node('new', 'True'));
    client.seed(LEASES, { metadata: { namespace: 'kube-system', name: 'volume-pv' } });
  });
  const volume = (home: string) =>
    client.seed(PERSISTENTVOLUMES, {
      metadata: { name: 'pv', finalizers: [DATA_FINALIZER] },
      spec: { claimRef: { namespace: 'ns', name: 'data', uid: 'claim' }, ...on(home) },
    });

  it('belong to the machine that takes its place, and to the same claim', async () => {
    volume('old');
    const before = await client.get(PERSISTENTVOLUMES, '', 'pv');
    const after = await moved(client, before, movesOf(['other=old', 'old=new']));
    assert.deepEqual(nodesOfVolume(after), ['new']);
    assert.notEqual(after.metadata.uid, before.metadata.uid);
    assert.deepEqual(after.metadata.finalizers, [DATA_FINALIZER]);
    assert.equal(after.spec?.claimRef?.uid, 'claim');
    assert.equal(client.all(LEASES).length, 0);
  });

  it('stay when their machine is there, or nobody says where they go', async () => {
    volume('new');
    const present = await client.get(PERSISTENTVOLUMES, '', 'pv');
    assert.equal(await moved(client, present, movesOf(['new=old'])), present);
    const lost = { ...present, spec: { ...present.spec, ...on('old') } };
    await assert.rejects(moved(client, lost, new Map()), /its machine old is not there: .* --move old=NODE/);
    await assert.rejects(moved(client, lost, movesOf(['old=old'])), /node old is not ready/);
    assert.throws(() => movesOf(['old']), /--move takes OLD=NEW/);
  });
});
