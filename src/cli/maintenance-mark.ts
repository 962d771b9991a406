/**
 * Marks a node as away on purpose while a command works on it, so that its absence raises no alert and no round of
 * reboots takes another machine down.
 */
import { isForbidden, isNotFound } from '../api/errors.js';
import {
  formatMaintenance,
  inMaintenance,
  isMarkedByWorker,
  MAINTENANCE,
  maintenanceOf,
  type Maintenance,
} from '../api/skein/maintenance.js';
import { REBOOTS_PATH, type RebootStatus } from '../api/skein/reboots.js';
import { NODES } from '../api/resource.js';
import type { Client } from '../client/client.js';
import type { HttpClient } from '../client/http-client.js';
import type { CliContext } from './context.js';
import { CliError, systemText } from './failure.js';

/** The peer that the client asks may have just restarted. */
const TRIES = 5;
const RETRY_MS = 1_000;

/**
 * Runs `work` with the mark set, and removes the mark whether it succeeds or fails. Another's mark is left alone. The
 * mark expires by itself, and a failure to write it is a warning.
 */
export async function whileMarked<T>(
  client: Pick<Client, 'get' | 'patch'>,
  { node, reason, limitMs }: { readonly node: string; readonly limitMs: number } & Pick<Maintenance, 'reason'>,
  { clock, stderr }: Pick<CliContext, 'clock' | 'stderr'>,
  work: () => Promise<T>,
): Promise<T> {
  const mark = formatMaintenance({ reason, until: clock.nowMs() + limitMs });
  const read = () => client.get(NODES, '', node);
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
    for (let tries = 1; tries <= TRIES; tries++) {
      try {
        if ((await read()).metadata.annotations?.[MAINTENANCE] === mark) await write(null);
        break;
      } catch (error) {
        if (tries < TRIES && !isNotFound(error) && !isForbidden(error)) await clock.sleep(RETRY_MS);
        else {
          warn('removed', error);
          break;
        }
      }
    }
  }
}

type Cluster = Pick<Client, 'get' | 'patch' | 'list'> & { readonly connection: Pick<HttpClient['connection'], 'json'> };

/** Returns a sentence about a reboot or a shutdown that is under way, other than by a worker's own word. */
async function otherMaintenance(client: Cluster, nowMs: number): Promise<string | undefined> {
  const status = await client.connection.json<RebootStatus>({ path: REBOOTS_PATH });
  if (status.round?.current) return 'a round of reboots is in progress (see `skein reboot --status`)';
  const { items } = await client.list(NODES);
  const away = items.find(
    (node) => inMaintenance(node, nowMs) && maintenanceOf(node)?.reason !== 'upgrade' && !isMarkedByWorker(node),
  );
  const mark = away && maintenanceOf(away);
  return mark && `node ${away.metadata.name} is away for a ${formatMaintenance(mark)}`;
}

/**
 * Runs the upgrade of one node, unless a reboot or a shutdown is under way. The mark is set before the check, so a
 * round that starts at the same time is either seen here or waits for the mark.
 */
export function whileUpgrading<T>(
  client: Cluster,
  { node, limitMs }: { readonly node: string; readonly limitMs: number },
  context: Pick<CliContext, 'clock' | 'stderr'>,
  work: () => Promise<T>,
): Promise<T> {
  return whileMarked(client, { node, reason: 'upgrade', limitMs }, context, async () => {
    await refuseDuringMaintenance(client, node, context);
    return work();
  });
}

export async function refuseDuringMaintenance(
  client: Cluster,
  machine: string,
  { clock }: Pick<CliContext, 'clock'>,
): Promise<void> {
  const check = (tries: number): Promise<string | undefined> =>
    otherMaintenance(client, clock.nowMs()).catch(async (error: unknown) => {
      if (tries === TRIES || isForbidden(error)) throw error;
      await clock.sleep(RETRY_MS);
      return check(tries + 1);
    });
  const other = await check(1);
  if (other !== undefined)
    throw new CliError(`${machine} was not upgraded, because ${other}: run this again afterwards`);
}
