/** Orders Events by their last occurrence. Pure, and used by the dashboard too. */
import type { Event } from '../types/core-v1.js';
import { timeOf } from './problem.js';

export const lastSeenMs = ({ lastTimestamp, eventTime, metadata }: Event) =>
  timeOf(lastTimestamp ?? eventTime ?? metadata.creationTimestamp) ?? 0;

/** Events by the uid of what they are about, the newest first. */
export function byUid(events: readonly Event[]): ReadonlyMap<string, readonly Event[]> {
  const found = new Map<string, Event[]>();
  for (const event of events.toSorted((a, b) => lastSeenMs(b) - lastSeenMs(a))) {
    const { uid } = event.involvedObject;
    if (!uid) continue;
    const list = found.get(uid);
    if (list) list.push(event);
    else found.set(uid, [event]);
  }
  return found;
}
