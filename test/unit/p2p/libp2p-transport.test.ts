/** What is particular to the transport on libp2p: who gets in, duplicate connections, the address book. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import type { Logger, LogFields } from '../../../src/base/log.js';
import { silentLogger } from '../../../src/base/log.js';
import { parseHostPort } from '../../../src/p2p/libp2p/address.js';
import type { AddressBookEntry } from '../../../src/p2p/libp2p/admission.js';
import { newPeerKey, peerIdOf } from '../../../src/p2p/libp2p/identity.js';
import type { Libp2pTransport, Libp2pTransportOptions } from '../../../src/p2p/libp2p/transport.js';
import { libp2pPeer, openAdmission, until } from '../../contract/transport/libp2p-peers.js';

describe('Libp2pTransport', () => {
  let made: Libp2pTransport[] = [];
  const warnings: (LogFields | undefined)[] = [];
  const log: Logger = { ...silentLogger, warn: (_message, fields) => warnings.push(fields) };

  async function peer(name: string, options: Partial<Libp2pTransportOptions> = {}): Promise<Libp2pTransport> {
    const transport = await libp2pPeer(name, options, log);
    made.push(transport);
    await transport.start();
    return transport;
  }

  const settle = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

  /** Passes connections on to a peer, and counts those that ended. */
  async function relayTo({ self }: Libp2pTransport) {
    let closed = 0;
    const { host, port } = parseHostPort(self.addresses[0]!)!;
    const server = createServer((from) => {
      const to = connect(port, host);
      from.on('error', () => to.destroy()).on('close', () => closed++);
      to.on('error', () => from.destroy());
      from.pipe(to).pipe(from);
    });
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    return {
      address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
      get closed() {
        return closed;
      },
      stop: () => void server.close(),
    };
  }

  afterEach(async () => {
    await Promise.all(made.map((transport) => transport.stop()));
    made = [];
    warnings.length = 0;
  });

  it('keeps out who does not know the secret of the cluster', async () => {
    const [inside, stranger] = [await peer('a'), await peer('x', { clusterSecret: new Uint8Array(32).fill(8) })];
    const door = await relayTo(inside);
    stranger.addAddresses({ addresses: [door.address] });
    await until('two dials to come to nothing', () => door.closed >= 2);
    assert.deepEqual([inside.peers(), stranger.peers()], [[], []]);
    await stranger.stop();
    door.stop();
  });

  it('keeps out who cannot prove membership, and says why', async () => {
    const admission = { ...openAdmission, admit: () => ({ ok: false, reason: 'it has no proof' }) as const };
    const [inside, stranger] = [await peer('a', { admission }), await peer('x')];
    stranger.addAddresses(inside.self);
    await until('the log line', () => warnings.some((fields) => fields?.['reason'] === 'it has no proof'));
    assert.deepEqual(inside.peers(), []);
    await until('the stranger to be dropped', () => stranger.peers().length === 0);
  });

  it('drops a peer that is denied later, and lets it not come back', async () => {
    const denied = new Set<string>();
    const one = await peer('a', {
      admission: { ...openAdmission, denied: ({ id }) => (denied.has(id) ? 'it was removed' : undefined) },
    });
    const two = await peer('b');
    two.addAddresses(one.self);
    await until('to connect', () => one.peers().length === 1);
    denied.add(two.self.id);
    one.enforceDenials();
    assert.deepEqual(one.peers(), []);
    await until('to be told', () => two.refusals().length > 0);
    assert.deepEqual([one.peers(), two.peers()], [[], []]);
    const told = two.refusals().map(({ peer: by, reason, by: who }) => [by, reason, who]);
    assert.deepEqual(told, [[one.self.id, 'it was removed', 'peer']]);
  });

  it('ends up with one connection when both dial at once', async () => {
    for (let round = 0; round < 5; round++) {
      const [one, two] = [await peer('a'), await peer('b')];
      let told = 0;
      one.subscribe({ onConnected: () => told++, onDisconnected: () => told-- });
      one.addAddresses({ addresses: two.self.addresses });
      two.addAddresses({ addresses: one.self.addresses });
      await until('to connect', () => one.peers().length === 1 && two.peers().length === 1);
      await settle(150);
      await until('one connection to be left', () => told === 1);
      let got = 0;
      two.onMessage('x', () => got++);
      assert.ok(one.send(two.self.id, 'x', new Uint8Array(1)));
      await until('a message', () => got === 1);
    }
  });

  it('remembers where peers are', async () => {
    let saved: readonly AddressBookEntry[] = [];
    const book = {
      load: () => Promise.resolve(saved),
      save: (entries: readonly AddressBookEntry[]) => {
        saved = entries;
        return Promise.resolve();
      },
    };
    const privateKey = await newPeerKey();
    const [one, two] = [await peer('a', { book, privateKey }), await peer('b')];
    assert.equal(one.self.id, peerIdOf(privateKey));
    one.addAddresses({ addresses: two.self.addresses });
    await until('to connect', () => one.peers().length === 1);
    await one.stop();
    assert.deepEqual(saved, [{ id: two.self.id, addresses: two.self.addresses }]);
    const again = await peer('a', { book, privateKey });
    await until('to connect from memory', () => again.peers().length === 1);
  });

  it('remembers a peer that it was told of before its start, as by a join', async () => {
    const saves: (readonly AddressBookEntry[])[] = [];
    const save = async (entries: readonly AddressBookEntry[]) => void saves.push(entries);
    const { id, addresses } = (await peer('b')).self;
    const one = await libp2pPeer('a', { book: { load: () => Promise.resolve([]), save } });
    made.push(one);
    one.addAddresses({ id, addresses });
    await one.start();
    assert.deepEqual(saves, [[{ id, addresses }]]);
  });

  it('finds a peer at any of many old addresses, though most of them lead nowhere', async () => {
    const [one, two] = [await peer('a'), await peer('b')];
    const closing = Array.from({ length: 9 }, () => createServer((socket) => socket.destroy()).unref());
    await Promise.all(closing.map((server) => once(server.listen(0, '127.0.0.1'), 'listening')));
    const stale = closing.map((server) => `127.0.0.1:${(server.address() as AddressInfo).port}`);
    one.addAddresses({ id: two.self.id, addresses: [...stale, ...two.self.addresses] });
    await until('the one that answers', () => one.peers().length === 1);
    for (const server of closing) server.close();
  }).timeout(40_000);

  it('dials a DNS name, and keeps it however many addresses follow', async () => {
    let saved: readonly string[] = [];
    const save = (entries: readonly { addresses: readonly string[] }[]) =>
      Promise.resolve(void (saved = entries[0]?.addresses ?? []));
    const [one, two] = [await peer('a', { book: { load: () => Promise.resolve([]), save } }), await peer('b')];
    const named = two.self.addresses[0]!.replace('127.0.0.1', 'localhost');
    one.addAddresses({ id: two.self.id, addresses: [named] });
    await until('connected', () => one.pathOf(two.self.id)?.remoteHost === '127.0.0.1');
    // Not dialled: the peer is connected.
    for (let i = 2; i < 30; i++)
      one.addAddresses({ id: two.self.id, addresses: [named.replace('localhost', `127.0.0.${i}`)] });
    await one.stop();
    assert.equal(saved[1], named);
  });

  it('begins anew where it is now', async () => {
    const [one, two] = [await peer('a'), await peer('b')];
    one.addAddresses(two.self);
    await until('a connection', () => one.peers().length === 1 && two.peers().length === 1);
    two.announce([...two.self.addresses, '192.0.2.1:7443']);
    await until('to hear of it', () => one.peers()[0]?.addresses.includes('192.0.2.1:7443') === true);
  });

  it('fails to start on a port that is taken, and leaves nothing behind', async () => {
    const one = await peer('a');
    const port = Number(one.self.addresses[0]!.split(':')[1]);
    const two = await libp2pPeer('b', { listen: { host: '127.0.0.1', port } });
    await assert.rejects(two.start());
  });
});
