import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, request, type IncomingMessage, type Server } from 'node:http';
import { connect, createServer as createTcpServer, type AddressInfo, type Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { WebSocket } from 'ws';
import { SILENCE_MS } from '../../../../../src/node/kubelet/streaming/forwarded-client.js';
import { servePortForward } from '../../../../../src/node/kubelet/streaming/port-forward.js';
import { serveRemoteCommand, type RemoteRun } from '../../../../../src/node/kubelet/streaming/remote-command.js';
import { LINGER_MS } from '../../../../../src/platform/net/relay.js';
import { ManualClock } from '../../../../simulator/manual-clock.js';
import { eventually } from '../../../../support/eventually.js';
import { SpdyClient } from './spdy-client.js';

const PIECE = Buffer.alloc(32 * 1024);
const PIECES = 20;

/** A program in a pod that reads nothing until it is woken. */
class Program extends Duplex {
  bytes = 0;
  private isAwake = false;
  private waiting: (() => void) | undefined;

  override _read(): void {
    // The test pushes.
  }

  override _write(data: Buffer, _encoding: string, done: () => void): void {
    this.bytes += data.length;
    if (this.isAwake) done();
    else this.waiting = done;
  }

  wake(): void {
    this.isAwake = true;
    this.waiting?.();
  }
}

describe('streaming with a pod that reads slowly', () => {
  const sockets: Socket[] = [];
  let server: Server;
  let url: string;
  let clock: ManualClock;
  let program: Program;
  let command: RemoteRun;

  beforeEach(async () => {
    clock = new ManualClock();
    program = new Program();
    const streams = { stdin: true, stdout: true, stderr: false, tty: false };
    server = createServer().on('upgrade', (incoming: IncomingMessage, socket: Socket, head: Buffer) => {
      sockets.push(socket);
      if (incoming.url === '/exec') serveRemoteCommand(incoming, socket, head, streams, command, clock);
      else servePortForward(incoming, socket, head, () => Promise.resolve(program), clock);
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    url = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  });

  afterEach(() => {
    for (const socket of sockets.splice(0)) socket.destroy();
    server.close();
  });

  async function forwarded(): Promise<Duplex> {
    const headers = { Connection: 'Upgrade', Upgrade: 'SPDY/3.1', 'X-Stream-Protocol-Version': 'portforward.k8s.io' };
    const asking = request(`http://${url}/forward`, { method: 'POST', headers }).end();
    const [, socket] = (await once(asking, 'upgrade')) as [unknown, Duplex];
    const client = new SpdyClient(socket.on('error', () => undefined));
    const pair = { port: '80', requestid: '1' };
    client.open({ ...pair, streamtype: 'error' });
    return client.open({ ...pair, streamtype: 'data' }).resume();
  }

  const until = (what: string, holds: () => boolean) => eventually(what, 10_000, holds);

  it('delivers an upload to a pod that has closed its sending side, and only then tells the client', async () => {
    program.push(null);
    const data = await forwarded();
    for (let i = 0; i < PIECES; i++) data.write(PIECE);
    await until('the pod is behind', () => program.writableNeedDrain && data.writableLength === 0);
    await until('the node has all input', () => sockets[0]!.bytesRead > PIECES * PIECE.length);
    await clock.advance(10 * SILENCE_MS);
    program.wake();
    await until('the upload is there', () => program.bytes === PIECES * PIECE.length);
    assert.equal(data.readableEnded, false);
    await Promise.all([once(program, 'finish'), once(data.end(), 'end')]);
  });

  it("passes the pod's end on to a client that sends nothing", async () => {
    program.push(null);
    const ended = once(await forwarded(), 'end');
    await until('the end is held back', () => program.readableEnded && clock.pending === 1);
    await clock.advance(SILENCE_MS);
    await ended;
  });

  it("passes the pod's end on at once when it turns out to read no more", async () => {
    program.push(null);
    const data = await forwarded();
    for (let i = 0; i < PIECES; i++) data.write(PIECE);
    await until('the pod is behind', () => program.readableEnded && program.writableNeedDrain);
    program.destroy(new Error('write EPIPE'));
    await once(data, 'end');
  });

  it("passes the pod's end on at once after an answer, and still delivers what follows", async () => {
    const data = await forwarded();
    data.write('request');
    await until('the request is there', () => program.bytes > 0);
    program.push('answer');
    program.push(null);
    await once(data, 'end');
    await once(data.end(Buffer.alloc(300_000)), 'finish');
    program.wake();
    await once(program, 'close');
    assert.deepEqual([program.bytes, program.writableFinished], ['request'.length + 300_000, false]);
  });

  it('resets a pod whose upload was ended by a client that had been told of its end in a pause', async () => {
    const inPod = createTcpServer({ allowHalfOpen: true }).listen(0, '127.0.0.1');
    await once(inPod, 'listening');
    const target = connect({ port: (inPod.address() as AddressInfo).port, host: '127.0.0.1', allowHalfOpen: true });
    const [reader] = (await once(inPod, 'connection')) as [Socket];
    inPod.close();
    program = target as unknown as Program;
    const data = await forwarded();
    data.write(PIECE);
    await until('the first part is there', () => reader.resume().bytesRead === PIECE.length);
    reader.end();
    await until('the end is held back', () => target.readableEnded && clock.pending === 1);
    await Promise.all([once(data, 'end'), clock.advance(2 * SILENCE_MS)]);
    data.end();
    await assert.rejects(once(reader, 'end'), { code: 'ECONNRESET' });
  });

  it('delivers what a client of WebSocket channels sent before it closed', async () => {
    const client = new WebSocket(`ws://${url}/forward?ports=80`, 'v4.channel.k8s.io');
    await once(client, 'open');
    for (const size of [1_000, 2_000]) client.send(Buffer.alloc(1 + size));
    client.close();
    await once(client, 'close');
    program.wake();
    await once(program, 'close');
    assert.deepEqual([program.bytes, program.writableFinished], [3_000, true]);
  });

  it('gives up on a pod that never reads what a client has left', async () => {
    const client = new WebSocket(`ws://${url}/forward?ports=80`, 'v4.channel.k8s.io');
    await once(client, 'open');
    client.send(Buffer.alloc(1_000));
    client.close();
    await until('the node waits for the pod', () => clock.pending === 1);
    assert.equal(program.destroyed, false);
    await clock.advance(LINGER_MS);
    assert.equal(program.destroyed, true);
  });

  it('sends pongs while the pings of kubectl wait behind input', async () => {
    command = ({ signal }) => once(signal, 'abort').then(() => 0);
    const client = new WebSocket(`ws://${url}/exec`, 'v5.channel.k8s.io').on('error', () => undefined);
    await once(client, 'open');
    await Promise.all([once(client, 'pong'), clock.advance(30_000)]);
  });

  it('sends pongs among the output, where a slow kubectl finds them in time', async () => {
    command = async ({ onStdout }) => {
      for (let i = 0; i < PIECES; i++) await onStdout(PIECE);
      return 0;
    };
    const client = new WebSocket(`ws://${url}/exec`, 'v5.channel.k8s.io');
    let pongs = 0;
    await once(
      client.on('pong', () => (pongs += 1)),
      'close',
    );
    assert.equal(pongs, PIECES);
  });
});
