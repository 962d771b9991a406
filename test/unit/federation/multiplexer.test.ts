import assert from 'node:assert/strict';
import { once } from 'node:events';
import { Duplex, PassThrough } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { seededRandom } from '../../../src/base/random.js';
import { MAX_STREAMS, Multiplexer } from '../../../src/federation/links/multiplexer.js';
import { settle } from '../../../src/testing/manual-clock.js';

const MIB = 1024 * 1024;

function wire(): [Duplex, Duplex] {
  const [there, back] = [new PassThrough(), new PassThrough()];
  const end = (writable: PassThrough, readable: PassThrough) =>
    Duplex.from({ writable, readable }).on('error', () => undefined);
  return [end(there, back), end(back, there)];
}

function endOn(connection: Duplex, dialled: boolean) {
  const state = { streams: [] as Duplex[], closed: 0 };
  const multiplexer = new Multiplexer(connection, dialled, {
    onStream: (stream) => state.streams.push(stream),
    onHeard: () => undefined,
    onClose: () => state.closed++,
  });
  return Object.assign(state, { multiplexer });
}

function frame(type: number, id: number, value: number, dataBytes = 0): Buffer {
  const bytes = Buffer.alloc(9 + dataBytes);
  bytes.writeUInt8(type);
  bytes.writeUInt32BE(id, 1);
  bytes.writeUInt32BE(value, 5);
  return bytes;
}

describe('the multiplexer of a link', () => {
  it('holds back a stream that is not read, carries others meanwhile, and loses nothing', async () => {
    const [left, right] = wire();
    const [a, b] = [endOn(left, true), endOn(right, false)];
    const data = Buffer.alloc(8 * MIB, seededRandom(1).bytes(251));
    a.multiplexer.open()!.end(data);
    b.multiplexer.open()!.end(data);
    await settle();
    assert.ok((await buffer(a.streams[0]!)).equals(data));
    assert.ok(b.streams[0]!.readableLength < MIB);
    assert.ok((await buffer(b.streams[0]!)).equals(data));
  });

  it('keeps one direction open after the other has ended', async () => {
    const [left, right] = wire();
    const [a, b] = [endOn(left, true), endOn(right, false)];
    const stream = a.multiplexer.open()!.end('question');
    await settle();
    await once(b.streams[0]!.resume(), 'end');
    b.streams[0]!.end('answer');
    assert.equal(String(await buffer(stream)), 'answer');
  });

  it('fails a stream that is cut short, so that it is not taken for complete', async () => {
    const [left, right] = wire();
    const [a, b] = [endOn(left, true), endOn(right, false)];
    const [reset, broken] = [a.multiplexer.open()!, a.multiplexer.open()!];
    await settle();
    b.streams[0]!.destroy();
    await assert.rejects(buffer(reset), /reset by the other end/);
    left.destroy();
    await assert.rejects(buffer(broken), /connection of the link ended/);
    assert.equal(a.closed, 1);
  });

  it('refuses streams over the limit in both directions', async () => {
    const [raw, right] = wire();
    const b = endOn(right, false);
    raw.resume().write(Buffer.concat(Array.from({ length: MAX_STREAMS + 5 }, (_, i) => frame(1, 2 * i + 1, 0))));
    await settle();
    assert.equal(b.streams.length, MAX_STREAMS);
    const own = Array.from({ length: MAX_STREAMS }, () => b.multiplexer.open());
    assert.equal(b.multiplexer.open(), undefined);
    own[0]!.destroy();
    assert.ok(b.multiplexer.open());
  });

  const data = frame(2, 1, 65_536, 65_536);
  for (const [what, frames, closed] of [
    ['more data than the window', [frame(1, 1, 0), data, data, data], 1],
    ['an oversized frame', [frame(1, 1, 0), frame(2, 1, 2 ** 31)], 1],
    ['data after the end', [frame(1, 1, 0), frame(4, 1, 0), frame(2, 1, 1, 1)], 1],
    ["an id of the receiver's", [frame(1, 2, 0)], 1],
    ['an id that is in use', [frame(1, 1, 0), frame(1, 1, 0)], 1],
    ['a frame of a newer version', [frame(1, 1, 0), frame(99, 1, 7)], 0],
  ] as const) {
    it(`${closed ? 'closes' : 'keeps'} the connection after ${what}`, async () => {
      const [raw, right] = wire();
      const b = endOn(right, false);
      raw.resume().write(Buffer.concat(frames));
      await settle();
      assert.equal(b.closed, closed);
    });
  }
});
