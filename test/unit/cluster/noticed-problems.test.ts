import assert from 'node:assert/strict';
import type { PeerWarnings } from '../../../src/api/problems/peer.js';
import { noticedByOthers, publishNoticed, PUBLISH_MS } from '../../../src/cluster/noticed-problems.js';
import type { Member } from '../../../src/p2p/membership-view.js';
import { ManualClock } from '../../simulator/manual-clock.js';

const member = (name: string, noticed: unknown, liveness = 'alive') =>
  ({ name, liveness, attributes: { noticed } }) as unknown as Member;

describe('problems that only one peer notices', () => {
  async function publisher() {
    const clock = new ManualClock();
    const published: unknown[] = [];
    let current: PeerWarnings = {};
    await publishNoticed(clock, { setAttribute: (_, value) => published.push(value) }, () => [current]).start();
    return {
      published,
      notice: (warnings: PeerWarnings) => {
        current = warnings;
        return clock.advance(10 * PUBLISH_MS);
      },
    };
  }

  it('are published when they begin and end, and not in between', async () => {
    const { published, notice } = await publisher();
    await notice({ PeerRefused: [], SafeMode: ['every peer knows this'] });
    await notice({ PeerRefused: ['b', 'a'] });
    await notice({ PeerRefused: ['a', 'b'] });
    await notice({});
    assert.deepEqual(published, [{ PeerRefused: ['a', 'b'] }, undefined]);
  });

  it('leave room in a heartbeat, and no rule crowds out another', async () => {
    const { published, notice } = await publisher();
    const many = Array.from({ length: 500 }, (_, index) => `${index} ${'界'.repeat(900)}`);
    await notice({ PeerRefused: many, PeerUnconnected: many, PodsUnreachable: many });
    assert.ok(Buffer.byteLength(JSON.stringify(published)) < 1_400);
    assert.equal(Object.keys(published[0] as object).length, 3);
  });

  it('are listed once, and not if this peer lists them itself or their peer is dead', () => {
    const others = [
      member('h2', { PeerRefused: ['stranger', 'own'] }),
      member('h3', { PeerRefused: ['stranger'], PodsUnreachable: ['pods'] }),
      member('h4', { PeerUnconnected: ['stale'] }, 'dead'),
    ];
    assert.deepEqual(noticedByOthers(others, [{ PeerRefused: ['own'] }]), {
      PodsUnreachable: ['as seen from h3: pods'],
      PeerUnconnected: [],
      PeerRefused: ['as seen from h2, h3: stranger'],
    });
  });

  it('are ignored if they are malformed', () => {
    const others = [undefined, 'text', { PeerRefused: 'text' }, { PeerRefused: [1, null] }].map((one) =>
      member('h', one),
    );
    assert.deepEqual(Object.values(noticedByOthers(others, [])).flat(), []);
  });
});
