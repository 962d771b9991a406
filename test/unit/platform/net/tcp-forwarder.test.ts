import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect as connectFrom, createServer, type AddressInfo, type Socket } from 'node:net';
import { PassThrough, type Duplex } from 'node:stream';
import { text } from 'node:stream/consumers';
import { ConnectionLimit } from '../../../../src/platform/net/connection-limit.js';
import { dialTcp, TcpForwarder, type TcpForwarderOptions } from '../../../../src/platform/net/tcp-forwarder.js';

const host = '127.0.0.1';
const RESET = { code: 'ECONNRESET' };

describe('a TCP forwarder', () => {
  const stops: (() => unknown)[] = [];
  afterEach(() => stops.splice(0).forEach((stop) => stop()));

  async function forwarding(dial: TcpForwarderOptions['dial'], more: Partial<TcpForwarderOptions> = {}) {
    const forwarder = new TcpForwarder({ limit: new ConnectionLimit(8), dial, ...more });
    stops.push(() => forwarder.close());
    const port = await forwarder.listen({ host, port: 0 });
    return { forwarder, port, connect: () => dialTcp({ host, port }) };
  }

  async function serving(serve: (socket: Socket) => void) {
    const server = createServer({ allowHalfOpen: true }, serve);
    stops.push(() => server.close());
    await once(server.listen(0, host), 'listening');
    return { server, address: { host, port: (server.address() as AddressInfo).port } };
  }

  it('delivers a large answer that begins after the client has finished sending', async () => {
    const { address } = await serving((socket) => {
      socket.once('data', (word) => socket.once('end', () => socket.end(String(word).repeat(2 ** 22))));
    });
    const { connect } = await forwarding(() => dialTcp(address));
    assert.equal((await text(connect().end('ab'))).length, 2 ** 23);
  });

  it('resets a client that is refused or cannot be dialled', async () => {
    const { server, address } = await serving(() => undefined);
    await once(server.close(), 'close');
    const errors: unknown[] = [];
    for (const dial of [() => undefined, () => Promise.reject(new Error('no way')), () => dialTcp(address)]) {
      const { connect } = await forwarding(dial, { onDialError: (error) => errors.push(error) });
      await assert.rejects(text(connect()), RESET);
    }
    assert.deepEqual(errors, [new Error('no way')]);
  });

  it('resets a client whose stream breaks in the middle, with or without an error', async () => {
    for (const error of [new Error('broken'), undefined]) {
      const echo = new PassThrough();
      const client = (await forwarding(() => echo)).connect();
      client.write('half');
      await once(client, 'data');
      echo.destroy(error);
      await assert.rejects(text(client), RESET);
    }
  });

  it('shares a limit with other forwarders, and frees a place when a connection ends', async () => {
    const limit = new ConnectionLimit(1);
    const [one, other] = [
      await forwarding(() => new PassThrough(), { limit }),
      await forwarding(() => new PassThrough(), { limit }),
    ];
    const first = one.connect();
    first.write('x');
    await once(first, 'data');
    await assert.rejects(text(other.connect()), RESET);
    const closed = once([...one.forwarder.clients][0]!, 'close');
    first.end();
    await closed;
    assert.equal(await text(other.connect().end('again')), 'again');
  });

  it('makes room for another address when one has all places', async () => {
    const { connect, port } = await forwarding(() => new PassThrough(), { limit: new ConnectionLimit(2) });
    const opened = async () => {
      const client = connect();
      client.write('x');
      await once(client, 'data');
      return client;
    };
    const [older, newer] = [await opened(), await opened()];
    const lost = assert.rejects(text(newer), RESET);
    assert.equal(await text(connectFrom({ host, port, localAddress: '127.0.0.2' }).end('other')), 'other');
    await lost;
    assert.equal(await text(older.end('still')), 'still');
  });

  it('closes a stream whose dial ends after the forwarder was closed', async () => {
    const [asked, dialled] = [Promise.withResolvers<void>(), Promise.withResolvers<Duplex>()];
    const { forwarder, connect } = await forwarding(() => (asked.resolve(), dialled.promise));
    const answer = text(connect());
    await asked.promise;
    forwarder.close();
    await assert.rejects(answer, RESET);
    const late = new PassThrough();
    dialled.resolve(late);
    await new Promise((resolve) => late.once('close', resolve));
  });

  it('can listen elsewhere after a port was taken', async () => {
    const { address } = await serving(() => undefined);
    const forwarder = new TcpForwarder({ limit: new ConnectionLimit(1), dial: () => new PassThrough() });
    stops.push(() => forwarder.close());
    await assert.rejects(forwarder.listen(address), { code: 'EADDRINUSE' });
    const port = await forwarder.listen({ host, port: 0 });
    assert.equal(await text(dialTcp({ host, port }).end('hello')), 'hello');
  });
});
