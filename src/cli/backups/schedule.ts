/** `skein backup schedule` and `skein backup run`. */
import type { Command } from 'commander';
import { BACKUP_DEFINITIONS } from '../../api/backups/definitions.js';
import {
  BACKUP_ANNOTATION,
  BACKUP_API_VERSION,
  BACKUP_NAMESPACE,
  BACKUPSCHEDULES,
  DEFAULT_RETENTION,
  DEFAULT_TRIAL_SCHEDULE,
  NEVER,
  RETENTION_PERIODS,
  type BackupSchedule,
  type BackupScheduleSpec,
  type Retention,
} from '../../api/backups/resources.js';
import { secretWith } from '../../api/backups/target.js';
import { isTimeZone, parseCron } from '../../api/cron.js';
import { isAlreadyExists, isNotFound } from '../../api/errors.js';
import { dns1123Label } from '../../api/names.js';
import { CUSTOMRESOURCEDEFINITIONS, SECRETS } from '../../api/resource.js';
import type { Secret } from '../../api/types/core-v1.js';
import { errorText } from '../../base/log.js';
import { safeSuffix, systemRandom } from '../../base/random.js';
import type { Client } from '../../client/client.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import { yamlText } from '../printers/documents.js';
import { allSchedules, awaitRun, scheduleNamed } from './schedules.js';
import { addTargetOptions, targetOf, URL_FORMS, wholeNumber, type TargetFlags } from './target-flags.js';

type KeepFlags = { readonly [period in keyof Retention as `keep${Capitalize<period>}`]?: number };

interface Flags extends ConnectionFlags, TargetFlags, KeepFlags {
  readonly to?: string;
  readonly cron?: string;
  readonly trialCron?: string;
  readonly timeZone?: string;
  readonly withCa?: boolean;
  readonly suspend?: boolean;
  readonly resume?: boolean;
  readonly dryRun?: boolean;
  readonly wait: boolean;
}

const DEFAULT_SCHEDULE = '0 3 * * *';

export function configureSchedule(command: Command, context: CliContext): void {
  command
    .summary('Create or change a schedule of off-site backups')
    .description(
      'Back up objects, volumes and images to a restic repository by schedule, starting now. For a schedule that exists, only the given options change.',
    )
    .argument('[name]', 'Name of the schedule', 'default')
    .option('--to <url>', `Target: ${URL_FORMS}`)
    .option('--passphrase-file <file>', 'File with the passphrase of the repository; a restore needs it');
  addTargetOptions(command)
    .option('--cron <schedule>', `When to back up (default: "${DEFAULT_SCHEDULE}")`)
    .option('--trial-cron <schedule>', `When to try a restore, or "${NEVER}" (default: "${DEFAULT_TRIAL_SCHEDULE}")`)
    .option('--time-zone <name>', 'Time zone of both (default: UTC)');
  for (const period of RETENTION_PERIODS) {
    const what = period === 'last' ? 'the last N backups' : `N ${period} backups`;
    command.option(
      `--keep-${period} <n>`,
      `Keep ${what} (default: ${DEFAULT_RETENTION[period] ?? 0})`,
      wholeNumber(`--keep-${period}`),
    );
  }
  command
    .option('--with-ca', "Include the cluster's keys, so that certificates and tokens stay valid after a restore")
    .option('--suspend', 'Start no backups by schedule')
    .option('--resume', 'Undo --suspend')
    .option('--no-wait', 'Do not wait for the first backup')
    .option('--dry-run', 'Print the definitions and the BackupSchedule, without its Secret, and change nothing');
  addConnectionOptions(command).action((name: string, flags: Flags) => schedule(name, flags, context));
}

export function configureRun(command: Command, context: CliContext): void {
  addConnectionOptions(command)
    .description('Start a backup now, and wait for it')
    .argument('[schedule]', 'Name of the schedule (default: the only one)')
    .option('--trial', 'Try a restore of the last complete backup instead')
    .action(async (name: string | undefined, flags: ConnectionFlags & { readonly trial?: boolean }) => {
      const { client } = await connect(flags, context);
      const found = await scheduleNamed(client, name);
      if (found.status?.invalid) throw new CliError(found.status.invalid);
      const request = newRequest();
      const annotations = { [flags.trial ? BACKUP_ANNOTATION.trial : BACKUP_ANNOTATION.run]: request };
      await client.patch(BACKUPSCHEDULES, '', found.metadata.name, 'merge', { metadata: { annotations } });
      await awaitRun(client, context, found, request, flags.trial === true);
    });
}

const newRequest = () => safeSuffix(systemRandom, 10);

