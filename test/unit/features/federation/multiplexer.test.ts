import assert from 'node:assert/strict';
import { once } from 'node:events';
import { Duplex, PassThrough } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { duplexOf } from '../../../../src/base/duplex.js';
import { seededRandom } from '../../../../src/base/random.js';
import { LinkMemory, TotalMemory } from '../../../../src/features/federation/links/memory.js';
import { MAX_STREAMS, Multiplexer } from '../../../../src/features/federation/links/multiplexer.js';
import { settle } from '../../../simulator/manual-clock.js';

const MIB = 1024 * 1024;

function wire(): [Duplex, Duplex] {
  const [there, back] = [new PassThrough(), new PassThrough()];
  const end = (writable: PassThrough, readable: PassThrough) =>
    duplexOf({ writable, readable }).on('error', () => undefined);
  return [end(there, back), end(back, there)];
}

function endOn(connection: Duplex, dialled: boolean, memory = new LinkMemory(new TotalMemory())) {
  const state = { streams: [] as Duplex[], closed: 0 };
  const multiplexer = new Multiplexer(connection, dialled, memory, {
    onStream: (stream) => state.streams.push(stream),
    onHeard: () => undefined,
    onUnlinked: () => undefined,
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

  describe('with limited memory', () => {
    const limits = { linkBytes: 2 * MIB, totalBytes: 3 * MIB };
    const ids = (count: number) => Array.from({ length: count }, (_, i) => 2 * i + 1);
    const unread = (count: number) => ids(count).flatMap((id) => [frame(1, id, 0), frame(2, id, 65_536, 65_536)]);
    const open = (streams: readonly Duplex[]) => streams.filter(({ destroyed }) => !destroyed);

    async function receiving(memory: LinkMemory, frames: readonly Buffer[]) {
      const [raw, right] = wire();
      const end = endOn(right, false, memory);
      raw.resume().write(Buffer.concat(frames));
      await settle();
      return end;
    }

    it("closes a link's largest streams over all its connections, and keeps the small ones", async () => {
      const total = new TotalMemory(limits);
      const memory = new LinkMemory(total);
      const small = await receiving(memory, [frame(1, 1, 0), frame(2, 1, 100, 100)]);
      const ends = [small];
      for (let i = 0; i < 4; i++) ends.push(await receiving(memory, unread(20)));
      const buffered = ends.flatMap(({ streams }) => streams).reduce((sum, one) => sum + one.readableLength, 0);
      assert.ok(buffered > MIB && buffered <= limits.linkBytes, `${buffered} bytes`);
      assert.equal(open(small.streams).length, 1);
      for (const { multiplexer } of ends) multiplexer.close();
      assert.deepEqual([total.usedBytes, total.windowBytes, total.links.size], [0, 0, 0]);
    });

    it('takes from the link that uses most when all together use too much', async () => {
      const total = new TotalMemory(limits);
      const ends = [];
      for (const count of [28, 12, 12]) ends.push(await receiving(new LinkMemory(total), unread(count)));
      const [most, ...others] = ends.map(({ streams }) => open(streams).length);
      assert.ok(most! < 28 && total.usedBytes <= limits.totalBytes);
      assert.deepEqual(others, [12, 12]);
    });

    it('counts empty streams, tiny frames, and replies that are not taken', async () => {
      const fresh = () => new LinkMemory(new TotalMemory(limits));
      const empty = await receiving(
        fresh(),
        ids(1_000).map((id) => frame(1, id, 0)),
      );
      assert.ok(open(empty.streams).length <= 512);
      const tiny = await receiving(fresh(), [frame(1, 1, 0), ...Array<Buffer>(10_000).fill(frame(2, 1, 1, 1))]);
      assert.deepEqual(open(tiny.streams), []);
      const asking = await receiving(
        fresh(),
        ids(8).map((id) => frame(1, id, 0)),
      );
      for (const stream of asking.streams) stream.end(Buffer.alloc(MIB / 2));
      assert.equal(open(asking.streams).length, 3);
    });

    it('does not count what has been read or sent', async () => {
      const [left, right] = wire();
      const memory = new LinkMemory(new TotalMemory(limits));
      const [a, b] = [endOn(left, true), endOn(right, false, memory)];
      const stream = a.multiplexer.open()!.end(Buffer.alloc(8 * MIB));
      await settle();
      b.streams[0]!.pipe(b.streams[0]!);
      assert.equal((await buffer(stream)).length, 8 * MIB);
      await settle();
      assert.equal(memory.usedBytes, 0);
    });

    it('queues little on a connection that is not read, however many streams write and are reset', () => {
      const stalled = new Duplex({ read: () => undefined, write: () => undefined });
      const { multiplexer } = endOn(stalled, true);
      for (let i = 0; i < 200; i++) multiplexer.open()!.end(Buffer.alloc(65_536)).destroy();
      assert.ok(stalled.writableLength < MIB);
    });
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
