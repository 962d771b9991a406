import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, request, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Duplex } from 'node:stream';
import { PassThrough, type Readable } from 'node:stream';
import { WebSocket } from 'ws';
import { systemClock } from '../../../../../src/base/clock.js';
import { servePortForward } from '../../../../../src/node/kubelet/streaming/port-forward.js';
import { serveRemoteCommand, type RemoteRun } from '../../../../../src/node/kubelet/streaming/remote-command.js';
import { SpdyClient } from './spdy-client.js';

/** Unlike `stream/consumers`, leaves the writing side of a duplex stream open. */
const text = (stream: Readable) =>
  new Promise<string>((resolve) => {
    let all = '';
    stream.on('data', (part: Buffer) => (all += part.toString()));
    stream.on('end', () => resolve(all));
  });

const OPTIONS = { stdin: true, stdout: true, stderr: true, tty: false };
const echo: RemoteRun = async ({ stdin, onStdout, onStderr }) => {
  onStdout(Buffer.from(`out:${stdin ? await text(stdin) : ''}`));
  onStderr(Buffer.from('err'));
  return 3;
};

function closingAtFirstByte(): Duplex {
  const target = new PassThrough();
  return target.once('data', () => target.destroy());
}
/** More than a session and the kernel buffer together. */
const UNREAD_BYTES = 15 << 20;

