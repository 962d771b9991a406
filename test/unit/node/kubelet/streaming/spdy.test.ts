import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { deflateSync } from 'node:zlib';
import * as fc from 'fast-check';
import { DICTIONARY } from '../../../../../src/platform/net/spdy/dictionary.js';
import {
  controlFrame,
  dataFrame,
  FrameDecoder,
  FrameType,
  MAX_CONTROL_BYTES,
  words,
} from '../../../../../src/platform/net/spdy/frames.js';
import { HeaderDecoder, HeaderEncoder, MAX_HEADER_BYTES } from '../../../../../src/platform/net/spdy/headers.js';
import { MAX_STREAMS, serveSpdy } from '../../../../../src/node/kubelet/streaming/spdy/session.js';
import type { SpdyStream } from '../../../../../src/node/kubelet/streaming/spdy/stream.js';
import { SpdyClient, synStream } from './spdy-client.js';

describe('SPDY frames and headers', () => {
  it('use the dictionary of the draft', () => {
    // The zlib header names the dictionary by its Adler-32.
    assert.equal(deflateSync('', { dictionary: DICTIONARY }).readUInt32BE(2), 0xe3c6a7c2);
  });

  it('decode the same wherever the bytes are cut', async () => {
    await fc.assert(
      fc.property(fc.array(fc.uint8Array(), { minLength: 1 }), fc.integer({ min: 1, max: 40 }), (payloads, step) => {
        const bytes = Buffer.concat(
          payloads.flatMap((payload) => [controlFrame(6, payload), dataFrame(1, payload, true)]),
        );
        const decoder = new FrameDecoder();
        const [control, data]: [Buffer[], Buffer[]] = [[], []];
        let pieces: Buffer[] = [];
        for (let at = 0; at < bytes.length; at += step) {
          for (const { kind, payload, fin } of decoder.decode(bytes.subarray(at, at + step))) {
            (kind === 'control' ? control : pieces).push(payload);
            if (!fin) continue;
            data.push(Buffer.concat(pieces));
            pieces = [];
          }
        }
        const expected = payloads.map((payload) => Buffer.from(payload));
        assert.deepEqual([control, data], [expected, expected]);
      }),
    );
  });

  it('decode any header block or reject it, and never hang', async () => {
    const first = new HeaderEncoder().encode({ streamtype: 'error' });
    await fc.assert(
      fc.property(fc.uint8Array(), fc.nat(first.length), async (garbage, kept) => {
        const decoder = new HeaderDecoder();
        for (const block of [Buffer.concat([first.subarray(0, kept), garbage]), Buffer.from(garbage)]) {
          const failure = await decoder.decode(block).then(
            () => undefined,
            (error: { code: string }) => error,
          );
          if (!failure) continue;
          assert.equal(failure.code, 'ERR_SPDY_PROTOCOL');
          break;
        }
        decoder.close();
      }),
    );
  });
});

describe('a SPDY session', () => {
  let socket: Socket;
  let served: Socket;
  let streams: SpdyStream[];
  let closed: Promise<void>;

  beforeEach(async () => {
    const server = createServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    socket = connect((server.address() as AddressInfo).port, '127.0.0.1').on('error', () => undefined);
    [served] = (await once(server, 'connection')) as [Socket];
    server.close();
    streams = [];
    closed = new Promise((resolve) => serveSpdy(served, (stream) => streams.push(stream), resolve));
  });
  afterEach(() => {
    socket.destroy();
    served.destroy();
  });

  /** Frames are handled in order, so the answer to a ping says that all before it were. */
  async function handled(client: SpdyClient): Promise<void> {
    const pings = () => client.received.filter(({ type }) => type === FrameType.ping).length;
    const before = pings();
    socket.write(controlFrame(FrameType.ping, words(1)));
    while (pings() === before) await once(socket, 'data');
  }

  const block = (headers: Record<string, string>) => new HeaderEncoder().encode(headers);
  for (const [name, bytes] of Object.entries({
    'an oversized control frame': controlFrame(4, Buffer.alloc(MAX_CONTROL_BYTES + 1)).subarray(0, 8),
    'a header block that inflates past its limit': synStream(1, block({ a: 'a'.repeat(MAX_HEADER_BYTES * 100) })),
    'a header block that is not compressed': synStream(1, Buffer.from('plain text')),
    'an even stream id': synStream(2, block({})),
    'another version': Buffer.from('8002000600000000', 'hex'),
  })) {
    it(`closes the connection on ${name}`, async () => {
      socket.write(bytes);
      await closed;
      assert.equal(streams.length, 0);
    });
  }

  it('closes a stream that the client resets, and no other', async () => {
    const client = new SpdyClient(socket);
    client.open({ Name: 'a' });
    client.open({ name: 'b' });
    socket.write(controlFrame(FrameType.reset, words(1, 5)));
    await handled(client);
    assert.deepEqual(
      streams.map(({ headers, destroyed }) => [headers['name'], destroyed]),
      [
        ['a', true],
        ['b', false],
      ],
    );
  });

  it('refuses streams past the limit and stays usable', async () => {
    const client = new SpdyClient(socket);
    for (let count = 0; count <= MAX_STREAMS; count++) client.open({});
    await handled(client);
    assert.equal(streams.length, MAX_STREAMS);
    assert.deepEqual(
      client.received.filter(({ type }) => type === FrameType.reset).map(({ id }) => id),
      [MAX_STREAMS * 2 + 1],
    );
  });

  it('buffers little for a slow reader, and loses nothing', async () => {
    const client = new SpdyClient(socket);
    const stream = client.open({});
    await handled(client);
    const { input } = streams[0]!;
    const size = 12 << 20;
    stream.end(Buffer.alloc(size));
    let [total, most] = [0, 0];
    for (await once(input, 'readable'); total < size; await new Promise(setImmediate)) {
      most = Math.max(most, input.readableLength);
      total += (input.read(Math.min(4096, size - total)) as Buffer | null)?.length ?? 0;
    }
    assert.ok(most < 1.2 * 2 ** 20, `${most} bytes were buffered`);
  });
});
