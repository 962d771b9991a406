import assert from 'node:assert/strict';
import { requireAddress, requireNetwork } from '../../../../../src/base/ip-address.js';
import { seededRandom } from '../../../../../src/base/random.js';
import { candidateEndpoints, parseEndpoint } from '../../../../../src/node/network/wireguard/endpoints.js';
import {
  newKeyPair,
  parsePublicKey,
  sharedSecret,
  type PublicKey,
} from '../../../../../src/node/network/wireguard/keys.js';
import {
  allowedIpsOf,
  deviceName,
  parseDump,
  planWireguard,
  type WantedPeer,
} from '../../../../../src/node/network/wireguard/plan.js';

const keys = (seed: number) => newKeyPair(seededRandom(seed));
const [own, other] = [keys(1).publicKey, keys(2).publicKey];
const peer: WantedPeer = {
  publicKey: other,
  allowedIps: [requireNetwork('10.244.2.0/24')],
  endpoint: parseEndpoint('192.0.2.2:7444'),
  reset: false,
};
const plan = (peers: readonly WantedPeer[], dump: string) =>
  planWireguard({ publicKey: own, keyFile: '/key', port: 7444, keepaliveSeconds: 20, peers }, parseDump(dump)).join(
    ' ',
  );
const ADD = `peer ${other} allowed-ips 10.244.2.0/24 endpoint 192.0.2.2:7444 persistent-keepalive 20`;
const DONE = `secret\t${own}\t7444\toff\n${other}\t(none)\t198.51.100.7:40000\t10.244.2.0/24\t1700000000\t1\t1\t20\n`;

describe('the plan of a WireGuard device', () => {
  it('sets up a new device', () => {
    assert.equal(plan([peer], '(none)\t(none)\t0\toff\n'), `private-key /key listen-port 7444 ${ADD}`);
  });

  it('leaves alone an endpoint that WireGuard has learnt', () => {
    assert.equal(plan([peer], DONE), '');
    assert.equal(plan([{ ...peer, allowedIps: [] }], DONE), `peer ${other} allowed-ips `);
  });

  it('adds a peer again for a new attempt, and removes one that is gone', () => {
    assert.equal(plan([{ ...peer, reset: true }], DONE), `peer ${other} remove ${ADD}`);
    assert.equal(plan([], DONE), `peer ${other} remove`);
  });

  it("ignores a node that claims this node's key or another's", () => {
    assert.equal(plan([peer, { ...peer, allowedIps: [] }, { ...peer, publicKey: own }], DONE), '');
  });

  it('gives the networks of a relayed node to its relay, but for its probe address', () => {
    const node = (name: string, n: number) => ({
      name,
      address: requireAddress(`192.0.2.${n}`),
      podCIDR: requireNetwork(`10.244.${n}.0/24`),
      podCIDR6: requireNetwork(`fd00:0:0:${n}::/64`),
    });
    const relay = node('h', 1);
    assert.deepEqual(
      Object.fromEntries(allowedIpsOf([relay, { ...node('b', 2), route: { carrier: 'wireguard', relay } }])),
      {
        h: ['10.244.1.0/32', '10.244.1.0/24', 'fd00:0:0:1::/64', '10.244.2.0/24', 'fd00:0:0:2::/64'],
        b: ['10.244.2.0/32'],
      },
    );
  });

  it('names devices within the 15 characters of the kernel', () => {
    assert.match(deviceName('stream', own), /^skein-ws-[0-9a-f]{6}$/);
  });
});

describe('WireGuard keys', () => {
  it('agree on a secret, unless one is of low order', () => {
    assert.equal(sharedSecret(keys(1), other)?.length, 32);
    assert.deepEqual(sharedSecret(keys(1), other), sharedSecret(keys(2), own));
    assert.equal(sharedSecret(keys(1), parsePublicKey(Buffer.alloc(32).toString('base64')) as PublicKey), undefined);
  });
});

describe('candidate endpoints', () => {
  const around = {
    isOnLink: (address: string) => address.startsWith('192.168.1.'),
    isOwn: (address: string) => address === '192.168.1.10',
    hasIpv6: false,
    podRanges: [requireNetwork('10.244.0.0/16')],
  };
  const candidates = (hosts: readonly string[], seen?: string, hasIpv6 = false) =>
    candidateEndpoints(
      { hosts: hosts.map(requireAddress), seen: [parseEndpoint(seen)], port: 7 },
      { ...around, hasIpv6 },
    );

  it('are on the link first, then seen, then public, then private', () => {
    assert.deepEqual(candidates(['10.0.0.5', '203.0.113.1', '192.168.1.11', '2001:db8::1'], '203.0.113.1:9', true), [
      '192.168.1.11:7',
      '203.0.113.1:9',
      '203.0.113.1:7',
      '[2001:db8::1]:7',
      '10.0.0.5:7',
    ]);
  });

  it('exclude this machine, pods, special addresses, and IPv6 on a machine without it', () => {
    assert.deepEqual(
      candidates(['192.168.1.10', '10.244.3.1', '169.254.0.1', '224.0.0.1', '2001:db8::1'], '127.0.0.1:53'),
      [],
    );
  });

  it('are addresses with a port, and nothing else', () => {
    for (const text of ['example.com:7', '192.0.2.1', '192.0.2.1:0', '192.0.2.1:7 remove', '(none)', 7]) {
      assert.equal(parseEndpoint(text), undefined);
    }
  });
});