describe('streaming', () => {
  let server: Server;
  let url: string;
  /** The server does not count them among its connections any more. */
  const upgrades: Duplex[] = [];

  beforeEach(async () => {
    server = createServer();
    server.on('upgrade', (incoming, socket, head) => {
      upgrades.push(socket);
      if (incoming.url === '/exec') serveRemoteCommand(incoming, socket, head, OPTIONS, echo, systemClock);
      else if (incoming.url === '/exec-true') {
        serveRemoteCommand(incoming, socket, head, OPTIONS, () => Promise.resolve(0), systemClock);
      } else {
        servePortForward(
          incoming,
          socket,
          head,
          (port) => {
            if (port === 82) return Promise.resolve(closingAtFirstByte());
            if (port !== 80) return Promise.reject(new Error('refused'));
            return Promise.resolve(new PassThrough());
          },
          systemClock,
        );
      }
    });
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    url = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  });

  afterEach(() => {
    for (const socket of upgrades.splice(0)) socket.destroy();
    server.closeAllConnections();
    server.close();
  });

  async function upgraded(path: string, protocol: string): Promise<SpdyClient> {
    const [host, port] = url.split(':');
    const headers = { Connection: 'Upgrade', Upgrade: 'SPDY/3.1', 'X-Stream-Protocol-Version': protocol };
    const asking = request({ host, port, path, method: 'POST', headers });
    asking.end();
    const [answer, socket] = (await once(asking, 'upgrade')) as [{ headers: Record<string, string> }, Duplex];
    assert.equal(answer.headers['x-stream-protocol-version'], protocol);
    // The server may reset the connection when a test ends.
    return new SpdyClient(socket.on('error', () => undefined));
  }

  it('runs a command over SPDY and tells its exit code', async () => {
    const connection = await upgraded('/exec', 'v4.channel.k8s.io');
    const [error, stdin, stdout, stderr] = ['error', 'stdin', 'stdout', 'stderr'].map((streamtype) =>
      connection.open({ streamtype }),
    );
    stdin!.end('hello');
    const [out, err, status] = await Promise.all([text(stdout!), text(stderr!), text(error!)]);
    assert.deepEqual([out, err], ['out:hello', 'err']);
    assert.equal(
      (JSON.parse(status) as { details: { causes: { message: string }[] } }).details.causes[0]?.message,
      '3',
    );
  });

  it('runs a command over WebSocket v5, where stdin can be closed', async () => {
    const client = new WebSocket(`ws://${url}/exec`, 'v5.channel.k8s.io');
    const got = new Map<number, string>();
    client.on('message', (message: Buffer) => {
      const channel = message[0] ?? -1;
      got.set(channel, (got.get(channel) ?? '') + message.subarray(1).toString());
    });
    await once(client, 'open');
    client.send(Buffer.from('\0hello'));
    client.send(Buffer.from([255, 0]));
    await once(client, 'close');
    assert.deepEqual([got.get(1), got.get(2)], ['out:hello', 'err']);
    assert.match(got.get(3) ?? '', /NonZeroExitCode/);
  });

  it('sends an empty first message, except to kubectl, which may not be ready for it', async () => {
    const firstMessageFor = async (agent: string) => {
      const client = new WebSocket(`ws://${url}/exec`, 'v5.channel.k8s.io', { headers: { 'User-Agent': agent } });
      client.on('open', () => client.send(Buffer.from([255, 0])));
      const [[message]] = await Promise.all([once(client, 'message'), once(client, 'close')]);
      return String(message);
    };
    assert.equal(await firstMessageFor('OpenAPI-Generator/31.0.0/python'), '\x01');
    assert.equal(await firstMessageFor('kubectl/v1.33.1 (linux/amd64) kubernetes/8adc0f0'), '\x01out:');
  });

  it('forwards a port over SPDY, past 64 KiB without window updates', async () => {
    const connection = await upgraded('/forward', 'portforward.k8s.io');
    const pair = { port: '80', requestid: '1' };
    const error = connection.open({ ...pair, streamtype: 'error' });
    const data = connection.open({ ...pair, streamtype: 'data' });
    error.resume();
    data.end(Buffer.alloc(300_000, 'x'));
    assert.equal((await text(data)).length, 300_000);
  });

  it('goes on forwarding after a target has closed in the middle of an upload', async () => {
    const connection = await upgraded('/forward', 'portforward.k8s.io');
    const open = (port: string) => {
      connection.open({ port, requestid: port, streamtype: 'error' }).resume();
      return connection.open({ port, requestid: port, streamtype: 'data' });
    };
    open('82').resume().end(Buffer.alloc(UNREAD_BYTES));
    assert.equal(await text(open('80').end('next')), 'next');
  });

  it('discards the input of a command that has exited, so that the client can finish', async () => {
    const connection = await upgraded('/exec-true', 'v4.channel.k8s.io');
    const [error, stdin] = ['error', 'stdin', 'stdout', 'stderr'].map((streamtype) => connection.open({ streamtype }));
    const [status] = await Promise.all([text(error!), once(stdin!.end(Buffer.alloc(UNREAD_BYTES)), 'finish')]);
    assert.match(status, /Success/);
  });

  it('says on the error stream why a port cannot be reached', async () => {
    const connection = await upgraded('/forward', 'portforward.k8s.io');
    const pair = { port: '81', requestid: '1' };
    const error = connection.open({ ...pair, streamtype: 'error' });
    connection.open({ ...pair, streamtype: 'data' });
    assert.equal(await text(error), 'error forwarding port 81 to pod: refused');
  });

  const channels = async (query: string) => {
    const client = new WebSocket(`ws://${url}/forward?${query}`, ['v5.channel.k8s.io', 'v4.channel.k8s.io']);
    const got = new Map<number, string>();
    client.on('message', (message: Buffer) => {
      const channel = message[0] ?? -1;
      got.set(channel, (got.get(channel) ?? '') + message.subarray(1).toString('latin1'));
    });
    await once(client, 'open');
    return { client, got };
  };

  it('forwards ports over WebSocket channels to clients without SPDY', async () => {
    const { client, got } = await channels('ports=80');
    assert.equal(client.protocol, 'v4.channel.k8s.io');
    client.send(Buffer.from('\0ping'));
    while (!got.get(0)?.endsWith('ping')) await once(client, 'message');
    assert.deepEqual([got.get(0), got.get(1)], ['P\0ping', 'P\0']);
    client.close();
  });

  it('says on the error channel why a port cannot be reached, and hangs up', async () => {
    const { client, got } = await channels('ports=81');
    await once(client, 'close');
    assert.equal(got.get(1), 'Q\0error forwarding port 81 to pod: refused');
  });

  it('refuses ports that are none', async () => {
    const client = new WebSocket(`ws://${url}/forward?ports=0`, 'v4.channel.k8s.io');
    const [error] = (await once(client, 'error')) as [Error];
    assert.match(error.message, /400/);
  });
});