function check(name: string, flags: Flags): void {
  const [problem] = dns1123Label(name);
  if (problem) throw new UsageError(`the name of a schedule: ${problem}`);
  if (flags.suspend && flags.resume) throw new UsageError('give --suspend or --resume, not both');
  if (flags.timeZone !== undefined && !isTimeZone(flags.timeZone))
    throw new UsageError(`unknown time zone ${flags.timeZone}`);
  const ofTarget = [
    flags.passphraseFile,
    flags.credentialsFile,
    flags.region,
    flags.caFile,
    flags.sshKeyFile,
    flags.hostKeyFile,
  ];
  if (flags.to === undefined && ofTarget.some((value) => value !== undefined))
    throw new UsageError('to change the credentials or the target, give all of them with --to');
  for (const [flag, text] of [
    ['--cron', flags.cron],
    ['--trial-cron', flags.trialCron === NEVER ? undefined : flags.trialCron],
  ]) {
    try {
      if (text !== undefined) parseCron(text);
    } catch (cause) {
      throw new UsageError(`${flag}: ${errorText(cause)}`, { cause });
    }
  }
}

function specOf(
  flags: Flags,
  target: BackupScheduleSpec['target'],
  before: BackupScheduleSpec | undefined,
): BackupScheduleSpec {
  const { cron, trialCron, timeZone, withCa, suspend, resume } = flags;
  const kept = RETENTION_PERIODS.flatMap((period) => {
    const count = flags[`keep${period.charAt(0).toUpperCase()}${period.slice(1)}` as keyof KeepFlags];
    return count === undefined ? [] : [[period, count] as const];
  });
  return {
    ...before,
    target,
    schedule: cron ?? before?.schedule ?? DEFAULT_SCHEDULE,
    retention: { ...(before?.retention ?? DEFAULT_RETENTION), ...Object.fromEntries(kept) },
    ...(trialCron === undefined ? {} : { trialSchedule: trialCron }),
    ...(timeZone === undefined ? {} : { timeZone }),
    ...(withCa ? { withCA: true } : {}),
    ...(suspend || resume ? { suspend: suspend === true } : {}),
  };
}

async function schedule(name: string, flags: Flags, context: CliContext): Promise<void> {
  check(name, flags);
  const given = flags.to === undefined ? undefined : targetOf(flags.to, flags, context);
  const client = flags.dryRun ? undefined : (await connect(flags, context)).client;
  const before = client && (await allSchedules(client)).find(({ metadata }) => metadata.name === name);
  const secretName = `backup-${name}`;
  const target = given ? { ...given.place, secretName } : before?.spec.target;
  if (!target) throw new UsageError(`a new schedule needs --to: ${URL_FORMS}`);
  const spec = specOf(flags, target, before?.spec);
  const object: BackupSchedule = {
    apiVersion: BACKUP_API_VERSION,
    kind: BACKUPSCHEDULES.kind,
    metadata: { name },
    spec,
  };
  if (!client) return void context.stdout.write([...BACKUP_DEFINITIONS, object].map(yamlText).join('---\n'));
  for (const definition of before ? [] : BACKUP_DEFINITIONS)
    await client.create(CUSTOMRESOURCEDEFINITIONS, definition).catch(unless(isAlreadyExists));
  if (given)
    await saveSecret(client, secretWith(secretName, given.credentials), before?.status?.repository === target.url);
  // A new target is tried at once.
  const request = (given || flags.resume) && !spec.suspend ? newRequest() : undefined;
  const annotations = {
    ...before?.metadata.annotations,
    ...(request === undefined ? {} : { [BACKUP_ANNOTATION.run]: request }),
  };
  const saved = before
    ? await client.patch(BACKUPSCHEDULES, '', name, 'json', [
        { op: 'add', path: '/spec', value: spec },
        { op: 'add', path: '/metadata/annotations', value: annotations },
      ])
    : await client.create(BACKUPSCHEDULES, { ...object, metadata: { name, annotations } });
  context.stdout.write(`backup schedule "${name}" ${before ? 'changed' : 'created'}\n`);
  if (request !== undefined && flags.wait) await awaitRun(client, context, saved, request, false);
}

const unless = (isExpected: (error: unknown) => boolean) => (error: unknown) => {
  if (!isExpected(error)) throw error;
};

async function saveSecret(client: Client, secret: Secret, isSameRepository: boolean): Promise<void> {
  const present = await client.get(SECRETS, BACKUP_NAMESPACE, secret.metadata.name ?? '').catch(unless(isNotFound));
  if (!present) {
    await client.create(SECRETS, secret);
    return;
  }
  // This may be the only copy of the passphrase that opens the repository.
  const previous = present.data?.['passphrase'];
  const isReplaced = isSameRepository && previous !== undefined && previous !== secret.data?.['passphrase'];
  if (isReplaced) {
    const command = `kubectl -n ${BACKUP_NAMESPACE} delete secret ${secret.metadata.name}`;
    throw new CliError(
      `this is not the passphrase that the repository was opened with. If you changed it with restic, run \`${command}\` first`,
    );
  }
  await client.update(SECRETS, { ...present, data: secret.data ?? {} });
}
