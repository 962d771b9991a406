import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { REMOVED } from '../../../src/cluster/peer-allowlist.js';
import { isToldOfRemoval, RemovalGuard } from '../../../src/cluster/removal-guard.js';
import type { Refusal } from '../../../src/p2p/libp2p/refusals.js';
import type { PeerRegistry } from '../../../src/store/replication/peer-registry.js';
import { ManualClock } from '../../simulator/manual-clock.js';

const registry = {
  peers: [...['a', 'b', 'c', 'd'].map((id) => ({ id, name: id })), { id: 'w', name: 'w', witness: true }],
} as unknown as PeerRegistry;
const refusal = (peer: string, more = {}): Refusal => ({ peer, address: '', reason: REMOVED, by: 'peer', ...more });

describe('a peer that has missed its removal', () => {
  it('believes only a registered full peer, and only without a majority', () => {
    const believes = (one: Refusal, voters = ['a']) => isToldOfRemoval([one], registry, voters);
    assert.ok(believes(refusal('b')));
    for (const one of [refusal('x'), refusal('w'), refusal('b', { by: 'self' }), refusal('b', { reason: 'other' })])
      assert.ok(!believes(one), JSON.stringify(one));
    assert.ok(!believes(refusal('b'), ['a', 'c', 'd']));
  });

  it('ends with its pods, and starts again only under another identity', async () => {
    const dataDir = await mkdtemp(join(tmpdir(), 'skein-removed-'));
    const clock = new ManualClock();
    const events: string[] = [];
    const guardOf = (id: string, refusals: readonly Refusal[]) => {
      const deps = {
        clock,
        transport: { refusals: () => refusals },
        replica: { registry, view: undefined },
        isRevoked: () => false,
        endPods: () => Promise.resolve(void events.push('pods ended')),
        onFailure: () => void events.push('failed'),
      };
      return new RemovalGuard(deps, id, dataDir);
    };
    try {
      const told = guardOf('a', [refusal('b')]);
      await told.start();
      await clock.advance(1_000);
      await told.stop();
      assert.deepEqual(events, ['failed', 'pods ended']);
      await assert.rejects(guardOf('a', []).start(), /this machine was removed/);
      const other = guardOf('new', []);
      await other.start();
      await other.check();
      await other.stop();
      assert.deepEqual(events, ['failed', 'pods ended', 'pods ended']);
    } finally {
      await rm(dataDir, { recursive: true });
    }
  });
});
