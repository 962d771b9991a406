/** Finds BackupSchedules, and follows their runs. */
import { poll } from '../../base/poll.js';
import { BACKUP_ANNOTATION, BACKUPSCHEDULES, type BackupSchedule } from '../../api/backups/resources.js';
import { unacceptedBy } from '../../api/backups/summary.js';
import { isNotFound } from '../../api/errors.js';
import type { KubeObject, Stored } from '../../api/object.js';
import type { ResourceRef } from '../../api/resource.js';
import type { Client } from '../../client/client.js';
import { isUnreachable } from '../../client/http-connection.js';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import { printable } from '../printers/printable.js';

const POLL_MS = 250;
/** How long to wait for an agent that restarts. */
const MAX_UNREACHABLE_MS = 60_000;

export async function allSchedules(client: Client): Promise<readonly Stored<BackupSchedule>[]> {
  try {
    return (await client.list(BACKUPSCHEDULES)).items;
  } catch (error) {
    if (isNotFound(error)) return [];
    throw error;
  }
}

/** The one that is named, or the only one. */
export async function scheduleNamed(client: Client, name: string | undefined): Promise<Stored<BackupSchedule>> {
  const found = (await allSchedules(client)).filter(({ metadata }) => name === undefined || metadata.name === name);
  if (found.length > 1)
    throw new UsageError(`name one of the schedules: ${found.map(({ metadata }) => metadata.name).join(', ')}`);
  if (!found[0])
    throw new CliError(
      `there is no backup schedule${name ? ` ${name}` : ''}: create one with \`skein backup schedule\``,
    );
  return found[0];
}

/** Reads the object until `judge` returns something. */
export function follow<T extends KubeObject, R>(
  client: Client,
  { clock }: CliContext,
  resource: ResourceRef<T>,
  { metadata }: T,
  judge: (object: T) => R | undefined,
): Promise<R> {
  let answeredMs = clock.monotonicMs();
  return poll(clock, POLL_MS, Infinity, async () => {
    const object = await client.get<T>(resource, '', metadata.name ?? '').catch((error: unknown) => {
      if (!isUnreachable(error) || clock.monotonicMs() - answeredMs > MAX_UNREACHABLE_MS) throw error;
    });
    if (!object) return undefined;
    answeredMs = clock.monotonicMs();
    return judge(object);
  });
}

/** Waits for the run that answers `request`, and reports its result. */
export async function awaitRun(
  client: Client,
  context: CliContext,
  schedule: BackupSchedule,
  request: string,
  isTrial: boolean,
): Promise<void> {
  const {
    result,
    backup,
    message = '',
    warnings,
    unsaved,
  } = await follow(client, context, BACKUPSCHEDULES, schedule, (current) => {
    const { metadata, status } = current;
    if (status?.invalid && status.invalid !== schedule.status?.invalid) throw new CliError(status.invalid);
    const run = isTrial ? status?.lastTrial : status?.lastRun;
    // Somebody else's request may have replaced this one before it began.
    const latest = metadata.annotations?.[isTrial ? BACKUP_ANNOTATION.trial : BACKUP_ANNOTATION.run];
    const hasEnded = run && [request, latest].includes(run.request) && run.result !== 'Running';
    return hasEnded ? { ...run, unsaved: isTrial ? [] : unacceptedBy(current) } : undefined;
  });
  const what = isTrial ? `trial restore${backup ? ` of ${backup}` : ''}` : `backup ${backup}`;
  if (result === 'Failed') throw new CliError(`${what} failed: ${printable(message)}`);
  const advice = unsaved.length > 0 ? '. To go without the data that it cannot hold, run `skein backup accept`' : '';
  if (result !== 'Succeeded') throw new CliError(`${what} is incomplete: ${printable(message)}${advice}`);
  if (warnings) context.stderr.write(`Warning: ${what}: ${printable(message)}\n`);
  else context.stdout.write(`${what}: ${printable(message)}\n`);
}
