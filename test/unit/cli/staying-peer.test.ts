import assert from 'node:assert/strict';
import { stayingPeers } from '../../../src/cli/staying-peer.js';

const stayingPeer = (...args: Parameters<typeof stayingPeers>) => stayingPeers(...args)[0]?.address;

describe('striking off a peer', () => {
  const self = { id: '1', name: 'a' };
  const peer = (id: string, more: object = {}) => ({
    id,
    name: `n${id}`,
    liveness: 'alive',
    address: `10.0.0.${id}`,
    apiPort: 6443,
    ...more,
  });
  const peers = [peer('1'), peer('2', { liveness: 'dead' }), peer('3', { witness: true }), peer('4')];

  it('asks one that stays, when the one at hand is to go', () => {
    assert.equal(stayingPeer({ self, peers }, 'a'), '10.0.0.4');
    assert.equal(stayingPeer({ self, peers }, '1'), '10.0.0.4');
  });

  it('asks the one at hand otherwise', () => {
    assert.equal(stayingPeer({ self, peers }, 'n4'), undefined);
    assert.equal(stayingPeer({ self, peers: peers.slice(0, 3) }, 'a'), undefined);
  });
});
