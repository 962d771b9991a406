import assert from 'node:assert/strict';
import type { KubeObject } from '../../../src/api/object.js';
import { LEASES, NODES, PERSISTENTVOLUMES } from '../../../src/api/resource.js';
import { BEHIND, COPIES, SKEIN_DRIVER } from '../../../src/api/storage/claims.js';
import { seededRandom } from '../../../src/base/random.js';
import { uncopiedTable, uncopiedVolumes } from '../../../src/cli/volume-copies.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { MemoryClient } from '../../simulator/memory-client.js';

describe('volumes in skein status', () => {
  it('are those with copies of which no other ready node has the last one', async () => {
    const client = new MemoryClient({ clock: new ManualClock(), random: seededRandom(1) });
    for (const [name, status] of Object.entries({ a: 'True', b: 'True', down: 'Unknown' }))
      client.seed(NODES, { metadata: { name }, status: { conditions: [{ type: 'Ready', status }] } });
    for (const [name, annotations] of Object.entries({
      copied: { [COPIES]: 'a,b' },
      behind: { [COPIES]: 'a,b', [BEHIND]: 'a' },
      away: { [COPIES]: 'b,down' },
      alone: { [COPIES]: 'b' },
      local: {},
    })) {
      const spec = { csi: { driver: SKEIN_DRIVER }, claimRef: { namespace: 'shop', name } };
      client.seed<KubeObject>(PERSISTENTVOLUMES, { metadata: { name, annotations }, spec });
      client.seed(LEASES, {
        metadata: { namespace: 'kube-system', name: `volume-${name}` },
        spec: { holderIdentity: 'b' },
      });
    }
    const rows = uncopiedTable(await uncopiedVolumes(client))
      .trim()
      .split('\n')
      .slice(1);
    assert.deepEqual(
      rows.map((row) => row.split(/ +/).join(' ')),
      ['behind shop/behind b a', 'away shop/away b down', 'alone shop/alone b <none>'],
    );
  });
});
