import assert from 'node:assert/strict';
import { VOLUMESNAPSHOTS } from '../../../../../src/api/storage/snapshots.js';
import { seededRandom } from '../../../../../src/base/random.js';
import { keepUnsent } from '../../../../../src/features/federation/volumes/promotion.js';
import { ManualClock } from '../../../../simulator/manual-clock.js';
import { MemoryClient } from '../../../../simulator/memory-client.js';
import { stored } from '../../../../support/stored.js';

describe('the unsent writes of a former home', () => {
  it('get one snapshot for each takeover, also in the same epoch of a later protection', async () => {
    const client = new MemoryClient({ clock: new ManualClock(), random: seededRandom(1) });
    const claim = { metadata: { namespace: 'shop', name: 'data', uid: 'claim' } };
    for (const protection of ['first', 'first', 'second']) await keepUnsent(client, stored(claim), 2, protection);
    assert.equal(client.all(VOLUMESNAPSHOTS).length, 2);
  });
});
