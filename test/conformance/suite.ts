/** Declares a test for each row of a choice. Rows run side by side in one cluster; a test only waits for its row. */
import { ALL } from './all.js';
import type { Cluster } from './clusters/cluster.js';
import type { OutcomeFile } from './outcome-file.js';
import { runRows, type Outcome } from './run.js';
import { BLOCKS, readKnownFailures, readRows, type Row } from './table.js';
import { verdictOf } from './verdict.js';

export interface Suite {
  /** Each gets a test; those that are not run say so. */
  readonly rows: readonly Row[];
  /** Rows that take minutes by nature are run too. */
  readonly slow?: boolean;
  /** How many rows are under way at a time. */
  readonly concurrency: number;
  start(this: void): Promise<Cluster>;
  /** Keeps outcomes; rows of which it has one already are not run again. */
  readonly file?: OutcomeFile;
  ended?(this: void, outcomes: ReadonlyMap<string, Outcome>, cluster: Cluster): void;
}

const ROW_TIMEOUT_MS = 150_000;
const SLOW_ROW_TIMEOUT_MS = 10 * 60_000;

/** Those that wait for minutes wait while the others are at work; the end is left to the quick ones, which have no containers. */
const rankOf = ({ note, image }: Row): number =>
  note === 'slow' || note === 'waits' ? 0 : image === 'no container' ? 2 : 1;

export function describeRows(title: string, suite: Suite): void {
  const { rows, slow = false, concurrency, start, file, ended } = suite;
  const toRun = rows.filter(({ id, note }) => ALL[id] !== undefined && (slow || note !== 'slow'));
  const known = readKnownFailures();
  const ids = new Set(readRows().map(({ id }) => id));
  const unknown = [...Object.keys(ALL), ...known.keys()].filter((id) => !ids.has(id));

  function judge(mocha: Mocha.Context, row: Row, outcome: Outcome): void {
    const verdict = verdictOf(outcome, known.get(row.id));
    if (verdict.kind === 'fail') throw verdict.error;
    if (verdict.kind === 'pass') return;
    // test/selection.txt goes by titles.
    if (mocha.test) mocha.test.title += ` (${verdict.why})`;
    mocha.skip();
  }

  describe(title, function () {
    this.timeout(slow ? 2 * SLOW_ROW_TIMEOUT_MS : 3 * ROW_TIMEOUT_MS);
    const results = new Map<string, Outcome>();
    let cluster: Cluster | undefined;
    let outcomes: ReadonlyMap<string, Promise<Outcome>>;

    before(async () => {
      if (unknown.length > 0) throw new Error(`not in rows.tsv: ${unknown.join(', ')}`);
      cluster = await start();
      const earlier = file?.earlier ?? new Map<string, Outcome>();
      const inTurn = toRun.filter(({ id }) => !earlier.has(id)).toSorted((a, b) => rankOf(a) - rankOf(b));
      const rowTimeoutMs = slow ? SLOW_ROW_TIMEOUT_MS : ROW_TIMEOUT_MS;
      const running = runRows(cluster, inTurn, ALL, { concurrency, rowTimeoutMs });
      for (const [id, outcome] of running) void outcome.then((found) => file?.add(id, found));
      outcomes = new Map([...[...earlier].map(([id, found]) => [id, Promise.resolve(found)] as const), ...running]);
    });

    after(async () => {
      await cluster?.stop();
      if (cluster && results.size > 0) ended?.(results, cluster);
    });

    for (const block of Object.keys(BLOCKS)) {
      const inBlock = rows.filter((row) => row.block === block);
      if (inBlock.length === 0) continue;
      describe(block, () => {
        for (const row of inBlock) {
          const name = `${row.id}: ${row.testname}`;
          if (!toRun.includes(row)) it(`${name} (${ALL[row.id] ? 'slow' : 'not yet'})`);
          else
            it(name, async function () {
              const outcome = await outcomes.get(row.id);
              if (!outcome) throw new Error('the row was not run');
              results.set(row.id, outcome);
              judge(this, row, outcome);
            });
        }
      });
    }
  });
}
