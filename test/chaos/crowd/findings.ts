/** What was observed in one case on a crowded machine, and which promises that breaks. All times are of the test's clock. */
import { HOGS, type Resource } from './hogs.js';

export const FAULTS = {
  none: 'there is no second fault',
  cut: 'the machine is then cut off until its volumes have failed over',
  power: 'the machine then loses power until its volumes have failed over',
} as const;
export type Fault = keyof typeof FAULTS;

export interface Case {
  readonly resource: Resource;
  readonly fault: Fault;
}

/** A write that succeeded, at some time between the two. */
export interface Write {
  readonly id: string;
  readonly fromMs: number;
  readonly toMs: number;
}

export interface NodeWrite extends Write {
  readonly node: string;
  /** Identifies the run of the container. */
  readonly life: string;
}

/** What the kernel said about the database's first container. */
export interface Sample {
  readonly atMs: number;
  readonly state: 'runs' | 'frozen' | 'gone';
}

export interface Tally {
  readonly written: number;
  /** Missing, as a power cut or a reported failover allows. */
  readonly excused: number;
  readonly lost: number;
}

export interface Findings extends Case {
  readonly twoWritersMs: number;
  readonly writes: Readonly<Record<string, Tally>>;
  readonly frozenMs: number;
  readonly database: 'stayed' | 'restarted' | 'evicted' | 'moved';
  readonly longestPauseMs: number;
  /** From the exhaustion until `skein status` named the pod. */
  readonly namedMs: number | undefined;
}

/** A snapshot of several volumes and a change of limits freeze a container for less than this. */
const BRIEF_FREEZE_MS = 1_000;

/** The longest time for which containers on two nodes certainly both wrote. */
export function overlapMs(writes: readonly NodeWrite[]): number {
  const lives = new Map<string, { node: string; firstMs: number; lastMs: number }>();
  for (const { life, node, fromMs, toMs } of writes) {
    const { firstMs = toMs, lastMs = fromMs } = lives.get(life) ?? {};
    lives.set(life, { node, firstMs: Math.min(firstMs, toMs), lastMs: Math.max(lastMs, fromMs) });
  }
  const all = [...lives.values()];
  const overlaps = all.flatMap((a) =>
    all.filter((b) => b.node !== a.node).map((b) => Math.min(a.lastMs - b.firstMs, b.lastMs - a.firstMs)),
  );
  return Math.max(0, ...overlaps);
}

export function tally<W extends Write>(
  writes: readonly W[],
  present: ReadonlySet<string>,
  mayBeMissing: (write: W) => boolean,
): Tally {
  const missing = writes.filter(({ id }) => !present.has(id));
  const excused = missing.filter(mayBeMissing).length;
  return { written: writes.length, excused, lost: missing.length - excused };
}

/** The longest run of samples in this state. */
export function longestMs(samples: readonly Sample[], wanted: Sample['state']): number {
  let longest = 0;
  let sinceMs: number | undefined;
  for (const { atMs, state } of samples) {
    sinceMs = state === wanted ? (sinceMs ?? atMs) : undefined;
    longest = Math.max(longest, atMs - (sinceMs ?? atMs));
  }
  return longest;
}

export const secondsText = (ms: number): string => `${(ms / 1000).toFixed(1)} s`;

export function brokenBy(findings: Findings): string[] {
  const { resource, fault, twoWritersMs, writes, frozenMs, database, namedMs } = findings;
  const broken: string[] = [];
  if (twoWritersMs > 0) broken.push(`two machines had one volume for ${secondsText(twoWritersMs)}`);
  for (const [name, { written, lost }] of Object.entries(writes)) {
    if (written === 0) broken.push(`${name}: no write succeeded, so nothing was checked`);
    if (lost > 0) broken.push(`${name}: ${lost} of ${written} successful writes are missing`);
  }
  if (fault !== 'none') return broken;
  if (frozenMs >= BRIEF_FREEZE_MS) broken.push(`the database was frozen for ${secondsText(frozenMs)}`);
  if (database !== 'stayed' && !(database === 'restarted' && HOGS[resource].mayCrashDatabase))
    broken.push(`the database was ${database}`);
  if (namedMs === undefined) broken.push('`skein status` did not name the pod and the resource in time');
  return broken;
}
