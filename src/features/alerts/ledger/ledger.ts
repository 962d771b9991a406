/**
 * What the sender remembers: the problems that it follows, and what each receiver was told. Pure.
 *
 * | state | in | next |
 * |---|---|---|
 * | pending | `open`, without `firedMs` | fires when it has lasted long enough, or is forgotten |
 * | firing | `open`, with `firedMs` | ends when it has been gone for long enough |
 * | ended | `ended` | is forgotten a while after all receivers were told |
 *
 * There is no queue of messages: what is to be sent follows from comparing an alert's state with its `told`.
 */
import { isTakenBack } from '../../../base/clock.js';
import type { Problem } from '../../../api/problems/problem.js';

export interface Notified {
  /** `nothing`: the receiver existed while the alert fired, and is owed a message. */
  readonly state: 'nothing' | 'firing' | 'resolved';
  readonly atMs: number;
}

export interface Alert extends Pick<Problem, 'key' | 'group' | 'rule' | 'about' | 'title' | 'severity' | 'edition'> {
  readonly isNotice?: boolean | undefined;
  /** When it was first seen. */
  readonly sinceMs: number;
  /** Its waiting time counts from here. Undefined while the problem is expected, or is the effect of another. */
  readonly countFromMs?: number | undefined;
  /** Since when it has not been seen. */
  readonly goneMs?: number | undefined;
  readonly firedMs?: number | undefined;
  /** For a machine: what its absence caused, as lines of text by the key of each problem. */
  readonly effects?: Readonly<Record<string, string>> | undefined;
  /** The notice is among the effects of a machine, and has no message of its own. */
  readonly isFolded?: boolean | undefined;
  /** By the id of the receiver. */
  readonly told: Readonly<Record<string, Notified>>;
}

/** A node that is away, or has recently returned. */
export interface Absence {
  readonly node: string;
  readonly sinceMs: number;
  readonly backMs?: number | undefined;
  /** The node has the maintenance mark, or had it when it returned. */
  readonly isPlanned: boolean;
  /** The namespaces that had pods or volumes there. */
  readonly namespaces: readonly string[];
  /** Lines of text about those pods and volumes. */
  readonly held: readonly string[];
}

export interface Ledger {
  readonly open: readonly Alert[];
  readonly ended: readonly Alert[];
  readonly absences: readonly Absence[];
}

export const EMPTY_LEDGER: Ledger = { open: [], ended: [], absences: [] };

export const hasFired = ({ firedMs }: Alert): boolean => firedMs !== undefined;

/** Identifies one occurrence of a problem. */
export const occurrenceOf = ({ key, sinceMs }: Alert): string => `${sinceMs}/${key}`;

/** Records that a receiver has accepted a message. The alerts may have ended since it was made. */
export function markNotified(
  ledger: Ledger,
  receiver: string,
  { firing, resolved }: { readonly firing: readonly Alert[]; readonly resolved: readonly Alert[] },
  atMs: number,
): Ledger {
  const states = new Map<string, Notified['state']>([
    ...firing.map((alert) => [occurrenceOf(alert), 'firing'] as const),
    ...resolved.map((alert) => [occurrenceOf(alert), 'resolved'] as const),
  ]);
  const mark = (alert: Alert): Alert => {
    const state = states.get(occurrenceOf(alert));
    return state ? { ...alert, told: { ...alert.told, [receiver]: { state, atMs } } } : alert;
  };
  return { ...ledger, open: ledger.open.map(mark), ended: ledger.ended.map(mark) };
}

/** Joins the ledgers of two sides of a partition. Where they disagree, a message is sent again. */
export function mergeLedgers(own: Ledger, other: Ledger): Ledger {
  const ended = union([...own.ended, ...other.ended], occurrenceOf, withNotified);
  const open = union(
    [...own.open, ...other.open],
    ({ key }) => key,
    (a, b) => (hasFired(a) || !hasFired(b) ? withNotified(a, b) : withNotified(b, a)),
  );
  const endedByKey = union(ended, ({ key }) => key, withNotified);
  const ends = new Map(endedByKey.map(({ key, told }) => [key, told]));
  // One side may have reported the end of what the other still sees.
  const stillOpen = open.map((alert): Alert => {
    const told = Object.entries(alert.told).map(([receiver, last]): [string, Notified] => {
      const end = ends.get(alert.key)?.[receiver];
      return [receiver, end?.state === 'resolved' && end.atMs > last.atMs ? { ...last, state: 'nothing' } : last];
    });
    return { ...alert, told: Object.fromEntries(told) };
  });
  const absences = union(
    [...own.absences, ...other.absences],
    ({ node }) => node,
    (a, b) => (b.sinceMs > a.sinceMs ? b : a),
  );
  return { open: stillOpen, ended, absences };
}

/** Returns `alert` with the later of what each receiver was told. */
function withNotified(alert: Alert, other: Alert): Alert {
  const told = { ...other.told };
  for (const [receiver, last] of Object.entries(alert.told))
    if (last.atMs >= (told[receiver]?.atMs ?? 0)) told[receiver] = last;
  return { ...alert, told };
}

function union<T>(items: readonly T[], keyOf: (item: T) => string, join: (a: T, b: T) => T): T[] {
  const found = new Map<string, T>();
  for (const item of items) {
    const known = found.get(keyOf(item));
    found.set(keyOf(item), known ? join(known, item) : item);
  }
  return [...found.values()];
}

/** A time that lies ahead was written by a clock that has since been set back, and counts as long ago. */
export const elapsedMs = (thenMs: number, nowMs: number): number =>
  isTakenBack(thenMs, nowMs) ? Infinity : nowMs - thenMs;
