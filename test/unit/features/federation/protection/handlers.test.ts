import assert from 'node:assert/strict';
import { PROTECTIONS, type Phase } from '../../../../../src/api/federation/protection.js';
import { seededRandom } from '../../../../../src/base/random.js';
import { LEASE_METHOD } from '../../../../../src/features/federation/lease/lease-calls.js';
import type { Outcome } from '../../../../../src/features/federation/lease/register.js';
import type { Caller, Links, RequestHandler } from '../../../../../src/features/federation/links/link.js';
import { ProtectionHandlers } from '../../../../../src/features/federation/protection/handlers.js';
import { writeState } from '../../../../../src/features/federation/protection/state.js';
import { ManualClock } from '../../../../simulator/manual-clock.js';
import { MemoryClient } from '../../../../simulator/memory-client.js';

describe("a renewal of the lease at the protection's other cluster", () => {
  /** The cluster `m` is in this phase of epoch 2. */
  async function renew(phase: Phase, peerId: string, epoch: number): Promise<boolean> {
    const client = new MemoryClient({ clock: new ManualClock(), random: seededRandom(1) });
    const spec = { peer: 'other', mode: 'Exclusive' } as const;
    const { metadata } = await client.create(PROTECTIONS, { metadata: { name: 'shop' }, spec });
    const state = { uid: metadata.uid ?? '', id: 'one', mode: spec.mode, peerId, witnessId: 'third', sinceMs: 0 };
    await writeState(client, 'shop', { ...state, phase, epoch: 2 });
    const handlers = new Map<string, RequestHandler>();
    const onRequest: Links['onRequest'] = (method, handler) => (handlers.set(method, handler), () => undefined);
    new ProtectionHandlers({ client, links: { clusterId: 'm', onRequest } as Links }).register();
    const body = { namespace: 'shop', id: 'one', peer: 'm', operation: { type: 'renew', epoch, armed: true } };
    const outcome = await handlers.get(LEASE_METHOD)!({ link: { clusterId: peerId } } as Caller, body);
    return (outcome as Outcome).accepted;
  }

  it('is accepted by a standby, and by a home that the caller has replaced', async () => {
    assert.equal(await renew('Dormant', 'z', 2), true);
    assert.equal(await renew('Active', 'z', 3), true);
    assert.equal(await renew('Active', 'a', 2), true);
  });

  it('is refused once that cluster has moved on, whatever its register says', async () => {
    await assert.rejects(renew('Starting', 'a', 1), { code: 403 });
    await assert.rejects(renew('Active', 'z', 2), { code: 403 });
    await assert.rejects(renew('Dormant', 'a', 1), { code: 403 });
  });
});
