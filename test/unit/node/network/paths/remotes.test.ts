import assert from 'node:assert/strict';
import { requireAddress, requireNetwork } from '../../../../../src/base/ip-address.js';
import { seededRandom } from '../../../../../src/base/random.js';
import type { Announcement } from '../../../../../src/node/network/paths/mesh.js';
import { Pair, type Path } from '../../../../../src/node/network/paths/pair.js';
import { Remotes, type Situation } from '../../../../../src/node/network/paths/remotes.js';
import { newKeyPair } from '../../../../../src/node/network/wireguard/keys.js';

describe('the other nodes of the pod network', () => {
  it('keep following this node after their Node was deleted and registered again', () => {
    const probeKeys = newKeyPair(seededRandom(1));
    const { publicKey } = probeKeys;
    const says: Announcement = { mode: 'auto', probeKey: publicKey, publicKey, port: 7444, addresses: [], mtu: 1420 };
    const attributes = { tunnel: says };
    const member = { id: 'b', name: 'b', witness: false, liveness: 'alive', attributes, observedHosts: [] } as const;
    const mesh = { peers: () => [member], isRemoved: () => false };
    const remotes = new Remotes({ mesh, probeKeys, saved: new Map(), onNews() {}, onGone() {} });
    const around = { isOnLink: () => false, isOwn: () => false, hasIpv6: false, podRanges: [] };
    const situation: Situation = { name: 'a', says, around, pathInKernel: () => undefined };
    const peer = { name: 'b', address: requireAddress('192.0.2.2'), podCIDR: requireNetwork('10.244.2.0/24') };
    const follower = new Pair(false, undefined);
    const onlyPathIs = (path: Path) => {
      const { pair } = remotes.byName.get('b') ?? assert.fail('b is unknown');
      for (let tick = 0; tick < 8; tick++) {
        pair.tick({ relays: () => [] });
        pair.answered(path, 10);
      }
      assert.equal(pair.current, path);
      follower.setPolicy(pair.policy);
      follower.follow(path, pair.switchCount);
    };

    remotes.update([peer], situation);
    for (const path of ['wireguard', 'stream', 'wireguard'] as const) onlyPathIs(path);
    remotes.update([], situation);
    remotes.update([peer], situation);
    onlyPathIs('stream');
    assert.equal(follower.current, 'stream');
  });
});
