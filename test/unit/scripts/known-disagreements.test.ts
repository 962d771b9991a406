import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { compareWithKnown, entryOf, readKnown, removeKnown } from '../../differential/known.js';
import type { Disagreement } from '../../differential/replay.js';

const differing = (rank: Disagreement['rank'], label: string): Disagreement => ({
  rank,
  label,
  group: 'create Pod/minimal',
  cause: '',
  kubernetes: '',
  skein: '',
});

describe('the known disagreements with kube-apiserver', () => {
  const listed = differing('d', 'spec left out');
  const known = new Set([entryOf(listed)]);
  let folder: string;
  before(() => (folder = mkdtempSync(join(tmpdir(), 'skein-known-'))));
  after(() => rmSync(folder, { recursive: true }));

  it('allow a listed disagreement, and neither a new one nor a worse one', () => {
    assert.deepEqual(
      compareWithKnown(known, [listed], () => true),
      { unlisted: [], outdated: [] },
    );
    for (const other of [differing('d', 'spec = {}'), differing('f', listed.label)]) {
      assert.deepEqual(compareWithKnown(known, [other], () => true).unlisted, [other]);
    }
  });

  it('name an entry that agrees now, if its request was replayed', () => {
    const wasReplayed = (request: string) => request === 'create Pod/minimal: spec left out';
    assert.deepEqual(compareWithKnown(known, [], wasReplayed).outdated, [...known]);
    assert.deepEqual(compareWithKnown(known, [], () => false).outdated, []);
  });

  it('tell long and unprintable labels apart, each in one short line', () => {
    const entries = ['a'.repeat(999), 'a'.repeat(1000), 'a\nb', 'a\tb'].map((label) => entryOf(differing('d', label)));
    assert.equal(new Set(entries).size, 4);
    for (const entry of entries) assert.match(entry, /^[ -~]{1,120}$/);
  });

  it('cannot excuse a different decision or object', () => {
    const file = join(folder, 'serious.txt');
    for (const rank of ['e', 'a', 'b', 'c'] as const) {
      writeFileSync(file, entryOf(differing(rank, 'x')));
      assert.throws(() => readKnown(file), /may list only/);
    }
  });

  it('are pruned without touching the other lines', () => {
    const file = join(folder, 'pruned.txt');
    writeFileSync(file, '# Head.\nd a: 1\nd a: 12\n');
    removeKnown(['d a: 1'], file);
    assert.equal(readFileSync(file, 'utf8'), '# Head.\nd a: 12\n');
  });
});
