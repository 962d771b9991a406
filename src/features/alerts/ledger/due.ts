/** Decides which messages a receiver is owed now. Pure. */
import { isClusterGroup, MINUTE_MS, type Severity } from '../../../api/problems/problem.js';
import { elapsedMs, hasFired, type Alert, type Ledger } from './ledger.js';

const REPEAT_MS: Readonly<Record<Severity, number>> = { critical: 4 * 60 * MINUTE_MS, warning: 24 * 60 * MINUTE_MS };

export const LONG_PAUSE_MS = 5 * MINUTE_MS;

/** The least time between two messages of a group. Users can cause those of namespaces, and can create Events. */
const pauseOf = (group: string) => (isClusterGroup(group) && group !== 'events' ? MINUTE_MS / 2 : LONG_PAUSE_MS);

export interface Batch {
  readonly group: string;
  /** All that fires in the group, with the news first. */
  readonly firing: readonly Alert[];
  readonly resolved: readonly Alert[];
  /** Whether the receiver does not yet know of something that fires. */
  readonly hasNews: boolean;
}

/** Returns at most one batch for each group, first that of the group which has waited longest. */
export function dueBatches({ open, ended }: Ledger, receiver: string, nowMs: number): Batch[] {
  const stateOf = ({ told }: Alert) => told[receiver]?.state;
  // What the receiver knew of, and has gone since, is not announced again. That happens after a merge.
  const isOver = ({ told, goneMs }: Alert) => goneMs !== undefined && (told[receiver]?.atMs ?? 0) > 0;
  const isNews = (alert: Alert) => stateOf(alert) === 'nothing' && !isOver(alert);
  const isEnded = new Set(ended);
  const known = [...open.filter(hasFired), ...ended].filter((alert) => stateOf(alert) !== undefined);
  return [...Map.groupBy(known, ({ group }) => group)]
    .flatMap(([group, alerts]) => {
      const lastMs = alerts.reduce((last, { told }) => Math.max(last, told[receiver]?.atMs ?? 0), 0);
      if (elapsedMs(lastMs, nowMs) < pauseOf(group)) return [];
      const firing = alerts.filter((alert) => (alert.isNotice ? isNews(alert) : !isEnded.has(alert)));
      const resolved = alerts.filter((alert) => isEnded.has(alert) && !alert.isNotice && stateOf(alert) !== 'resolved');
      const isRepeated = ({ told, severity, goneMs }: Alert) =>
        goneMs === undefined && elapsedMs(told[receiver]?.atMs ?? 0, nowMs) >= REPEAT_MS[severity];
      const hasNews = firing.some(isNews);
      if (!hasNews && resolved.length === 0 && !firing.some(isRepeated)) return [];
      const ordered = firing.toSorted((a, b) => Number(isNews(b)) - Number(isNews(a)));
      return { lastMs, batch: { group, firing: ordered, resolved, hasNews } };
    })
    .sort((a, b) => a.lastMs - b.lastMs)
    .map(({ batch }) => batch);
}
