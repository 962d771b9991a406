import assert from 'node:assert/strict';
import type { Connection } from '@libp2p/interface';
import { systemRandom } from '../../../src/base/random.js';
import { Gossip } from '../../../src/p2p/libp2p/gossip.js';
import { newPeerKey } from '../../../src/p2p/libp2p/identity.js';
import { createNode, type Node } from '../../../src/p2p/libp2p/node.js';
import type { PeerId } from '../../../src/p2p/transport.js';
import { TEST_SECRET, until } from '../../contract/transport/libp2p-peers.js';

const TOPIC = 'news';

interface Peer {
  id: string;
  node: Node;
  gossip: Gossip;
  heard: string[];
}

describe('gossip along a chain of four peers', function () {
  this.timeout(120_000);
  let peers: Peer[], connections: Connection[], sentDirectly: number;
  const peer = (at: number) => peers[at] as Peer;

  async function startPeer() {
    const node = await createNode({
      privateKey: await newPeerKey(),
      clusterSecret: TEST_SECRET,
      listen: { host: '127.0.0.1', port: 0 },
      maxConnections: 8,
      denied: () => false,
    });
    const id = node.peerId.toString() as PeerId;
    const direct = {
      peers: () => node.getPeers().map(String) as PeerId[],
      send: (to: string, envelope: Uint8Array) => {
        sentDirectly++;
        peers.find((other) => other.id === to)?.gossip.receive(envelope);
      },
      failed: assert.ifError,
      handlerFailed: (_topic: string, error: unknown) => assert.ifError(error),
    };
    const gossip = new Gossip(id, systemRandom, { maxSeen: 100, directUpTo: 32 }, direct);
    const heard: string[] = [];
    gossip.on(TOPIC, (from) => heard.push(String(from)));
    peers.push({ id, node, gossip, heard });
    await node.start();
    gossip.attach(node);
  }

  const forwardsTo = (one: Peer, other: Peer) =>
    (one.node.services.pubsub as unknown as { getMeshPeers(topic: string): string[] })
      .getMeshPeers(TOPIC)
      .includes(other.id);

  async function everybodyHearsEverybodyOnce() {
    for (const { gossip } of peers) gossip.publish(TOPIC, Uint8Array.of(1));
    await until('all messages arrive', () => peers.every(({ heard }) => heard.length >= 3));
    const ids = peers.map(({ id }) => id).toSorted();
    for (const { id, heard } of peers) assert.deepEqual([id, ...heard].toSorted(), ids);
  }

  beforeEach(async () => {
    [peers, connections, sentDirectly] = [[], [], 0];
    for (let count = 0; count < 4; count++) await startPeer();
    for (const at of [0, 1, 2]) connections.push(await peer(at).node.dial(peer(at + 1).node.getMultiaddrs()));
    await until('gossipsub uses every link', () =>
      [0, 1, 2].every((at) => forwardsTo(peer(at), peer(at + 1)) && forwardsTo(peer(at + 1), peer(at))),
    );
  });

  afterEach(() => Promise.all(peers.map(async ({ node }) => node.stop())));

  it('sends nothing directly while gossipsub knows every neighbour', async () => {
    await everybodyHearsEverybodyOnce();
    assert.equal(sentDirectly, 0);
  });

  it('crosses a link whose connection was replaced', async () => {
    const [left, right] = [peer(1), peer(2)];
    let identified = 0;
    for (const { node } of [left, right]) node.addEventListener('peer:identify', () => identified++);
    await right.node.dial(left.node.getMultiaddrs(), { force: true });
    await until('both ends have set up the second connection', () => identified >= 2);
    (connections[1] as Connection).abort(new Error('replaced'));
    await until('the first is closed', () => right.node.getConnections(left.node.peerId).length === 1);
    await everybodyHearsEverybodyOnce();
  });
});
