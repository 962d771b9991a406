import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { setImmediate } from 'node:timers/promises';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { parseHostPort, tcpMultiaddr } from '../../../src/p2p/libp2p/address.js';
import type { Admission } from '../../../src/p2p/libp2p/admission.js';
import { duplexOf } from '../../../src/p2p/libp2p/byte-streams.js';
import { HOP_PROTOCOL } from '../../../src/p2p/libp2p/circuits.js';
import { frame } from '../../../src/p2p/libp2p/frames.js';
import { HELLO_PROTOCOL } from '../../../src/p2p/libp2p/handshake.js';
import { newPeerKey } from '../../../src/p2p/libp2p/identity.js';
import { createNode } from '../../../src/p2p/libp2p/node.js';
import { withReachability } from '../../../src/p2p/libp2p/reachability.js';
import { relay } from '../../../src/p2p/libp2p/relay-hop.js';
import type { Libp2pTransport } from '../../../src/p2p/libp2p/transport.js';
import { PeerExchange } from '../../../src/p2p/peer-exchange.js';
import type { PeerId } from '../../../src/p2p/transport.js';
import { libp2pPeer, openAdmission, TEST_SECRET, until } from '../../contract/transport/libp2p-peers.js';

describe('peers that cannot dial each other', function () {
  this.timeout(60_000);
  const stops: (() => unknown)[] = [];
  afterEach(async () => {
    for (const stop of stops.splice(0).toReversed()) await stop();
  });

  /** Listens on loopback and tells nobody where, as a peer behind a NAT. */
  async function start(name: string, dials: readonly Libp2pTransport[] = [], admission: Admission = openAdmission) {
    const hello: Admission['hello'] = (self) => admission.hello({ ...self, addresses: [] });
    const transport = await libp2pPeer(name, { helloTimeoutMs: 60_000, admission: { ...admission, hello } });
    // Only the test tells addresses.
    const silent = Object.create(transport) as Libp2pTransport;
    silent.addAddresses = ({ id }) => transport.addAddresses({ ...(id && { id }), addresses: [] });
    const exchange = new PeerExchange({ clock: systemClock, log: silentLogger }, silent);
    for (const service of [exchange, transport]) {
      await service.start();
      stops.push(() => service.stop());
    }
    for (const other of dials) transport.addAddresses({ addresses: other.self.addresses });
    return transport;
  }

  const relayOf = (from: Libp2pTransport, to: Libp2pTransport) => from.pathOf(to.self.id)?.relay;
  const wait = (condition: () => boolean, what: string) => until(what, condition);

  /** Retried, because a connection that both ends dialled at once is replaced. */
  async function echo(from: Libp2pTransport, to: Libp2pTransport, sent: Buffer): Promise<void> {
    const stop = to.onStream('echo', (_from, stream) => stream.pipe(stream));
    for (let tries = 1; ; tries++) {
      await wait(() => from.pathOf(to.self.id) !== undefined && to.pathOf(from.self.id) !== undefined, 'connected');
      try {
        const stream = await from.openStream(to.self.id, 'echo');
        stream.end(sent);
        assert.ok(sent.equals(await buffer(stream)));
        return stop();
      } catch (error) {
        if (tries === 3 || error instanceof assert.AssertionError) throw error;
      }
    }
  }

  it('talk through a third, far beyond the default limits of a circuit, and change to another when it stops', async () => {
    const hubs = [await start('hub-1'), await start('hub-2')];
    const [a, b] = [await start('a', hubs), await start('b', hubs)];
    await echo(a, b, randomBytes(6 * 1024 * 1024));
    await wait(() => relayOf(a, b) !== undefined, 'relayed');
    const used = hubs.find(({ self }) => self.id === relayOf(a, b));
    const spare = hubs.find((hub) => hub !== used);
    assert.ok(used && spare);
    assert.deepEqual(a.peers().find(({ name }) => name === 'b')?.reachableAt, []);
    await used.stop();
    await wait(() => relayOf(a, b) === spare.self.id && relayOf(b, a) === spare.self.id, 'the other relay');
  });

  it('become a full mesh along a chain', async () => {
    const chain: Libp2pTransport[] = [];
    for (const name of ['a', 'b', 'c', 'd', 'e']) chain.push(await start(name, chain.slice(-1)));
    await wait(() => chain.every((peer) => peer.peers().length === 4), 'a full mesh');
    await echo(chain[0]!, chain[4]!, randomBytes(1024 * 1024));
  });

  it('change to a direct connection once there is a way', async () => {
    const hub = await start('hub');
    const [a, b] = [await start('a', [hub]), await start('b', [hub])];
    await wait(() => relayOf(a, b) === hub.self.id, 'relayed');
    a.addAddresses(b.self);
    await wait(() => [a.pathOf(b.self.id), b.pathOf(a.self.id)].every((path) => path?.remoteHost), 'direct');
  });

  it('judge each other themselves, whomever the relay admits', async () => {
    const hub = await start('hub');
    const picky: Admission = {
      ...openAdmission,
      admit: (id, hello) => (id === hub.self.id ? openAdmission.admit(id, hello) : { ok: false, reason: 'no member' }),
    };
    const a = await start('a', [hub], picky);
    await start('b', [hub]);
    await wait(() => a.refusals().some(({ reason }) => reason === 'no member'), 'refused');
    assert.deepEqual(
      a.peers().map(({ name }) => name),
      ['hub'],
    );
  });

  it('get no circuit without being admitted, and none for a malformed request', async () => {
    const hub = await start('hub');
    const listen = { host: '127.0.0.1', port: 0 };
    const options = { clusterSecret: TEST_SECRET, listen, maxConnections: 10, denied: () => false };
    const client = await createNode({ ...options, privateKey: await newPeerKey() });
    await client.start();
    stops.push(() => client.stop());
    const address = tcpMultiaddr(parseHostPort(hub.self.addresses[0]!)!);
    const ask = async (...bytes: number[]) => {
      const stream = duplexOf(await client.dialProtocol(address, HOP_PROTOCOL));
      const answer: number[] = [];
      stream.on('data', (data: Buffer) => answer.push(...data)).end(Uint8Array.from(bytes));
      await new Promise((resolve) => stream.on('close', resolve));
      return answer;
    };
    const connectToNobody = [7, 8, 1, 18, 3, 10, 1, 0];
    assert.deepEqual(await ask(...connectToNobody).catch(() => []), []);
    const hello = await client.dialProtocol(address, HELLO_PROTOCOL);
    hello.send(frame(openAdmission.hello({ id: '' as PeerId, name: 'client', addresses: [] })));
    await wait(() => hub.peers().length === 1, 'admitted');
    const noReservation = [5, 8, 2, 40, 204, 1];
    assert.deepEqual(await ask(...connectToNobody), noReservation);
    for (const malformed of [[0], [255, 255], [5, 8], [2, 18, 9]]) assert.deepEqual(await ask(...malformed), []);
    assert.equal(hub.peers().length, 1);
  });

  it('connect over a link whose handshake takes longer than a TCP connect may', async () => {
    const hub = await start('hub');
    const forward = (from: Socket, to: Socket) => {
      from.on('data', (data) => setTimeout(() => to.write(data), 300)).on('error', () => undefined);
      stops.push(() => from.destroy());
    };
    const slow = createServer((near) => {
      const far = connect(Number(hub.self.addresses[0]!.split(':')[1]), '127.0.0.1');
      forward(near, far);
      forward(far, near);
    });
    await new Promise<void>((resolve) => slow.listen(0, '127.0.0.1', resolve));
    stops.push(() => slow.close());
    const a = await start('a');
    a.addAddresses({ addresses: [`127.0.0.1:${(slow.address() as AddressInfo).port}`] });
    await wait(() => a.peers().length === 1, 'connected');
  });
});

