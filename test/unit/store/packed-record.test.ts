import assert from 'node:assert/strict';
import { GENERIC_LAYOUT } from '../../../src/store/crdt/shape.js';
import { pack, UnreadableData } from '../../../src/store/log-entry.js';
import { headOf } from '../../../src/store/record-head.js';
import { afterDelete, afterPut, deepFreeze, encodeRecord, type ObjectRecord } from '../../../src/store/record.js';
import {
  encodeHeld,
  isLive,
  recordOf,
  PackedRecord,
  RecordPacker,
  unpacked,
} from '../../../src/store/packed-record.js';
import { StampClock } from '../../../src/store/stamp.js';
import { TableContents } from '../../../src/store/table-contents.js';

const stamps = new StampClock('test', () => 1_700_000_000_000);
const POLICY = { merge: 'document', layout: GENERIC_LAYOUT, tombstones: true } as const;

function record(name: string, revision: number): ObjectRecord {
  const metadata = { name, namespace: 'default', uid: name, resourceVersion: String(revision) };
  const value = deepFreeze({ metadata, data: { text: 'Grüße, 世界', [name]: '\u0000\u00ff' } });
  return afterPut(undefined, `/configmaps/default/${name}`, value, revision, stamps.next(), POLICY);
}

describe('the head of a record', () => {
  it('is read past whatever comes before it', () => {
    const head = { key: '/configmaps/default/größe', revision: 2 ** 33, version: 'v'.repeat(32) };
    const numbers = [1, 200, 60_000, 2 ** 31, 2 ** 40, -1, -100, -1_000, -(2 ** 30), 1.5, 10n ** 15n];
    const sizes = [0, 20, 40, 300, 70_000];
    const before = {
      numbers,
      others: [null, undefined, true, false, new Date(0)],
      texts: sizes.map((size) => 'x'.repeat(size)),
      bytes: sizes.map((size) => new Uint8Array(size)),
      lists: sizes.map((size) => Array.from({ length: size }, (_, i) => i)),
      maps: sizes.slice(0, 4).map((size) => Object.fromEntries(Array.from({ length: size }, (_, i) => [`k${i}`, i]))),
    };
    assert.deepEqual(headOf(pack({ ...before, ...head, value: '{}' })), { ...head, hasValue: true });
    assert.deepEqual(headOf(pack({ value: '{}', ...before, ...head })), { ...head, hasValue: true });
    for (const revision of numbers.slice(0, 5)) {
      assert.deepEqual(headOf(pack({ ...head, revision, ...before })), { ...head, revision, hasValue: false });
    }
    assert.equal(headOf(pack({ ...head, version: undefined })), undefined);
    assert.equal(headOf(pack([head])), undefined);
  });
});

