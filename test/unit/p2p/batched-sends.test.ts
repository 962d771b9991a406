import assert from 'node:assert/strict';
import { createHash, randomBytes } from 'node:crypto';
import { connect, createServer, Socket, type AddressInfo } from 'node:net';
import type { Libp2pTransport } from '../../../src/p2p/libp2p/transport.js';
import { libp2pPeer, until } from '../../contract/transport/libp2p-peers.js';

describe('what is sent to a peer', () => {
  const ROUNDS = 200;
  let peers: Libp2pTransport[] = [];

  beforeEach(async () => {
    peers = [await libp2pPeer('a'), await libp2pPeer('b')];
    for (const peer of peers) await peer.start();
  });
  afterEach(async () => {
    await Promise.all(peers.map((peer) => peer.stop()));
  });

  /** Resolves with what sends two messages and waits for the answer to one. */
  async function connected(): Promise<() => Promise<void>> {
    const [one, two] = peers as [Libp2pTransport, Libp2pTransport];
    let answers = 0;
    one.onMessage('ping', () => answers++);
    two.onMessage('ping', (from, message) => two.send(from, 'ping', message));
    two.addAddresses(one.self);
    await until('to connect', () => one.peers().length === 1 && two.peers().length === 1);
    const round = async () => {
      const before = answers;
      one.send(two.self.id, 'ping', new Uint8Array(3_000));
      one.send(two.self.id, 'other', new Uint8Array(100));
      await until('the answer', () => answers > before);
    };
    await round();
    return round;
  }

  it('arrives whole and in order over a way that takes little at a time', async () => {
    const [one, two] = peers as [Libp2pTransport, Libp2pTransport];
    const [host = '', port] = (two.self.addresses[0] ?? '').split(':');
    const sockets: Socket[] = [];
    const narrow = createServer((from) => {
      const to = connect(Number(port), host);
      sockets.push(from, to);
      for (const socket of [from, to]) socket.on('error', () => undefined);
      to.pipe(from);
      from.on('data', (data) => {
        from.pause();
        to.write(data, () => setTimeout(() => from.resume(), 1));
      });
    });
    await new Promise<void>((resolve) => narrow.listen(0, '127.0.0.1', resolve));
    try {
      one.addAddresses({ id: two.self.id, addresses: [`127.0.0.1:${(narrow.address() as AddressInfo).port}`] });
      await until('to connect', () => one.peers().length === 1 && two.peers().length === 1);
      // Channels enough that their windows together are more than the kernel's buffers hold.
      const channels = Array.from({ length: 40 }, (_, at) => ({
        name: `c${at}`,
        sent: createHash('sha1'),
        got: createHash('sha1'),
      }));
      let missing = 0;
      for (const { name, sent, got } of channels) {
        two.onMessage(name, (_from, message) => {
          got.update(message);
          missing--;
        });
        for (const bytes of [1, 300_000, 70, 65_519, 5_000]) {
          const message = randomBytes(bytes);
          sent.update(message);
          assert.ok(one.send(two.self.id, name, message));
          missing++;
        }
      }
      await until('all messages', () => missing === 0);
      for (const { sent, got } of channels) assert.equal(got.digest('hex'), sent.digest('hex'));
    } finally {
      for (const socket of sockets) socket.destroy();
      narrow.close();
    }
  });

  it('goes out in one write for each turn of the event loop, and is answered with nothing but answers', async () => {
    const round = await connected();
    // eslint-disable-next-line @typescript-eslint/unbound-method -- put back below, and called on the socket it is for
    const write = Socket.prototype.write;
    let writes = 0;
    Socket.prototype.write = function (this: Socket, ...args: Parameters<typeof write>) {
      writes++;
      return write.apply(this, args);
    } as typeof write;
    try {
      for (let i = 0; i < ROUNDS; i++) await round();
    } finally {
      Socket.prototype.write = write;
    }
    // A window update for every 128 KiB and gossip's heartbeats come on top; it was ten for each round without.
    assert.ok(writes >= 2 * ROUNDS && writes < 2.5 * ROUNDS, `${writes} writes for ${ROUNDS} rounds`);
  });
});
