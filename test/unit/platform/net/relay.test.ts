import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { LINGER_MS, relayAndLinger, relayStreams } from '../../../../src/platform/net/relay.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { eventually } from '../../../support/eventually.js';

/** Takes one write at a time, when it is told to. */
class SlowSide extends Duplex {
  taken = '';
  private readonly waiting: (() => void)[] = [];

  override _read(): void {
    // The test pushes.
  }

  override _write(data: Buffer, _encoding: string, done: () => void): void {
    this.waiting.push(() => {
      this.taken += data.toString();
      done();
    });
  }

  takeAll(): void {
    for (let take = this.waiting.shift(); take; take = this.waiting.shift()) take();
  }
}

describe('the relay of streams', () => {
  const sockets: Socket[] = [];
  afterEach(() => sockets.splice(0).forEach((socket) => socket.destroy()));

  /** The two ends of a TCP connection. */
  async function connection(): Promise<{ outer: Socket; inner: Socket }> {
    const server = createServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    const outer = connect({ host: '127.0.0.1', port: (server.address() as AddressInfo).port, allowHalfOpen: true });
    const [inner] = (await once(server, 'connection')) as [Socket];
    server.close();
    sockets.push(outer, inner);
    return { outer, inner };
  }

  it('carries an upload on after the receiver has closed its sending side', async () => {
    const client = await connection();
    const server = await connection();
    const relayed = relayStreams(client.inner, server.inner);
    server.outer.end();
    await once(client.outer.resume(), 'end');
    let bytes = 0;
    server.outer.on('data', (data: Buffer) => (bytes += data.length));
    client.outer.end(Buffer.alloc(20_000_000));
    await Promise.all([relayed, once(server.outer, 'end')]);
    assert.equal(bytes, 20_000_000);
  });

  it('delivers all that a side sent before it left, and then closes the other', async () => {
    const reader = new SlowSide();
    const leaver = new SlowSide();
    const relayed = relayStreams(reader, leaver);
    for (const data of ['one ', 'two', null]) leaver.push(data);
    await once(leaver, 'end');
    await once(leaver.destroy(), 'close');
    reader.takeAll();
    await relayed;
    assert.equal(reader.taken, 'one two');
  });

  it('resets the other side of one that breaks off, or that was closed before', async () => {
    for (const isEarly of [false, true]) {
      const { outer, inner } = await connection();
      const broken = new SlowSide();
      if (isEarly) await once(broken.destroy(), 'close');
      const relayed = relayStreams(inner, broken);
      broken.destroy();
      await assert.rejects(once(outer.resume(), 'end'), { code: 'ECONNRESET' });
      await relayed;
    }
  });

  it('keeps the output for a client that pings after the server has gone', async () => {
    const { outer, inner } = await connection();
    const server = new SlowSide();
    const relayed = relayAndLinger(inner, server, new ManualClock());
    server.push(Buffer.alloc(1_000_000));
    server.push(null);
    await once(server, 'end');
    await once(server.destroy(), 'close');
    let bytes = 0;
    for await (const data of outer.iterator({ destroyOnReturn: false })) {
      bytes += (data as Buffer).length;
      outer.write('ping');
    }
    assert.equal(bytes, 1_000_000);
    await eventually('the pings are read', 10_000, () => inner.bytesRead === outer.bytesWritten);
    outer.end();
    await relayed;
  });

  it('closes a client that never leaves', async () => {
    const clock = new ManualClock();
    const client = new SlowSide();
    const server = new SlowSide();
    const relayed = relayAndLinger(client, server, clock);
    server.push(null);
    await once(server, 'end');
    await clock.advance(LINGER_MS - 1);
    assert.equal(client.destroyed, false);
    await clock.advance(1);
    await relayed;
  });
});
