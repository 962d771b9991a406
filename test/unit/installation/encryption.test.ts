import assert from 'node:assert/strict';
import { seededRandom } from '../../../src/base/random.js';
import { judgeEncryption, type EncryptionFacts } from '../../../src/installation/encryption.js';
import type { Announcement } from '../../../src/node/network/paths/mesh.js';
import { newKeyPair } from '../../../src/node/network/wireguard/keys.js';

const { publicKey } = newKeyPair(seededRandom(1));
const bare: Announcement = { mode: 'auto', probeKey: publicKey, port: 7444, addresses: [], mtu: 1420 };
const able = { node: 'b', says: { ...bare, publicKey }, path: 'direct' } as const;
const judged = (facts: Partial<EncryptionFacts>) =>
  judgeEncryption({ podNetwork: 'wireguard', hasWireguard: true, isJoining: false, paths: [], ...facts });

describe('an installation or upgrade', () => {
  it('goes on if the machine is alone, or all can encrypt', () => {
    assert.equal(judged({ hasWireguard: false }), undefined);
    assert.equal(judged({ isJoining: true, paths: [able] }), undefined);
  });

  it('stops on a machine without WireGuard that joins, or has a plain path now', () => {
    for (const facts of [{ isJoining: true }, { paths: [able] }])
      assert.match(
        judged({ hasWireguard: false, ...facts }) ?? '',
        /this machine lacks WireGuard \(install wireguard-tools/,
      );
  });

  it('stops if it would cut off another node, and names it', () => {
    assert.match(judged({ paths: [{ ...able, says: bare }] }) ?? '', /b lacks WireGuard/);
    assert.match(judged({ paths: [{ ...able, says: 'legacy' }] }) ?? '', /b runs an upstream kubelet/);
    assert.match(judged({ podNetwork: 'auto', paths: [{ ...able, says: bare, path: 'vxlan' }] }) ?? '', /b lacks/);
  });

  it('goes on if that node is cut off already, or plain routes are chosen', () => {
    assert.equal(judged({ paths: [{ ...able, says: bare, path: undefined }] }), undefined);
    for (const podNetwork of ['auto', 'direct', 'vxlan'] as const)
      assert.equal(judged({ podNetwork, hasWireguard: false, isJoining: true, paths: [able] }), undefined);
  });
});
