/**
 * After a reload, HAProxy's old worker keeps serving its open connections, such as WebSockets, for as long as they are
 * in use. Their number is limited instead of their age, so that memory stays bounded and an active connection is cut
 * only as a last resort.
 */
import { conf } from './emitter.js';
import type { Send } from './runtime-api.js';

export const MAX_OLD_WORKERS = 20;

export interface OldWorker {
  readonly pid: number;
  /** How many reloads ago it was replaced. */
  readonly reloads: number;
  readonly connections: number;
}

/**
 * Selects the workers with the fewest connections. On a tie the newer one is stopped, so a long-lived connection
 * outlasts any number of reloads. The worker that was just replaced is spared: it is still finishing ordinary requests.
 */
export function workersToStop(workers: readonly OldWorker[], limit = MAX_OLD_WORKERS): number[] {
  return workers
    .filter(({ reloads }) => reloads > 1)
    .toSorted((a, b) => a.connections - b.connections || a.reloads - b.reloads)
    .slice(0, Math.max(0, workers.length - limit))
    .map(({ pid }) => pid);
}

/** Asks the master process. Returns nothing while the old workers are within the limit. */
export async function excessWorkers(master: Send, limit = MAX_OLD_WORKERS): Promise<number[]> {
  const listed = (await master(conf`show proc`)).split('# old workers')[1] ?? '';
  const rows = [...listed.matchAll(/^(\d+) +worker +(\d+)/gm)];
  if (rows.length <= limit) return [];
  const workers: OldWorker[] = [];
  for (const [, pid, reloads] of rows) {
    const connections = /^CurrConns: (\d+)/m.exec(await master(conf`@!${Number(pid)} show info`))?.[1];
    workers.push({ pid: Number(pid), reloads: Number(reloads), connections: Number(connections ?? 0) });
  }
  return workersToStop(workers, limit);
}
