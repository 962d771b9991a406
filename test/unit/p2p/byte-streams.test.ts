/** Real yamux streams on a connection in memory, whose frames the test delivers. */
import assert from 'node:assert/strict';
import type { Duplex } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import type { MessageStream } from '@libp2p/interface';
import { yamux } from '@libp2p/yamux';
import { duplexOf } from '../../../src/p2p/libp2p/byte-streams.js';

/** As on a real connection, a stream may leave one window unread. */
const WINDOW = 256 * 1024;
const CHUNK = Buffer.alloc(WINDOW / 4);
const TOTAL = 32 * WINDOW;

async function stalledStream() {
  const frames: (() => void)[] = [];
  const quiet = () => undefined;
  const log: object = Object.assign(() => undefined, { trace: quiet, error: quiet, newScope: () => log });
  const [near, far] = [new EventTarget(), new EventTarget()];
  const muxerOf = (own: EventTarget, other: EventTarget, direction: string) => {
    const send = (data: unknown) =>
      frames.push(() => other.dispatchEvent(Object.assign(new Event('message'), { data }))) > 0;
    const streamOptions = { maxStreamWindowSize: WINDOW, maxReadBufferLength: WINDOW };
    const connection = Object.assign(own, { direction, status: 'open', log, send }) as unknown as MessageStream;
    return yamux({ enableKeepAlive: false, streamOptions })().createStreamMuxer(connection);
  };
  const [dialler, listener] = [muxerOf(near, far, 'outbound'), muxerOf(far, near, 'inbound')];
  async function deliver(): Promise<void> {
    do {
      for (const frame of frames.splice(0)) frame();
      await setImmediate();
    } while (frames.length > 0);
  }
  const accepted = new Promise<Duplex>((resolve) =>
    listener.addEventListener('stream', ({ detail }) => resolve(duplexOf(detail))),
  );
  const stream = await dialler.createStream();
  const sender = duplexOf(stream);
  for (let bytes = 0; bytes < TOTAL; bytes += CHUNK.length) sender.write(CHUNK);
  await deliver();
  const reader = await accepted;
  async function readAll(): Promise<number> {
    let bytes = 0;
    for (let data: Buffer | null; (data = reader.read(CHUNK.length) as Buffer | null); await deliver())
      bytes += data.length;
    return bytes;
  }
  return { connection: near, stream, deliver, readAll };
}

describe('a byte stream whose reader stalls', () => {
  it('takes no more from its sender when the connection drains for other streams', async () => {
    const { connection, stream, deliver } = await stalledStream();
    for (let drains = 0; drains < 50; drains++) {
      connection.dispatchEvent(new Event('drain'));
      await deliver();
    }
    assert.ok(stream.writeBufferLength <= 2 * WINDOW, `${stream.writeBufferLength} bytes are queued`);
  });

  it('delivers everything, however often the reader stalls again', async () => {
    const { connection, deliver, readAll } = await stalledStream();
    for (let drains = 0; drains < 10; drains++) {
      connection.dispatchEvent(new Event('drain'));
      await deliver();
    }
    assert.equal(await readAll(), TOTAL);
  });
});
