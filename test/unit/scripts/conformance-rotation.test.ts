import assert from 'node:assert/strict';
import { formatReport } from '../../conformance/report.js';
import { readRotation, rotatedIds } from '../../conformance/rotation.js';
import type { Outcome } from '../../conformance/run.js';
import { readKnownFailures, readRows } from '../../conformance/table.js';

describe('the conformance rows that CI runs on real hosts', () => {
  const groups = readRotation();
  const pool = groups.flatMap(({ ids }) => ids);

  it('are rows of the table, each listed once, that are neither slow nor known to fail', () => {
    const known = readKnownFailures();
    const fit = readRows().filter(({ id, note }) => note !== 'slow' && !known.has(id));
    assert.deepEqual(
      pool.toSorted(),
      fit
        .map(({ id }) => id)
        .filter((id) => pool.includes(id))
        .toSorted(),
    );
  });

  it('are 19 for each commit, and the same ones each time', () => {
    assert.equal(new Set(rotatedIds(groups, 'a')).size, 19);
    assert.deepEqual(rotatedIds(groups, 'a'), rotatedIds(readRotation(), 'a'));
    assert.notDeepEqual(rotatedIds(groups, 'a'), rotatedIds(groups, 'b'));
  });

  it('all get their turn', () => {
    const seen = new Set(Array.from({ length: 200 }, (_, i) => rotatedIds(groups, `commit ${i}`)).flat());
    assert.deepEqual(
      pool.filter((id) => !seen.has(id)),
      [],
    );
  });
});

describe('the report of a conformance run', () => {
  it('counts the skipped rows by reason', () => {
    const outcomes = new Map<string, Outcome>([
      ['watch-order', { kind: 'passed', tookMs: 1 }],
      ['svm-crud', { kind: 'failed', tookMs: 1, error: new Error('404') }],
      ['dns-cluster', { kind: 'not run', why: 'needs real containers' }],
      ['netpol-ports', { kind: 'not run', why: 'needs real containers' }],
    ]);
    const rows = readRows().filter(({ id }) => outcomes.has(id) || id === 'edw-race' || id === 'watch-multi');
    const implemented = (id: string) => id !== 'watch-multi';
    const lines = formatReport({ rows, outcomes, known: readKnownFailures(), implemented }).split('\n');
    assert.deepEqual(lines.filter((line) => line.startsWith('skipped')).toSorted(), [
      'skipped 1, known failure: svm-crud',
      'skipped 1, needs real containers, and CI rotates through these on real hosts: dns-cluster',
      'skipped 1, needs real containers: netpol-ports',
      'skipped 1, not yet written: watch-multi',
      'skipped 1, slow: edw-race',
    ]);
  });
});