describe('a record at rest', () => {
  it('says what was encoded, and is sent on as it came', () => {
    const whole = record('a', 7);
    const held = new RecordPacker().put(encodeRecord(whole));
    assert.ok(held instanceof PackedRecord);
    const { key, revision, version } = held;
    assert.deepEqual({ key, revision, version }, { key: whole.key, revision: 7, version: whole.version });
    assert.deepEqual(Buffer.from(encodeHeld(held)), Buffer.from(encodeRecord(whole)));
    assert.deepEqual(recordOf(held), whole);
    assert.equal(recordOf(held), recordOf(held));
    assert.ok(Object.isFrozen(recordOf(held).value?.metadata));
    assert.deepEqual(Buffer.from(encodeHeld(held)), Buffer.from(encodeRecord(whole)));
  });

  it('is the same among many, in whatever order they are read', () => {
    const whole = Array.from({ length: 100 }, (_, i) => record(`n${(i * 37) % 100}`, i + 1));
    const shelf = new RecordPacker();
    const held = whole.map((one) => shelf.put(encodeRecord(one)));
    for (let i = 0; i < 100; i++) {
      const at = (i * 61) % 100;
      if (i % 3 === 0) assert.deepEqual(Buffer.from(encodeHeld(held[at]!)), Buffer.from(encodeRecord(whole[at]!)));
      assert.deepEqual(recordOf(held[at]!), whole[at]);
    }
  });

  it('goes to a peer with all that it is packed with, as long as they rest, and from there to the next', () => {
    const whole = Array.from({ length: 20 }, (_, i) => record(`n${i}`, i + 1));
    const shelf = new RecordPacker();
    let held = whole.map((one) => shelf.put(encodeRecord(one)));
    const packAt = (at: number) => (held[at] as PackedRecord).packWith((place) => held[at + place], 1);
    for (let hop = 0; hop < 2; hop++) {
      const pack = packAt(0);
      assert.ok(pack);
      assert.deepEqual([packAt(1), packAt(held.length - 1)], [undefined, undefined]);
      assert.equal(
        (held[0] as PackedRecord).packWith((place) => held[place + 1], 1),
        undefined,
      );
      assert.equal(
        (held[0] as PackedRecord).packWith((place) => held[place], 2),
        undefined,
      );
      const there = unpacked(pack);
      assert.deepEqual(
        there.map(([, encoded]) => Buffer.from(encoded)),
        whole.slice(0, 16).map((one) => Buffer.from(encodeRecord(one))),
      );
      held = there.map(([one]) => one);
      if (hop === 0) held.push(...whole.slice(16, 17).map((one) => new RecordPacker().put(encodeRecord(one))));
    }
    assert.deepEqual(recordOf(held[3]!), whole[3]);
    assert.equal(packAt(0), undefined);
  });

  it('stays deleted if it is a tombstone, here and at the peer that gets its pack', () => {
    const tombstones = Array.from({ length: 16 }, (_, i) => afterDelete(record(`n${i}`, 1), i + 2, stamps.next()));
    const shelf = new RecordPacker();
    const here = tombstones.map((one, i) =>
      i % 2 === 0 ? shelf.put(encodeRecord(one)) : shelf.repack(one, encodeRecord(one)),
    );
    const there = unpacked(here[0]!.packWith((place) => here[place], 1)!).map(([one]) => one);
    for (const held of [here, there]) {
      const contents = new TableContents();
      for (const one of held) contents.place(one);
      assert.deepEqual(held.filter(isLive), []);
      assert.deepEqual(contents.list('', 'configmaps'), []);
      assert.deepEqual(held.map(recordOf), tombstones);
    }
  });

  it('is refused if it is damaged', () => {
    const bytes = encodeRecord(record('a', 1));
    bytes[bytes.length - 1] = (bytes.at(-1) ?? 0) ^ 1;
    assert.throws(() => new RecordPacker().put(bytes), UnreadableData);
  });

  it('is found, listed, compared and replaced as any other', async () => {
    const records = ['b', 'a', 'c'].map((name, i) => record(name, i + 1));
    const shelf = new RecordPacker();
    const [usual, rested] = [new TableContents(), new TableContents()];
    for (const one of records) {
      usual.place(one);
      rested.place(shelf.put(encodeRecord(one)));
    }
    const copy = await rested.copy(() => Promise.resolve());
    for (const contents of [rested, copy]) {
      assert.deepEqual(contents.digests.buckets(), usual.digests.buckets());
      assert.deepEqual(contents.list('', 'configmaps'), usual.list('', 'configmaps'));
      assert.equal(contents.list('', 'configmaps')[0], contents.record('/configmaps/default/a')?.value);
    }
    const next = record('a', 9);
    for (const contents of [usual, rested]) {
      contents.place(next);
      contents.remove('/configmaps/default/b');
    }
    assert.deepEqual(rested.digests.buckets(), usual.digests.buckets());
    assert.deepEqual(rested.list('', 'configmaps'), usual.list('', 'configmaps'));
    assert.equal(copy.list('', 'configmaps').length, 3);
  });
});
