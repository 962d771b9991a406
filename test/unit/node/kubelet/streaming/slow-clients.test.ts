import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, request, type IncomingMessage } from 'node:http';
import { connect, createServer as createTcpServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { pipeline, Readable, type Duplex } from 'node:stream';
import { createWebSocketStream, WebSocket } from 'ws';
import { systemClock } from '../../../../../src/base/clock.js';
import { servePortForward } from '../../../../../src/node/kubelet/streaming/port-forward.js';
import { serveRemoteCommand, type RemoteRun } from '../../../../../src/node/kubelet/streaming/remote-command.js';
import { SpdyClient } from './spdy-client.js';

const PIECE = Buffer.alloc(64 * 1024, 'x');
const PIECES = 400;
const ALL = PIECE.length * PIECES;
/** More than the kernel keeps for the connections on the way. */
const STALLED = 16_000_000;

describe('streaming to a client that reads slowly', () => {
  let made = 0;
  let servers: Server[];
  let sockets: Socket[];
  let url: string;
  /** Lets the line between client and server go on. */
  let release: () => void;

  const listen = async (server: Server) => {
    servers.push(server);
    server.on('connection', (socket: Socket) => sockets.push(socket.on('error', () => undefined)));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return (server.address() as AddressInfo).port;
  };

  const command: RemoteRun = async ({ onStdout }) => {
    for (; made < PIECES; made++) await onStdout(PIECE);
    return 0;
  };

  beforeEach(async () => {
    [made, servers, sockets] = [0, [], []];
    const program = await listen(
      createTcpServer((socket) => {
        const output = function* () {
          for (; made < PIECES; made++) yield PIECE;
        };
        pipeline(Readable.from(output()), socket, () => undefined);
      }),
    );
    const streams = { stdin: false, stdout: true, stderr: false, tty: false };
    const port = await listen(
      createServer().on('upgrade', (incoming: IncomingMessage, socket: Duplex, head: Buffer) => {
        if (incoming.url === '/exec') serveRemoteCommand(incoming, socket, head, streams, command, systemClock);
        else
          servePortForward(incoming, socket, head, () => Promise.resolve(connect(program, '127.0.0.1')), systemClock);
      }),
    );
    const goesOn = new Promise<void>((resolve) => (release = resolve));
    // The answer to the upgrade passes, nothing after it.
    const slow = async function* (source: AsyncIterable<Buffer>) {
      let first = true;
      for await (const data of source) {
        if (!first) await goesOn;
        first = false;
        yield data;
      }
    };
    const line = createTcpServer((near) => {
      const far = connect(port, '127.0.0.1');
      pipeline(near, far, () => undefined);
      pipeline(far, slow, near, () => undefined);
    });
    url = `127.0.0.1:${await listen(line)}`;
  });

  afterEach(() => {
    release();
    for (const socket of sockets) socket.destroy();
    for (const server of servers) server.close();
  });

  /** Waits until nothing more is made, and lets the line go on. */
  async function standStill(): Promise<void> {
    for (let before = -1; before !== made || made === 0;) {
      before = made;
      await systemClock.sleep(100);
    }
    assert.ok(made * PIECE.length < STALLED, `${made} pieces were made for a client that reads nothing`);
    release();
  }

  const sizeOf = (stream: Readable) =>
    new Promise<number>((resolve) => {
      let size = 0;
      stream.on('data', (data: Buffer) => (size += data.length)).on('end', () => resolve(size));
    });

  const overSpdy = (socket: Duplex, ...wanted: Record<string, string>[]) => {
    const client = new SpdyClient(socket);
    return wanted.map((headers) => client.open(headers));
  };
  const upgraded = async (path: string, protocol: string): Promise<Duplex> => {
    const headers = { Connection: 'Upgrade', Upgrade: 'SPDY/3.1', 'X-Stream-Protocol-Version': protocol };
    const asking = request(`http://${url}${path}`, { method: 'POST', headers }).end();
    const [, socket] = (await once(asking, 'upgrade')) as [unknown, Duplex];
    return socket;
  };

  it('slows a command over SPDY, and loses nothing', async () => {
    const socket = await upgraded('/exec', 'v4.channel.k8s.io');
    const [error, stdout] = overSpdy(socket, { streamtype: 'error' }, { streamtype: 'stdout' });
    const got = Promise.all([sizeOf(stdout!), sizeOf(error!)]);
    await standStill();
    assert.equal((await got)[0], ALL);
  });

  for (const protocol of ['v5.channel.k8s.io', 'v4.channel.k8s.io', 'base64.channel.k8s.io']) {
    it(`slows a command over WebSocket, and loses nothing (${protocol})`, async () => {
      const client = new WebSocket(`ws://${url}/exec`, protocol);
      let size = 0;
      client.on('message', (message: Buffer, binary) => {
        if (binary && message[0] === 1) size += message.length - 1;
        if (!binary && message[0] === 0x31) size += Buffer.from(message.toString('latin1', 1), 'base64').length;
      });
      await standStill();
      await once(client, 'close');
      assert.equal(size, ALL);
    });
  }

  it('closes a WebSocket whose command leaves its input unread', async () => {
    const streams = { stdin: true, stdout: true, stderr: false, tty: false };
    const run: RemoteRun = ({ stdin }) => once(stdin!, 'readable').then(() => 0);
    const server = createServer().on('upgrade', (incoming: IncomingMessage, socket: Duplex, head: Buffer) =>
      serveRemoteCommand(incoming, socket, head, streams, run, systemClock),
    );
    const client = new WebSocket(`ws://127.0.0.1:${await listen(server)}`, 'v5.channel.k8s.io');
    await once(client, 'open');
    for (let i = 0; i < 20; i++) client.send(Buffer.alloc(PIECE.length));
    assert.equal((await once(client, 'close'))[0], 1000);
  });

  it('slows a forwarded port over SPDY, and loses nothing', async () => {
    const socket = await upgraded('/forward', 'portforward.k8s.io');
    const pair = { port: '80', requestid: '1' };
    const [, data] = overSpdy(socket, { ...pair, streamtype: 'error' }, { ...pair, streamtype: 'data' });
    const got = sizeOf(data!);
    await standStill();
    assert.equal(await got, ALL);
  });

  it('slows a forwarded port over SPDY in WebSocket messages, and loses nothing', async () => {
    const client = new WebSocket(`ws://${url}/forward`, {
      headers: { 'Sec-WebSocket-Protocol': 'SPDY/3.1+portforward.k8s.io' },
      // The library knows no protocols with a slash.
      finishRequest: (asking) => {
        asking.prependOnceListener('upgrade', ({ headers }) => delete headers['sec-websocket-protocol']);
        asking.end();
      },
    });
    const pair = { port: '80', requestid: '1' };
    const tunnel = createWebSocketStream(client);
    const [, data] = overSpdy(tunnel, { ...pair, streamtype: 'error' }, { ...pair, streamtype: 'data' });
    const got = sizeOf(data!);
    await standStill();
    assert.equal(await got, ALL);
  });

  it('slows a forwarded port over WebSocket channels, and loses nothing', async () => {
    const client = new WebSocket(`ws://${url}/forward?ports=80`, 'v4.channel.k8s.io');
    let size = 0;
    client.on('message', (message: Buffer) => (size += message[0] === 0 ? message.length - 1 : 0));
    await standStill();
    await once(client, 'close');
    assert.equal(size, ALL + 2);
  });
});
