import assert from 'node:assert/strict';
import { LEASES, NAMESPACES } from '../../../src/api/resource.js';
import { seededRandom } from '../../../src/base/random.js';
import { refuseIfEnding } from '../../../src/cli/protections.js';
import { recordEnding } from '../../../src/features/federation/protection/endings.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { MemoryClient } from '../../simulator/memory-client.js';

describe('removing the link to a third site', () => {
  const third = { name: 'arbiter', clusterId: 'third' };
  const ending = { namespace: 'shop', id: 'p1', peerId: 'standby', witnessId: 'third', epoch: 1, isAgreed: false };
  let client: MemoryClient;

  beforeEach(async () => {
    client = new MemoryClient({ clock: new ManualClock(), random: seededRandom(1) });
    await client.create(NAMESPACES, { metadata: { name: 'kube-system' } });
  });

  it('is refused until the site knows of a forced end, or the administrator gives the message up', async () => {
    await recordEnding(client, ending);
    const message = await refuseIfEnding(client, third).then(String, (error: Error) => error.message);
    const [, lease = ''] = /"shop" is unprotected.* delete lease ([\w-]+)"/.exec(message) ?? assert.fail(message);
    await client.delete(LEASES, 'kube-system', lease);
    await refuseIfEnding(client, third);
  });

  it('is not held up by an agreed end, or by a message for another site', async () => {
    await recordEnding(client, { ...ending, isAgreed: true });
    await recordEnding(client, { ...ending, id: 'p2', witnessId: 'other' });
    await assert.doesNotReject(refuseIfEnding(client, third));
  });
});
