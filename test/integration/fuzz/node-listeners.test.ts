/** Fuzzes DNS, the userspace proxy, the proxy's health ports and the peer protocols. An uncaught exception fails the test. */
import assert from 'node:assert/strict';
import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import { decode, encode } from 'dns-packet';
import * as fc from 'fast-check';
import { systemClock } from '../../../src/base/clock.js';
import { requireAddress } from '../../../src/base/ip-address.js';
import { silentLogger } from '../../../src/base/log.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { seededRandom } from '../../../src/base/random.js';
import { DnsServer } from '../../../src/node/dns/dns-server.js';
import { Listener } from '../../../src/node/dns/listener.js';
import { framed } from '../../../src/node/dns/tcp-frame.js';
import { HealthServers } from '../../../src/node/proxy/health-servers.js';
import { ConnectionLimit } from '../../../src/platform/net/connection-limit.js';
import { listenTcp, listenUdp } from '../../../src/node/proxy/userspace/listener.js';
import { parseHostPort, tcpMultiaddr } from '../../../src/p2p/libp2p/address.js';
import { frame } from '../../../src/p2p/libp2p/frames.js';
import { GOSSIP_CHANNEL } from '../../../src/p2p/libp2p/gossip.js';
import { newPeerKey } from '../../../src/p2p/libp2p/identity.js';
import { CHANNEL_PROTOCOLS } from '../../../src/p2p/libp2p/admitted-connection.js';
import { createNode } from '../../../src/p2p/libp2p/node.js';
import { HELLO_PROTOCOL } from '../../../src/p2p/libp2p/handshake.js';
import { MemoryClient } from '../../simulator/memory-client.js';
import { libp2pPeer, TEST_SECRET, until } from '../../contract/transport/libp2p-peers.js';
import { freePort } from '../../support/ports.js';
import { mutated } from '../../unit/fuzz/fuzz.js';
import { fuzz, FUZZ_TIMEOUT_MS, noise, sendAndClose } from './fuzzing.js';

const HOST = '127.0.0.1';
const deps = { clock: systemClock, log: silentLogger, metrics: noMetrics, random: seededRandom(7) };

