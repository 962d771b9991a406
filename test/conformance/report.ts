/** The scoreboard, as text and as docs/concepts/conformance.md. */
import { writeFileSync } from 'node:fs';
import { SERVED_MINOR } from '../../src/api/features/gates.js';
import { readRotation } from './rotation.js';
import type { Outcome } from './run.js';
import { BLOCKS, type Row } from './table.js';

export interface Results {
  readonly rows: readonly Row[];
  readonly outcomes: ReadonlyMap<string, Outcome>;
  readonly known: ReadonlyMap<string, string>;
  readonly implemented: (id: string) => boolean;
}

type State = 'passed' | 'failed' | 'not run' | 'not yet';

const stateOf = ({ outcomes, implemented }: Results, { id }: Row): State =>
  outcomes.get(id)?.kind ?? (implemented(id) ? 'not run' : 'not yet');

const count = (results: Results, rows: readonly Row[], state: State) =>
  rows.filter((row) => stateOf(results, row) === state).length;

const COLUMNS: readonly State[] = ['passed', 'failed', 'not run', 'not yet'];

function summary(results: Results): string[][] {
  const line = (name: string, rows: readonly Row[]) => [
    name,
    String(rows.length),
    ...COLUMNS.map((state) => String(count(results, rows, state))),
  ];
  const blocks = Object.keys(BLOCKS)
    .map((block) => [block, results.rows.filter((row) => row.block === block)] as const)
    .filter(([, rows]) => rows.length > 0);
  return [
    ['block', 'rows', ...COLUMNS],
    ...blocks.map(([block, rows]) => line(block, rows)),
    line('all', results.rows),
    line(
      `in 1.${SERVED_MINOR}`,
      results.rows.filter(({ inRelease }) => inRelease),
    ),
  ];
}

const MOST_NAMED = 15;

/** One line for each reason why rows neither passed nor failed the run. */
function skipLines({ rows, outcomes, known, implemented }: Results): string[] {
  const rotated = new Set(readRotation().flatMap(({ ids }) => ids));
  const reasonOf = (id: string): string | undefined => {
    const outcome = outcomes.get(id);
    if (!outcome) return implemented(id) ? 'slow' : 'not yet written';
    if (outcome.kind !== 'not run') return outcome.kind === 'failed' && known.has(id) ? 'known failure' : undefined;
    return rotated.has(id) ? `${outcome.why}, and CI rotates through these on real hosts` : outcome.why;
  };
  const byReason = new Map<string, string[]>();
  for (const { id } of rows) {
    const reason = reasonOf(id);
    if (reason !== undefined) byReason.set(reason, [...(byReason.get(reason) ?? []), id]);
  }
  return [...byReason].map(
    ([reason, ids]) => `skipped ${ids.length}, ${reason}${ids.length > MOST_NAMED ? '' : `: ${ids.join(' ')}`}`,
  );
}

/** The summary, the skipped rows and the failures, for a terminal. */
export function formatReport(results: Results): string {
  const table = summary(results).map(
    ([name = '', ...cells]) => name.padEnd(10) + cells.map((c) => c.padStart(9)).join(''),
  );
  const failed = results.rows.filter((row) => stateOf(results, row) === 'failed');
  return [
    ...table,
    '',
    ...skipLines(results),
    '',
    ...failed.map((row) => `${row.id}: ${errorLine(results, row)}`),
  ].join('\n');
}

function errorLine({ outcomes }: Results, { id }: Row): string {
  const outcome = outcomes.get(id);
  if (outcome?.kind !== 'failed') return '';
  const text = outcome.error.message.trim().replaceAll(/\s+/g, ' ');
  // Ports and random names would change the page at each run.
  return text
    .replaceAll(/ at (?:\[::1\]|[\d.]+):\d+/g, '')
    .replaceAll(/-[\da-f]{8}\b/g, '-…')
    .slice(0, 300);
}

const escapeCell = (text: string) => text.replaceAll('|', '\\|').replaceAll('<', '&lt;');

function byBlock(results: Results, state: State): string[] {
  return Object.keys(BLOCKS).flatMap((block) => {
    const ids = results.rows
      .filter((row) => row.block === block && stateOf(results, row) === state)
      .map(({ id }) => id);
    return ids.length === 0 ? [] : [`- **${block}** (${ids.length}): ${ids.map((id) => `\`${id}\``).join(' ')}`];
  });
}

export function writeReport(file: string, results: Results, cluster: string, commit: string): void {
  const [head = [], ...body] = summary(results);
  const described = body.map(([name = '', ...cells]) => [name, ...cells, BLOCKS[name] ?? '']);
  const failed = results.rows.filter((row) => stateOf(results, row) === 'failed');
  const notRun = results.rows.filter((row) => stateOf(results, row) === 'not run');
  const notYet = byBlock(results, 'not yet');
  const whyNot = (row: Row) => {
    const outcome = results.outcomes.get(row.id);
    return outcome?.kind === 'not run' ? outcome.why : 'slow';
  };
  const lines = [
    '# Conformance',
    '',
    `<!-- Generated at commit ${commit}. -->`,
    '',
    `The results of our own tests for Kubernetes' conformance list. The list is that of Kubernetes 1.37; skein serves the API of 1.${SERVED_MINOR}, and`,
    `the line \`in 1.${SERVED_MINOR}\` counts only the rows of that release's suite. The [tests](../../test/conformance) were written for this project`,
    'from the description of each row. They are not the upstream suite, and passing them is not certified conformance.',
    '',
    `Generated by \`scripts/conformance --hosts\` on ${cluster}. Each request went to a random peer.`,
    'CI runs the rows that need no real containers, and a selection of the others that changes with each commit. `scripts/release-check` runs',
    "them all. `aggregator-sample-apiserver` runs a stand-in for Kubernetes' sample server in its pod, and of the webhook rows only",
    "`webhook-deny-create` calls a pod; the others call the test's process. Several rows use fewer objects or wait less long than upstream's.",
    '',
    '- **not yet**: the row has no test, so its result is unknown',
    '- **not run**: the row has a test, but something it needs was missing',
    '',
    `| ${head.join(' | ')} | |`,
    `|${'---|'.repeat(1)}${'--:|'.repeat(COLUMNS.length + 1)}---|`,
    ...described.map((cells) => `| ${cells.join(' | ')} |`),
    '',
    '## Failed',
    '',
    ...(failed.length === 0 ? ['None.'] : ['| row | test (since) | reason |', '|---|---|---|']),
    ...failed.map(
      (row) =>
        `| \`${row.id}\` | ${escapeCell(row.testname)} (${row.release}) | ` +
        `${escapeCell(results.known.get(row.id) ?? errorLine(results, row))} |`,
    ),
    '',
    ...(notRun.length === 0 ? [] : ['## Not run', '', ...notRun.map((row) => `- \`${row.id}\`: ${whyNot(row)}`), '']),
    ...(notYet.length === 0 ? [] : ['## Not yet', '', ...notYet, '']),
  ];
  writeFileSync(file, lines.join('\n'));
}
