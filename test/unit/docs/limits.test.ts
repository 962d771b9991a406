import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { DEFAULT_READ_LIMITS } from '../../../src/control/apiserver/reads/object-reads.js';
import { DEFAULT_WATCH_LIMITS } from '../../../src/control/apiserver/http/watch-stream.js';
import { DEFAULT_TIMING, HEARTBEAT_MS } from '../../../src/p2p/membership.js';
import { MAX_WRITERS } from '../../../src/store/crdt/field-tree.js';
import { HISTORY_LIMITS } from '../../../src/store/object-history.js';
import { MAX_PENDING } from '../../../src/store/record.js';
import { CONFLICT_LIMITS } from '../../../src/store/replication/conflict-log.js';
import { DEFAULT_REPLICA_OPTIONS } from '../../../src/store/replication/context.js';
import { HELD_LOG_BYTES } from '../../../src/store/replication/replica-state.js';
import { limitPages } from '../../../scripts/generate-limits-doc.js';

const read = (path: string) => readFileSync(new URL(`../../../docs/${path}`, import.meta.url), 'utf8');
const time = (ms: number) => (ms < 1000 ? `${ms} ms` : ms < 120_000 ? `${ms / 1000} s` : `${ms / 60_000} min`);
const count = (n: number) => n.toLocaleString('en-US');

const { gatherMs, successionMs, bootGraceMs, requestMs, pendingRequests } = DEFAULT_REPLICA_OPTIONS;

/** A row's first cell, and what the row must say. */
const ROWS: readonly (readonly [row: string, ...says: string[]])[] = [
  ['Wait for a sequencer and its answer', time(requestMs)],
  ['Writes waiting at one peer', count(pendingRequests)],
  ['Wait for a `resourceVersion`', time(DEFAULT_READ_LIMITS.waitMs)],
  ['Wait for the newest revision', time(requestMs)],
  ['Snapshots kept for paginated lists', count(DEFAULT_READ_LIMITS.snapshots)],
  ['Lifetime of such a snapshot', time(DEFAULT_READ_LIMITS.snapshotTtlMs)],
  ['Unread data of a slow watcher', `${DEFAULT_WATCH_LIMITS.bufferBytes / 2 ** 20} MiB`],
  ['Duration of a watch', time(DEFAULT_WATCH_LIMITS.timeoutMs)],
  ['Extra log kept', `${HELD_LOG_BYTES / 2 ** 20} MiB`],
  ['History of one object', count(HISTORY_LIMITS.changes), `${HISTORY_LIMITS.bytes / 1024} KiB`],
  ['History of all objects', `${HISTORY_LIMITS.totalBytes / 2 ** 20} MiB`],
  ['Merge conflicts kept', count(CONFLICT_LIMITS.values), `${CONFLICT_LIMITS.bytes / 2 ** 20} MiB`],
  ['Writers that a document tracks', count(MAX_WRITERS)],
];

describe('docs/reference/limits', () => {
  it('has the figures that scripts/generate-limits-doc.ts writes', () => {
    for (const { path, text } of limitPages()) assert.equal(readFileSync(path, 'utf8'), text);
  });

  const lines = ['api', 'store'].flatMap((page) => read(`reference/limits/${page}.md`).split('\n'));
  for (const [row, ...says] of ROWS) {
    it(`tells the truth: ${row}`, () => {
      const line = lines.find((one) => one.startsWith(`| ${row}`));
      assert.ok(line, 'there is no such row');
      // Figures as wholes: `5 s` is not said by `15 s`.
      for (const figure of says)
        assert.match(line, new RegExp(`(?<![\\d.,])${figure.replaceAll('.', '\\.')}(?![\\d])`));
    });
  }
});

describe('docs/internals', () => {
  it('gives the times that the code has', () => {
    const text = ['failure-detection', 'elections', 'merging']
      .map((page) => read(`internals/${page}.md`))
      .join('')
      .replaceAll(/\s+/g, ' ');
    for (const sentence of [
      `no heartbeat (sent every ${time(HEARTBEAT_MS)}) for ${time(DEFAULT_TIMING.timeoutMs)}`,
      `${time(DEFAULT_TIMING.askMs)} later if a third peer has lost it too; ${time(DEFAULT_TIMING.confirmMs)} later`,
      `${time(DEFAULT_TIMING.rerouteMs)} after any peer last heard it`,
      `waits ${time(successionMs)} longer`,
      `When all have answered, or after ${time(gatherMs)}`,
      `waits ${time(bootGraceMs)} for the members of its last view`,
      `Up to ${MAX_PENDING} writes are buffered`,
    ])
      assert.ok(text.includes(sentence), `it should say: ${sentence}`);
  });
});
