/** Documents written and read without the engine are those that the engine writes and reads. */
import assert from 'node:assert/strict';
import * as Automerge from '@automerge/automerge';
import * as fc from 'fast-check';
import { appendWrites, squashDocument, treeOf, type DocumentLimits } from '../../../src/store/crdt/document.js';
import { readDocumentFile } from '../../../src/store/crdt/document-reader.js';
import type { Shaped } from '../../../src/store/crdt/shape.js';
import type { Stamp } from '../../../src/store/stamp.js';

const WITH_HISTORY: DocumentLimits = { changes: Number.POSITIVE_INFINITY, bytes: Number.POSITIVE_INFINITY };

const stampOf = (ms: number, writer: string) =>
  (ms.toString(16).padStart(12, '0') + '0000' + writer.repeat(16)) as Stamp;

/** Keys on both sides of where UTF-16 and UTF-8 order characters differently, too. */
const key = fc.constantFrom('a', 'b', 'ab', 'é', '\uffee', '😀', '', '\u0000order');
const { value } = fc.letrec<{ value: Shaped }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 2 },
    fc.oneof(fc.string({ unit: 'binary', maxLength: 12 }), fc.constant('long '.repeat(100))),
    fc.dictionary(key, tie('value'), { maxKeys: 3 }),
  ),
}));
const shaped = fc.record({
  metadata: fc.dictionary(key, value, { maxKeys: 4 }),
  spec: fc.dictionary(key, value, { maxKeys: 4 }),
});
const states = fc.array(shaped, { minLength: 1, maxLength: 4 });

const written = (wanted: readonly Shaped[]) =>
  appendWrites(
    undefined,
    wanted.map((one, i) => ({ stamp: stampOf(i + 1, i % 2 === 0 ? 'a' : 'b'), shaped: one })),
    WITH_HISTORY,
  );

/** What the engine makes of the bytes when it writes them again without compression. */
function byEngine(bytes: Uint8Array): Buffer {
  const handle = Automerge.getBackend(Automerge.init());
  handle.loadIncremental(bytes);
  return Buffer.from(handle.saveNoCompress());
}

type Fields = ReturnType<typeof treeOf>['fields'];

const plain = (fields: Fields): unknown =>
  Object.fromEntries(
    [...fields].map(([name, [entry]]) => [name, entry && 'fields' in entry ? plain(entry.fields) : entry?.text]),
  );

describe('documents without the engine', () => {
  it('are written as the engine writes them', async () => {
    await fc.assert(
      fc.property(states, (wanted) => {
        const bytes = squashDocument(written(wanted));
        const again = byEngine(bytes);
        // Deflated by another program; otherwise byte for byte.
        if (!JSON.stringify(wanted).includes('long')) assert.deepEqual(Buffer.from(bytes), again);
        assert.deepEqual(treeOf(bytes), treeOf(again));
      }),
      { numRuns: 15 },
    );
  });

  it('are read with what was replaced and removed', async () => {
    await fc.assert(
      fc.property(states, (wanted) => {
        const bytes = written(wanted);
        const shown = Automerge.toJS(Automerge.load(bytes));
        assert.ok(readDocumentFile(bytes));
        assert.deepEqual(plain(treeOf(bytes).fields), JSON.parse(JSON.stringify(shown)));
      }),
      { numRuns: 15 },
    );
  });

  it('are left to the engine when there is something else in them', () => {
    const document = Automerge.from({ list: ['a'], count: 1 });
    assert.equal(readDocumentFile(Automerge.save(document)), undefined);
  });
});
