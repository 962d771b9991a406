/** A message, independent of the receiver's format. Its texts are single lines of bounded length. Pure. */
import type { Batch } from '../ledger/due.js';
import type { Alert } from '../ledger/ledger.js';
import { CLUSTER, type Problem } from '../../../api/problems/problem.js';

export interface Item
  extends
    Pick<Alert, 'key' | 'rule' | 'about' | 'title' | 'severity' | 'sinceMs' | 'isNotice'>,
    Partial<Pick<Problem, 'cause' | 'remedy' | 'message'>> {
  readonly status: 'firing' | 'resolved';
  readonly endedMs?: number | undefined;
  readonly effects: readonly string[];
}

export interface Origin {
  /** The peer that sends the message. */
  readonly nodeName: string;
  readonly clusterId: string;
  /** The URL of the dashboard on that peer, if it has an address. */
  readonly dashboard?: (() => string | undefined) | undefined;
}

export interface Message extends Omit<Origin, 'dashboard'> {
  readonly link?: string | undefined;
  readonly group: string;
  /** What the receiver does not know yet comes first. */
  readonly items: readonly Item[];
}

const sentBy = ({ nodeName, clusterId, dashboard }: Origin) => ({ nodeName, clusterId, link: dashboard?.() });

export function messageOf(batch: Batch, details: ReadonlyMap<string, Problem>, origin: Origin): Message {
  const itemOf = (alert: Alert, status: Item['status']): Item => {
    const { key, rule, about, title, severity, sinceMs, isNotice, goneMs, effects = {} } = alert;
    const common = { key, rule, about, title, severity, sinceMs, isNotice, status, effects: Object.values(effects) };
    if (status === 'resolved') return { ...common, endedMs: goneMs };
    const problem = details.get(key);
    return problem ? { ...common, cause: problem.cause, remedy: problem.remedy, message: problem.message } : common;
  };
  const firing = batch.firing.map((alert) => itemOf(alert, 'firing'));
  // A problem that has ended and returned is only firing, and one that has ended twice is resolved once.
  const ends = new Map(batch.resolved.map((alert) => [alert.key, alert]));
  for (const { key } of firing) ends.delete(key);
  const resolved = [...ends.values()].map((alert) => itemOf(alert, 'resolved'));
  const items = batch.hasNews ? [...firing, ...resolved] : [...resolved, ...firing];
  return { ...sentBy(origin), group: batch.group, items };
}

export const testMessage = (origin: Origin, nowMs: number): Message => ({
  ...sentBy(origin),
  group: 'test',
  items: [
    {
      key: `Test/${nowMs}`,
      rule: 'Test',
      about: CLUSTER,
      title: 'This is a test of the alerts',
      severity: 'warning',
      sinceMs: nowMs,
      isNotice: true,
      status: 'firing',
      cause: 'An administrator ran `skein alerts test`.',
      effects: [],
    },
  ],
});