describe('listeners of a node, given fuzzed input', function () {
  this.timeout(FUZZ_TIMEOUT_MS);
  const cleanups: (() => unknown)[] = [];
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0).toReversed()) await cleanup();
  });

  async function udpSocket(): Promise<Socket> {
    const socket = createSocket('udp4').bind(0, HOST);
    cleanups.push(() => socket.close());
    await once(socket, 'listening');
    return socket;
  }

  async function udpEcho(): Promise<number> {
    const echo = await udpSocket();
    echo.on('message', (message, from) => echo.send(message, from.port, from.address));
    return echo.address().port;
  }

  async function ask(socket: Socket, port: number, message: Buffer): Promise<Buffer> {
    socket.send(message, port, HOST);
    return ((await once(socket, 'message')) as [Buffer])[0];
  }

  it('answer DNS queries over UDP and TCP', async () => {
    const upstream = [{ ip: HOST, port: await udpEcho() }];
    const server = new DnsServer(
      { ...deps, client: new MemoryClient(deps) },
      { addresses: [{ ip: HOST, port: 0 }], upstream: () => upstream, upstreamTimeoutMs: 20 },
    );
    await server.start();
    cleanups.push(() => server.stop());
    await server.synced;
    const port = server.addresses[0]?.port ?? 0;
    const query = (name: string, type: 'A' | 'SRV' | 'PTR') =>
      encode({ type: 'query', id: 1, questions: [{ name, type }] });
    const valid = query('web.shop.svc.cluster.local', 'A');
    const seeds = [valid, query('_a._tcp.b.c.svc.cluster.local', 'SRV'), query('1.0.96.10.in-addr.arpa', 'PTR')];
    const [fuzzer, client] = [await udpSocket(), await udpSocket()];
    await fuzz(300, fc.tuple(fc.oneof(mutated(seeds), noise), fc.boolean()), async ([message, isFramed]) => {
      fuzzer.send(message, port, HOST);
      await sendAndClose(connect(port, HOST), isFramed ? framed(message) : message);
      assert.equal(decode(await ask(client, port, valid)).questions?.[0]?.name, 'web.shop.svc.cluster.local');
    });
  });

  it('drop only the DNS query whose handler fails', async () => {
    const respond = (message: Buffer) =>
      message.toString() === 'bad' ? Promise.reject(new Error('a bug')) : Promise.resolve(message);
    const listener = new Listener({ ip: HOST, port: 0 }, systemClock, respond, {
      maxConnections: 4,
      idleMs: 60_000,
      maxPipelined: 4,
    });
    await listener.open();
    cleanups.push(() => listener.close());
    const { port } = listener.address;
    const client = await udpSocket();
    client.send('bad', port, HOST);
    const connection = connect(port, HOST).resume();
    connection.write(framed(Buffer.from('bad')));
    await once(connection, 'close');
    assert.equal(String(await ask(client, port, Buffer.from('good'))), 'good');
  });

  it('proxy TCP and UDP in user space, whatever port an endpoint has', async () => {
    const tcpEcho = createServer((socket) => socket.on('error', () => undefined).pipe(socket)).listen(0, HOST);
    cleanups.push(() => tcpEcho.close());
    await once(tcpEcho, 'listening');
    const echoes = { tcp: (tcpEcho.address() as AddressInfo).port, udp: await udpEcho() };
    const port = await freePort();
    let invalidPort: number | undefined;
    const to = (echo: number) => ({
      clock: systemClock,
      pick: () => ({ ip: requireAddress(HOST), port: invalidPort ?? echo, local: true }),
      limit: new ConnectionLimit(Infinity),
      udpIdleMs: 60_000,
    });
    const [tcp, udp] = [await listenTcp(HOST, port, to(echoes.tcp)), await listenUdp(HOST, port, to(echoes.udp))];
    cleanups.push(() => Promise.all([tcp.close(), udp.close()]));
    const [fuzzer, client] = [await udpSocket(), await udpSocket()];
    await fuzz(100, fc.tuple(noise, fc.constantFrom(undefined, 0, -1, 65_536, 1.5)), async ([bytes, endpointPort]) => {
      invalidPort = endpointPort;
      udp.retain(() => false);
      fuzzer.send(bytes, port, HOST);
      await sendAndClose(connect(port, HOST), bytes);
      invalidPort = undefined;
      assert.deepEqual(await ask(client, port, bytes), bytes);
    });
  });

  it('answer health checks of load balancers', async () => {
    const [own, ofService] = [await freePort(), await freePort()];
    const servers = new HealthServers({ ...deps, isNodeEligible: () => true }, { port: own, host: HOST, timeoutMs: 1 });
    cleanups.push(() => servers.stop());
    assert.equal((await servers.serve([{ port: ofService, service: 'shop/web', localEndpoints: 1 }])).size, 0);
    servers.syncSucceeded();
    const seeds = [
      'GET /healthz?a=b HTTP/1.1\r\nHost: a\r\n\r\n',
      'GET // HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n',
      'POST /livez HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n',
    ].map((text) => Buffer.from(text));
    await fuzz(
      100,
      fc.tuple(fc.constantFrom(own, ofService), fc.oneof(mutated(seeds), noise)),
      async ([port, bytes]) => {
        await sendAndClose(connect(port, HOST), bytes);
        assert.equal((await fetch(`http://${HOST}:${port}/healthz`, { method: 'HEAD' })).status, 200);
      },
    );
  });

  it('keep a peer connected that sends malformed messages to handlers that throw', async () => {
    const [victim, sender] = [await libp2pPeer('victim'), await libp2pPeer('sender')];
    const seen = { direct: 0, gossip: 0 };
    const failing = (kind: keyof typeof seen) => () => {
      seen[kind]++;
      throw new Error('a bug');
    };
    victim.onMessage('direct', failing('direct'));
    victim.onGossip('news', failing('gossip'));
    sender.onGossip('news', () => undefined);
    for (const peer of [victim, sender]) {
      await peer.start();
      cleanups.push(() => peer.stop());
    }
    sender.addAddresses(victim.self);
    await until('connection', () => sender.peers().length === 1);
    await fuzz(60, noise, async (bytes) => {
      const before = { ...seen };
      sender.send(victim.self.id, GOSSIP_CHANNEL, bytes);
      sender.send(victim.self.id, 'direct', bytes);
      sender.publish('news', bytes);
      await until('delivery', () => seen.direct > before.direct && seen.gossip > before.gossip);
    });
  });

  it('reset streams of the peer protocols that break their framing or their hello', async () => {
    const victim = await libp2pPeer('victim', { helloTimeoutMs: FUZZ_TIMEOUT_MS });
    await victim.start();
    cleanups.push(() => victim.stop());
    const stranger = await createNode({
      privateKey: await newPeerKey(),
      clusterSecret: TEST_SECRET,
      listen: { host: HOST, port: 0 },
      maxConnections: 10,
      denied: () => false,
    });
    await stranger.start();
    cleanups.push(() => stranger.stop());
    const address = tcpMultiaddr(parseHostPort(victim.self.addresses[0] ?? '') ?? assert.fail('no address'));
    const inputs = fc.tuple(fc.constantFrom(HELLO_PROTOCOL, ...CHANNEL_PROTOCOLS), noise, fc.boolean());
    await fuzz(60, inputs, async ([protocol, bytes, isFramed]) => {
      // The victim may reset the stream before it is open on this side.
      const stream = await stranger.dialProtocol(address, protocol).catch(() => undefined);
      if (stream?.status !== 'open') return;
      stream.send(isFramed ? frame(bytes) : bytes);
      await stream.close().catch(() => undefined);
      stream.abort(new Error('done'));
    });
    const friend = await libp2pPeer('friend');
    await friend.start();
    cleanups.push(() => friend.stop());
    friend.addAddresses(victim.self);
    await until('connection', () => victim.peers().length > 0);
    assert.deepEqual(
      victim.peers().map(({ name }) => name),
      ['friend'],
    );
  });
});
