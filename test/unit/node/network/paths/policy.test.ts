import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { seededRandom } from '../../../../../src/base/random.js';
import { ROUTE_MODES } from '../../../../../src/node/network/model.js';
import {
  counterpartOf,
  parseAnnouncement,
  type Announcement,
  type Counterpart,
} from '../../../../../src/node/network/paths/mesh.js';
import { ENCRYPTED, policyOf, type LanKind } from '../../../../../src/node/network/paths/policy.js';
import { newKeyPair } from '../../../../../src/node/network/wireguard/keys.js';

const { publicKey } = newKeyPair(seededRandom(1));
const bare: Announcement = { mode: 'auto', probeKey: publicKey, port: 7444, addresses: [], mtu: 1420 };
const able: Announcement = { ...bare, publicKey };
const policy = (own: Announcement, other: Counterpart, link: LanKind) =>
  policyOf({ name: 'a', says: own }, { name: 'b', says: other }, link);

const announcements = fc
  .record(
    { mode: fc.constantFrom(...ROUTE_MODES), probeKey: fc.constant(publicKey), publicKey: fc.constant(publicKey) },
    { requiredKeys: ['mode'] },
  )
  .map((some): Announcement => ({ port: 7444, addresses: [], mtu: 1420, ...some }));
const counterparts = fc.oneof(announcements, fc.constantFrom<Counterpart>('legacy', 'removed', undefined));
const links = fc.constantFrom<LanKind>('private', 'public', 'none');

describe('the paths that two nodes may use', () => {
  it('are direct only on a private link, and only after a probe', () => {
    assert.deepEqual(policy(able, able, 'private').allowed, ['direct', ...ENCRYPTED]);
    assert.equal(policy(able, able, 'private').initial, undefined);
    for (const link of ['public', 'none'] as const) assert.deepEqual(policy(able, able, link).allowed, ENCRYPTED);
  });

  it('are those of the earlier release with a node that runs it, where plain routes are chosen', () => {
    assert.equal(policy(able, 'legacy', 'private').initial, 'direct');
    for (const mode of ['direct', 'vxlan'] as const) {
      assert.equal(policy({ ...able, mode }, 'legacy', 'public').initial, 'direct');
      assert.equal(policy({ ...able, mode }, 'legacy', 'none').initial, 'vxlan');
    }
  });

  it('need no probe without WireGuard, and name the machine that lacks it', () => {
    assert.equal(policy(able, bare, 'private').initial, 'direct');
    assert.match(policy(able, bare, 'private').reason ?? '', /^b lacks WireGuard/);
  });

  it('are never in clear text beyond a private link in the mode auto', async () => {
    await fc.assert(
      fc.property(announcements, counterparts, fc.constantFrom<LanKind>('public', 'none'), (a, b, link) => {
        const { allowed, initial } = policy({ ...a, mode: 'auto' }, b, link);
        assert.ok([...allowed, initial ?? 'wireguard'].every((kind) => ENCRYPTED.includes(kind)));
      }),
    );
    assert.deepEqual(policy(able, bare, 'none').tolerated, []);
    assert.match(policy(able, bare, 'none').reason ?? '', /must be encrypted, but b lacks WireGuard/);
  });

  it('are the same from both ends', async () => {
    await fc.assert(
      fc.property(announcements, announcements, links, (a, b, link) => {
        assert.deepEqual({ ...policy(a, b, link), reason: '' }, { ...policy(b, a, link), reason: '' });
      }),
    );
  });

  it('are never in clear text if either has the mode wireguard', async () => {
    await fc.assert(
      fc.property(announcements, counterparts, links, (a, b, link) => {
        const strict: Announcement = { ...a, mode: 'wireguard' };
        for (const { allowed, tolerated, initial } of [policy(strict, b, link), policy(a, strict, link)]) {
          assert.ok([...allowed, ...tolerated, initial ?? 'wireguard'].every((kind) => ENCRYPTED.includes(kind)));
        }
      }),
    );
  });

  it('include no new route to a node of which nothing is known, and none at all to a removed one', () => {
    assert.deepEqual(
      [policy(able, undefined, 'none').allowed, policy(able, undefined, 'none').initial],
      [[], undefined],
    );
    assert.deepEqual(policy(able, 'removed', 'private').tolerated, []);
  });
});

describe('what an agent announces', () => {
  const member = { id: 'b', name: 'b', witness: false, liveness: 'alive', observedHosts: [] } as const;

  it('is unknown while its node is still starting', () => {
    assert.equal(counterpartOf({ ...member, attributes: { version: 'v2', podNetwork: 'auto' } }), undefined);
    assert.equal(counterpartOf({ ...member, attributes: {} }), undefined);
  });

  it('keeps nothing that is malformed, and takes an unknown mode for the strictest', () => {
    assert.deepEqual(parseAnnouncement({ ...able }), able);
    const odd = { mode: 'later', publicKey: 'remove', port: 1, mtu: 1420, addresses: ['192.0.2.1 up', 7, '192.0.2.2'] };
    assert.deepEqual(parseAnnouncement(odd), { mode: 'wireguard', port: 1, mtu: 1420, addresses: ['192.0.2.2'] });
    for (const field of ['port', 'mtu', 'addresses'])
      assert.equal(parseAnnouncement({ ...able, [field]: '1' }), undefined);
  });
});
