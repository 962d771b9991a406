/** Keeping the log and the objects' changes only on the disk changes no answer, and nothing that is written. */
import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import type { DiskOperation } from '../../../src/store/disk.js';
import { GENERIC_LAYOUT } from '../../../src/store/crdt/shape.js';
import { seal, START, unseal, type Frame } from '../../../src/store/log-entry.js';
import { decodeChanges, ObjectHistory } from '../../../src/store/object-history.js';
import { afterDelete, afterPut, deepFreeze, type ObjectRecord } from '../../../src/store/record.js';
import { frameKey, FrameLog, KeptFrame } from '../../../src/store/replication/frame-log.js';
import type { Stamp } from '../../../src/store/stamp.js';

const POLICY = { merge: 'register', layout: GENERIC_LAYOUT, tombstones: true } as const;
const at = (ms: number) => (ms.toString(16).padStart(12, '0') + 'a'.repeat(20)) as Stamp;
const text = (revision: number, length: number) => `é${revision} `.repeat(length);

const disk = new Map<string, Uint8Array>();

function write(operations: Iterable<DiskOperation>): string[] {
  return Array.from(operations, (operation) => {
    if (operation.type === 'put') disk.set(operation.key, operation.value);
    else disk.delete(operation.key);
    return `${operation.type} ${operation.key}`;
  });
}

function readFrame(key: string): KeptFrame | undefined {
  const bytes = disk.get(key);
  return bytes && new KeptFrame(unseal(bytes) as Frame, bytes);
}

function readChanges(key: string) {
  const bytes = disk.get(key);
  return bytes && decodeChanges(bytes);
}

function allFrames(log: FrameLog): KeptFrame[] {
  const all: KeptFrame[] = [];
  for (let i = 0; i < log.length; i++) all.push(...log.after(all.at(-1)?.end ?? log.base));
  return all;
}

function append(log: FrameLog, length: number): void {
  const revision = log.head.revision + 1;
  const entry = {
    op: 'put',
    key: '/configmaps/a/b',
    value: text(revision, length),
    revision,
    stamp: at(revision),
  } as const;
  const frame: Frame = { epoch: { n: 1, leader: 'a' }, previous: log.head, entries: [entry], replies: [] };
  write([log.append(frame, seal(frame))]);
  log.since(revision - 1)[0]?.rest();
}

describe('a log on the disk', () => {
  const step = fc.oneof(
    { weight: 20, arbitrary: fc.record({ append: fc.constantFrom(1, 100, 5_000) }) },
    { weight: 5, arbitrary: fc.record({ recent: fc.nat(3), budget: fc.nat(100_000) }) },
    fc.record({ keep: fc.nat(200_000) }),
    fc.constant({ reset: true }),
  );

  it('has the frames, the size and the disk writes of one in memory', async () => {
    const contents = (log: FrameLog) => allFrames(log).map(({ bytes, frame }) => [Buffer.from(bytes), frame]);
    const property = fc.property(fc.array(step, { minLength: 40, maxLength: 80 }), (steps) => {
      const [plain, released] = [new FrameLog(), new FrameLog(readFrame)];
      for (const one of steps) {
        if ('append' in one) for (const log of [plain, released]) append(log, one.append);
        else if ('recent' in one) released.release(released.head.revision - one.recent, one.budget);
        else if ('keep' in one)
          assert.deepEqual(released.trim(Infinity, one.keep, 99), plain.trim(Infinity, one.keep, 99));
        else assert.deepEqual(released.reset(START), plain.reset(START));
      }
      assert.equal(released.bytes, plain.bytes);
      assert.deepEqual(contents(released), contents(plain));
    });
    await fc.assert(property, { numRuns: 40 });
  });

  it('keeps in memory what is not applied, and reads the rest a piece at a time', () => {
    const log = new FrameLog(readFrame);
    for (let i = 0; i < 10; i++) append(log, 100_000);
    log.release(9, 0);
    assert.deepEqual(
      log.since(0).map(({ bytes }) => bytes.length),
      [log.residentBytes],
    );
    assert.equal(log.after(START).length, 3);
  });

  it('begins after a frame that cannot be read', () => {
    const log = new FrameLog(readFrame);
    for (let i = 0; i < 4; i++) append(log, 1);
    log.release(4, 0);
    disk.delete(frameKey(2));
    assert.deepEqual(log.after(START), []);
    assert.equal(log.has(START), false);
    assert.equal(allFrames(log).length, 2);
    assert.deepEqual(write(log.trim(4, Infinity, Infinity)), [`del ${frameKey(1)}`, `del ${frameKey(2)}`]);
  });
});

describe('changes of objects on the disk', () => {
  const key = fc.constantFrom('/configmaps/a/a', '/configmaps/a/b', '/configmaps/a/c', '/configmaps/a/d');
  const step = fc.oneof(
    { weight: 4, arbitrary: fc.record({ put: key, length: fc.constantFrom(1, 100, 400) }) },
    fc.record({ remove: key }),
    fc.record({ read: key }),
    { weight: 2, arbitrary: fc.record({ recent: fc.nat(1), budget: fc.nat(20_000) }) },
  );

  function put(before: ObjectRecord | undefined, name: string, revision: number, length: number): ObjectRecord {
    const metadata = { name, uid: 'u', resourceVersion: String(revision) };
    const value = deepFreeze({ metadata, data: { text: text(revision, length) } });
    return afterPut(before, name, value, revision, at(revision), POLICY);
  }

  it('are read, dropped and written as those in memory are', async () => {
    const limits = { changes: 4, bytes: 10_000, totalBytes: 16_000 };
    const written = (history: ObjectHistory) => write(history.takeUnwritten());
    const property = fc.property(fc.array(step, { minLength: 30, maxLength: 60 }), (steps) => {
      const [plain, released] = [new ObjectHistory(limits), new ObjectHistory(limits, readChanges)];
      const records = new Map<string, ObjectRecord>();
      const follow = (record: ObjectRecord) => {
        for (const history of [plain, released]) history.add(records.get(record.key), record, false);
        records.set(record.key, record);
      };
      steps.forEach((one, index) => {
        const [revision, live] = [index + 1, 'remove' in one ? records.get(one.remove) : undefined];
        if ('put' in one) follow(put(records.get(one.put), one.put, revision, one.length));
        else if ('read' in one) assert.deepEqual(released.changesOf(one.read), plain.changesOf(one.read));
        else if ('recent' in one) released.release(one.recent * one.budget);
        else if (live?.value) follow(afterDelete(live, revision, at(revision)));
        assert.equal(released.bytes, plain.bytes);
        assert.deepEqual(written(released), written(plain));
        released.saving()();
      });
      for (const name of records.keys()) assert.deepEqual(released.changesOf(name), plain.changesOf(name));
    });
    await fc.assert(property, { numRuns: 40 });
  });

  it('no longer hold the deleted object, once it is written', () => {
    const history = new ObjectHistory(undefined, readChanges);
    const record = put(undefined, 'a', 1, 400);
    history.add(record, afterDelete(record, 2, at(2)), false);
    history.release(0);
    assert.equal(history.changesOf('a')[0]?.last, record.value);
    write(history.takeUnwritten());
    history.saving()();
    history.release(0);
    assert.notEqual(history.changesOf('a')[0]?.last, record.value);
    assert.deepEqual(history.changesOf('a')[0]?.last, record.value);
  });
});
