/** Bounds for maps whose entries go in the order in which they came. */

/** The fraction of the limit that is evicted at once. */
const SHARE_AT_ONCE = 1 / 64;

/**
 * Down to where to forget once a limit is passed. A map finds its first entry by going over the places of all that were
 * deleted before it, so forgetting one at a time costs as much as the map is large.
 */
export const lowMark = (limit: number): number => limit - Math.floor(limit * SHARE_AT_ONCE);

/** Forgets the oldest entries of a map that has more than `limit`. */
export function forgetOldest<K>(map: Map<K, unknown> | Set<K>, limit: number): void {
  if (map.size <= limit) return;
  const kept = lowMark(limit);
  for (const key of map.keys()) {
    map.delete(key);
    if (map.size <= kept) return;
  }
}
