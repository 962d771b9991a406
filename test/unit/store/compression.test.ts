/** Compressing the log and the objects' changes in memory changes no answer, and nothing on the disk. */
import assert from 'node:assert/strict';
import fc from 'fast-check';
import { GENERIC_LAYOUT } from '../../../src/store/crdt/shape.js';
import { seal, START, type Frame } from '../../../src/store/log-entry.js';
import { ObjectHistory } from '../../../src/store/object-history.js';
import { afterDelete, afterPut, deepFreeze, type ObjectRecord } from '../../../src/store/record.js';
import { FrameLog } from '../../../src/store/replication/frame-log.js';
import type { Stamp } from '../../../src/store/stamp.js';

const POLICY = { merge: 'register', layout: GENERIC_LAYOUT, tombstones: true } as const;
const at = (ms: number) => (ms.toString(16).padStart(12, '0') + 'a'.repeat(20)) as Stamp;
const text = (revision: number, length: number) => `é${revision} `.repeat(length);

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
  log.append(frame, seal(frame));
  log.since(revision - 1)[0]?.rest();
}

describe('a compressed log', () => {
  const step = fc.oneof(
    { weight: 20, arbitrary: fc.record({ append: fc.constantFrom(1, 100, 5_000) }) },
    { weight: 5, arbitrary: fc.record({ recent: fc.nat(3), budget: fc.nat(100_000) }) },
    fc.record({ keep: fc.nat(200_000) }),
    fc.constant({ reset: true }),
  );

  it('has the frames, the size and the disk writes of an uncompressed one', () => {
    const contents = (log: FrameLog) => log.after(log.base).map(({ bytes, frame }) => [Buffer.from(bytes), frame]);
    const property = fc.property(fc.array(step, { minLength: 40, maxLength: 80 }), (steps) => {
      const [plain, packed] = [new FrameLog(), new FrameLog()];
      for (const one of steps) {
        if ('append' in one) for (const log of [plain, packed]) append(log, one.append);
        else if ('recent' in one) packed.compress(one.recent, one.budget);
        else if ('keep' in one)
          assert.deepEqual(packed.trim(Infinity, one.keep, 99), plain.trim(Infinity, one.keep, 99));
        else assert.deepEqual(packed.reset(START), plain.reset(START));
      }
      assert.equal(packed.bytes, plain.bytes);
      assert.deepEqual(contents(packed), contents(plain));
    });
    fc.assert(property, { numRuns: 40 });
  });

  it('lets go of the bytes of its older frames, a budget at a time, except those of a huge one', () => {
    const log = new FrameLog();
    for (const length of [100_000, ...Array.from({ length: 40 }, () => 1_000)]) append(log, length);
    const before = log.after(START).map(({ bytes }) => bytes);
    const replaced = () => log.after(START).flatMap(({ bytes }, index) => (bytes === before[index] ? [] : index));
    log.compress(10, 1);
    assert.deepEqual(replaced(), [1]);
    log.compress(10, Infinity);
    assert.deepEqual(
      replaced(),
      Array.from({ length: 30 }, (_, index) => index + 1),
    );
  });
});

describe('compressed changes of objects', () => {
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

  it('are read, dropped and written as uncompressed ones are', () => {
    const limits = { changes: 4, bytes: 10_000, totalBytes: 16_000 };
    const written = (history: ObjectHistory) =>
      Array.from(history.takeUnwritten(), ({ type, key }) => `${type} ${key}`);
    const property = fc.property(fc.array(step, { minLength: 30, maxLength: 60 }), (steps) => {
      const [plain, packed] = [new ObjectHistory(limits), new ObjectHistory(limits)];
      const records = new Map<string, ObjectRecord>();
      const follow = (record: ObjectRecord) => {
        for (const history of [plain, packed]) history.add(records.get(record.key), record, false);
        records.set(record.key, record);
      };
      steps.forEach((one, index) => {
        const [revision, live] = [index + 1, 'remove' in one ? records.get(one.remove) : undefined];
        if ('put' in one) follow(put(records.get(one.put), one.put, revision, one.length));
        else if ('read' in one) assert.deepEqual(packed.changesOf(one.read), plain.changesOf(one.read));
        else if ('recent' in one) packed.compress(one.recent, one.budget);
        else if (live?.value) follow(afterDelete(live, revision, at(revision)));
        assert.equal(packed.bytes, plain.bytes);
        assert.deepEqual(written(packed), written(plain));
      });
      for (const name of records.keys()) assert.deepEqual(packed.changesOf(name), plain.changesOf(name));
    });
    fc.assert(property, { numRuns: 40 });
  });

  it('no longer hold the deleted object', () => {
    const history = new ObjectHistory();
    const record = put(undefined, 'a', 1, 400);
    history.add(record, afterDelete(record, 2, at(2)), false);
    assert.equal(history.changesOf('a')[0]?.last, record.value);
    history.compress(0, Infinity);
    assert.notEqual(history.changesOf('a')[0]?.last, record.value);
    assert.deepEqual(history.changesOf('a')[0]?.last, record.value);
  });
});
