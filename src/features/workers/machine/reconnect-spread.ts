/**
 * How long the workers of one peer take to leave it together. A connection costs the next peer several milliseconds.
 * Hundreds at once would delay that peer's heartbeats, its own workers would leave too, and so on without end.
 */
import { groupResourceOf, LEASES, NODES } from '../../../api/resource.js';
import type { Mirror } from './mirror.js';

/** So many workers may reconnect at once. */
const AT_ONCE = 25;
const MS_PER_WORKER = 15;
const MAX_MS = 5_000;

export function reconnectSpreadMs(mirror: Pick<Mirror, 'size' | 'hasOwn'>, peers: number): number {
  // A worker's own Leases let pods write to a volume or run in an exclusive namespace, and expire within seconds.
  if (mirror.hasOwn(groupResourceOf(LEASES))) return 0;
  const workers = mirror.size(NODES.resource) / Math.max(1, peers);
  return Math.min(MAX_MS, Math.max(0, workers - AT_ONCE) * MS_PER_WORKER);
}