describe('a request for a circuit', () => {
  it('may arrive byte by byte', async () => {
    const answer: number[] = [];
    const from = new Duplex({
      read() {},
      write(chunk: Buffer, _encoding, done) {
        answer.push(...chunk);
        this.push(null);
        done();
      },
    });
    const asked: number[] = [];
    const openStop = (id: Uint8Array) => void asked.push(...id);
    const relaying = relay(from, { source: Uint8Array.of(1), openStop, signal: new AbortController().signal });
    for (const byte of [7, 8, 1, 18, 3, 10, 1, 42]) {
      from.push(Uint8Array.of(byte));
      await setImmediate();
    }
    await relaying;
    assert.deepEqual({ asked, answer }, { asked: [42], answer: [5, 8, 2, 40, 204, 1] });
  });
});

describe('the addresses that are known to lead to a peer', () => {
  const peer = { id: 'p' as PeerId, name: 'p', addresses: ['192.168.1.10:7443'], hosts: ['192.168.1.10', '10.0.0.2'] };
  const reachableAt = (...args: Parameters<typeof withReachability>) => withReachability(...args).reachableAt;

  it('are all of its own when the connection ends at any of its interfaces, or its build does not name them', () => {
    assert.equal(reachableAt(peer, { remoteHost: '10.0.0.2' }, undefined), undefined);
    const { hosts: _, ...released } = peer;
    assert.equal(reachableAt(released, { remoteHost: '203.0.113.1' }, undefined), undefined);
  });

  it('are none behind a NAT, except for a port that was dialled or that the peer says is forwarded', () => {
    const path = { remoteHost: '203.0.113.1' };
    assert.deepEqual(reachableAt(peer, path, undefined), []);
    assert.deepEqual(reachableAt(peer, path, '203.0.113.1:7443'), ['203.0.113.1:7443']);
    assert.deepEqual(reachableAt({ ...peer, addresses: ['203.0.113.1:1'] }, path, undefined), ['203.0.113.1:1']);
  });
});
