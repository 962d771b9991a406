/** The verdict of a run on a crowded machine, as a table. */
import { brokenBy, secondsText, type Findings, type Tally } from './findings.js';
import type { Resource } from './hogs.js';

export interface CrowdVerdict {
  readonly machine: string;
  readonly cases: readonly Findings[];
  /** Resources that this kind of machine cannot confine. */
  readonly leftOut: readonly Resource[];
  readonly broken: readonly string[];
}

const HEAD = [
  'RESOURCE',
  'THEN',
  'TWO WRITERS',
  'WRITES',
  'LOST',
  'EXCUSED',
  'DATABASE',
  'FROZEN',
  'NO COMMIT',
  'NAMED',
  'VERDICT',
];

function rowOf(findings: Findings): string[] {
  const { resource, fault, twoWritersMs, writes, database, frozenMs, longestPauseMs, namedMs } = findings;
  const sum = (key: keyof Tally) => String(Object.values(writes).reduce((total, one) => total + one[key], 0));
  const named = namedMs === undefined ? 'never' : secondsText(namedMs);
  return [
    resource,
    fault,
    twoWritersMs > 0 ? secondsText(twoWritersMs) : 'never',
    sum('written'),
    sum('lost'),
    sum('excused'),
    database,
    secondsText(frozenMs),
    secondsText(longestPauseMs),
    fault === 'none' ? named : '-',
    brokenBy(findings).length > 0 ? 'BROKEN' : 'ok',
  ];
}

export function crowdText({ machine, cases, leftOut, broken }: CrowdVerdict): string {
  const rows = [HEAD, ...cases.map(rowOf)];
  const widths = HEAD.map((_, column) => Math.max(...rows.map((row) => row[column]?.length ?? 0)));
  return [
    `The crowded machine is ${machine}.`,
    ...rows.map((row) =>
      row
        .map((cell, column) => cell.padEnd(widths[column] ?? 0))
        .join('  ')
        .trimEnd(),
    ),
    'Excused writes are unsynced ones before a power cut, and those that the claim reports as left behind by a failover.',
    ...(leftOut.length > 0
      ? [`Left out, because their limits belong to the whole kernel: ${leftOut.join(', ')}.`]
      : []),
    ...broken.map((text) => `BROKEN: ${text}`),
    broken.length === 0 ? 'Every promise was kept.' : 'Not every promise was kept.',
  ].join('\n');
}
