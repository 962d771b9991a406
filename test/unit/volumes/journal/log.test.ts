import assert from 'node:assert/strict';
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { Readable } from 'node:stream';
import * as fc from 'fast-check';
import { COMMAND, FIELD, writeCommand, type Fields } from '../../../../src/volumes/journal/log/commands.js';
import { frameAt, makeFrame, seedOf } from '../../../../src/volumes/journal/log/frames.js';
import { isUnusable, LogReader, spanAfter } from '../../../../src/volumes/journal/log/log-reader.js';
import { LogWriter, SEGMENT_BYTES } from '../../../../src/volumes/journal/log/log-writer.js';
import { replayStream } from '../../../../src/volumes/journal/log/replay-stream.js';
import { checkedStream, pinnedTo } from '../../../../src/volumes/subvolumes/send-stream.js';

const LOG = 'k3x';
const base = (count: number, id = count) => ({ number: { term: 1, count }, uuid: Buffer.alloc(16, id) });

function command(type: number, ...fields: Fields): Buffer {
  const bytes = Buffer.alloc(64 * 1024);
  return bytes.subarray(0, writeCommand(bytes, 0, type, fields));
}
const cut = (count: number, id = count) =>
  command(COMMAND.cut, FIELD.uuid, base(count, id).uuid, FIELD.data, `1.${count}`);
const write = (bytes: number, path = 'rows') =>
  command(COMMAND.write, FIELD.path, path, FIELD.offset, 0, FIELD.data, Buffer.alloc(bytes, 'x'));

describe('the log of a journal', () => {
  let directory = '';
  let writer: LogWriter;
  let flushed = Promise.withResolvers<void>();
  let keepFrom = 0;
  const outline = (log = LOG) => new LogReader(directory, log).outline();

  /** Resolves with the frame's position. */
  async function append(body: Buffer, wantsFlush = true): Promise<number> {
    const position = writer.end;
    writer.append(makeFrame(seedOf(LOG), { position, flushed: writer.durable, keepFrom, wantsFlush }, body));
    if (!wantsFlush) return position;
    flushed = Promise.withResolvers();
    writer.flush();
    await flushed.promise;
    return position;
  }

  async function damage(position: number): Promise<void> {
    const bytes = await readFile(join(directory, '0'));
    await writeFile(join(directory, '0'), bytes.fill(0xff, position + 44, position + 45));
  }

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'skein-log-'));
    keepFrom = 0;
    writer = new LogWriter(directory, {
      onDurable: () => flushed.resolve(),
      onError: (error) => flushed.reject(error),
    });
    await writer.prepare();
  });
  afterEach(async () => {
    await writer.close();
    await rm(directory, { recursive: true });
  });

  it('uses its segments again, and still has all from the cut that is needed', async () => {
    for (let count = 1; count <= 5; count++) {
      keepFrom = await append(cut(count));
      for (let frame = 0; frame < 70; frame++) await append(write(40_000), frame === 69);
    }
    assert.ok(writer.end > 3 * SEGMENT_BYTES && (await readdir(directory)).length <= 3);
    const whole = await outline();
    assert.deepEqual(spanAfter(whole, base(5)), { from: keepFrom, to: writer.end });
    assert.equal((await Array.fromAsync(new LogReader(directory, LOG).bodies(spanAfter(whole, base(5))!))).length, 71);
    assert.throws(() => spanAfter(whole, base(1)), /does not continue snapshot 1\.1/);
    assert.deepEqual((await outline('another')).spans, []);
  });

  it('tells a torn end from damage, also in its first frame', async () => {
    await append(cut(1));
    const acknowledged = await append(write(100));
    const torn = await append(write(100), false);
    await append(write(100), false);
    await damage(torn);
    assert.deepEqual(spanAfter(await outline(), base(1)), { from: 0, to: torn });
    await damage(acknowledged);
    await assert.rejects(async () => spanAfter(await outline(), base(1)), /cannot be read from position/);
    await damage(0);
    await assert.rejects(async () => spanAfter(await outline(), base(1)), { code: 'ERR_LOG_DAMAGED' });
  });

  it('adds nothing to a later snapshot, or to another that has the number of its last cut', async () => {
    await append(cut(1));
    await append(cut(2));
    await append(write(100));
    assert.equal(spanAfter(await outline(), base(3)), undefined);
    assert.equal(spanAfter(await outline(), base(2, 9)), undefined);
    await assert.rejects(async () => spanAfter(await outline(), base(1, 9)), { code: 'ERR_LOG_DAMAGED' });
  });

  it('takes no frame in which any byte differs', async () => {
    const frame = makeFrame(seedOf(LOG), { position: 8, flushed: 0, keepFrom: 0, wantsFlush: true }, write(13));
    assert.ok(frameAt(seedOf(LOG), frame, 0, 8));
    await fc.assert(
      fc.property(fc.nat(frame.length - 1), fc.integer({ min: 1, max: 255 }), (at, bits) => {
        const changed = Buffer.from(frame).fill(frame.readUInt8(at) ^ bits, at, at + 1);
        assert.equal(frameAt(seedOf(LOG), changed, 0, 8), undefined);
      }),
    );
  });

  it('is replayed as a stream that the checks for workers pass, unless a path leaves the volume', async () => {
    const identity = { name: 'clone-x@1.1', uuid: Buffer.alloc(16, 1), baseUuid: Buffer.alloc(16, 2) };
    const checked = (...bodies: Buffer[]) => {
      const stream = Readable.from(replayStream(Readable.from(bodies), identity));
      return buffer(stream.compose(checkedStream(identity.name, pinnedTo(identity.uuid, identity.baseUuid))));
    };
    const zeros = command(COMMAND.zeros, FIELD.path, 'rows', FIELD.offset, 5, FIELD.size, 100_000);
    assert.ok((await checked(cut(1), write(10), zeros)).length > 100_000);
    await assert.rejects(checked(write(10, '../other/rows')), /names a path outside/);
  });

  it('may be given up only for a fault of its own', () => {
    const failed = (text: string) => isUnusable(new Error(text));
    assert.ok(failed('btrfs receive ended with 1: ERROR: rename a -> b failed: No such file or directory'));
    assert.ok(!failed('btrfs receive ended with 1: ERROR: writing to a failed: No space left on device'));
    assert.ok(!failed('btrfs receive ended with null: '));
    assert.ok(!failed('the receiver of logs does not answer'));
  });
});
