/** Marks a node as away on purpose while a command works on it, so that its absence raises no alert. */
import { isForbidden, isNotFound } from '../api/errors.js';
import { formatMaintenance, inMaintenance, MAINTENANCE, maintenanceOf, type Maintenance } from '../api/maintenance.js';
import { NODES } from '../api/resource.js';
import type { Node } from '../api/types/core-v1.js';
import type { Client } from '../client/client.js';
import type { CliContext } from './context.js';
import { systemText } from './failure.js';

/** The peer that the client asks may have just restarted. */
const REMOVAL_TRIES = 5;
const RETRY_MS = 1_000;

/**
 * Runs `work` with the mark set, and removes the mark whether it succeeds or fails. Another's mark is left alone. The
 * mark only silences alerts and expires by itself, so a failure to write it is a warning.
 */
export async function whileMarked<T>(
  client: Pick<Client, 'get' | 'patch'>,
  { node, reason, limitMs }: { readonly node: string; readonly limitMs: number } & Pick<Maintenance, 'reason'>,
  { clock, stderr }: Pick<CliContext, 'clock' | 'stderr'>,
  work: () => Promise<T>,
): Promise<T> {
  const mark = formatMaintenance({ reason, until: clock.nowMs() + limitMs });
  const read = () => client.get<Node>(NODES, '', node);
  const write = (value: string | null) =>
    client.patch(NODES, '', node, 'merge', { metadata: { annotations: { [MAINTENANCE]: value } } });
  const warn = (what: string, error: unknown) =>
    stderr.write(`Warning: the maintenance mark of node ${node} was not ${what}: ${systemText(error)}\n`);
  try {
    const present = await read();
    // An interrupted run of the same command leaves a mark, which this one takes over.
    if (!inMaintenance(present, clock.nowMs()) || maintenanceOf(present)?.reason === reason) await write(mark);
  } catch (error) {
    warn('set', error);
  }
  try {
    return await work();
  } finally {
    for (let tries = 1; tries <= REMOVAL_TRIES; tries++) {
      try {
        if ((await read()).metadata.annotations?.[MAINTENANCE] === mark) await write(null);
        break;
      } catch (error) {
        if (tries < REMOVAL_TRIES && !isNotFound(error) && !isForbidden(error)) await clock.sleep(RETRY_MS);
        else {
          warn('removed', error);
          break;
        }
      }
    }
  }
}
