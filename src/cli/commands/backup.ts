/**
 * `skein backup`: the cluster's objects and data in one file, and the subcommands of scheduled off-site backups.
 */
import { existsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { Option, type Command } from 'commander';
import type { ArchiveSink } from '../../api/backups/archive-files.js';
import { unsavedText } from '../../api/backups/summary.js';
import { someOf } from '../../api/problems/text.js';
import { systemRandom } from '../../base/random.js';
import { launchedCommand } from '../../platform/host/launcher.js';
import { configureAccept } from '../backups/accept.js';
import { newPassphrase, PASSPHRASE_VARIABLE } from '../backups/passphrase.js';
import { savePaths } from '../backups/path-files.js';
import { configureRestore } from '../backups/restore.js';
import { configureRun, configureSchedule } from '../backups/schedule.js';
import { scheduleNamed } from '../backups/schedules.js';
import { addTargetOptions, targetOf, URL_FORMS, type TargetFlags } from '../backups/target-flags.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, systemText, UsageError } from '../failure.js';
import { backupTable } from '../printers/backups.js';
import { printable } from '../printers/printable.js';

interface Flags extends ConnectionFlags {
  readonly output?: string;
  readonly withCa?: boolean;
  readonly passphraseFile?: string;
  readonly volumes?: string;
  readonly clearText?: boolean;
  readonly objectsOnly?: boolean;
}

export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(command)
    .description(
      'Save the objects of the cluster and the data of its volumes to one encrypted file, while it runs. For off-site backups, ' +
        'see `skein backup schedule`.',
    )
    .option('-o, --output <file>', 'File to write; one that exists is not overwritten')
    .option(
      '--with-ca',
      "With the cluster's CA key and secret, so that certificates and tokens stay valid after a restore: anyone who has the file " +
        'can act as any user of the cluster',
    )
    .option(
      '--passphrase-file <file>',
      `File with the passphrase, which a restore needs too (default: ${PASSPHRASE_VARIABLE}, or ask)`,
    )
    .addOption(
      new Option('--clear-text', 'Do not encrypt: anyone who has the file can read all Secrets and data').conflicts(
        'passphraseFile',
      ),
    )
    .addOption(new Option('--objects-only', 'Leave out the data of volumes and paths').conflicts('volumes'))
    .option('--volumes <directory>', 'Put the data of claims in this directory, one file each')
    .hook('preAction', passOptionsOn)
    .action((flags: Flags) => backup(flags, context));
  configureSchedule(command.command('schedule'), context);
  configureRun(command.command('run'), context);
  configureList(command.command('list'), context);
  configureAccept(command.command('accept'), context);
  configureRestore(command.command('restore'), context);
}

/** commander gives an option to the first command that knows it, regardless of its position. */
function passOptionsOn(parent: Command, subcommand: Command): void {
  if (subcommand === parent) return;
  for (const option of parent.options) {
    const value: unknown = parent.getOptionValue(option.attributeName());
    if (value === undefined) continue;
    if (!subcommand.options.some(({ long }) => long === option.long))
      throw new UsageError(`unknown option '${option.long}'`);
    subcommand.setOptionValue(option.attributeName(), value);
  }
}

function configureList(command: Command, context: CliContext): void {
  command
    .summary('List off-site backups')
    .description(
      "List the backups in a schedule's repository as of its last run. With --from, ask a target itself, which needs restic but no cluster.",
    )
    .argument('[schedule]', 'Name of the schedule (default: the only one)')
    .option('--from <url>', `Target: ${URL_FORMS}`)
    .option('--passphrase-file <file>', 'File with the passphrase of the repository');
  addConnectionOptions(addTargetOptions(command)).action(
    async (name: string | undefined, flags: ConnectionFlags & TargetFlags & { readonly from?: string }) => {
      const backups =
        flags.from === undefined
          ? (await scheduleNamed((await connect(flags, context)).client, name)).status?.backups
          : await listAt(flags.from, flags, context);
      if (backups?.length) context.stdout.write(backupTable(backups, context.clock.nowMs()));
      else context.stderr.write('No backups found\n');
    },
  );
}

async function listAt(url: string, flags: TargetFlags, context: CliContext) {
  const access = targetOf(url, flags, context);
  const { listTarget } = await import('../../features/backups/restore-from-target.js');
  return listTarget({ command: launchedCommand, clock: context.clock, random: systemRandom }, access, tmpdir());
}

type HttpClient = Awaited<ReturnType<typeof connect>>['client'];

/** Resolves with what is missing. What has been saved is worth keeping even then. */
async function saveData(client: HttpClient, claims: ArchiveSink, paths: ArchiveSink, context: CliContext) {
  const { isBackedUp, saveVolumes } = await import('./volume.js');
  const gaps: string[] = [];
  const note = (error: unknown) => void gaps.push(systemText(error));
  await saveVolumes(client, claims, context, isBackedUp).catch(note);
  const lacking = (await savePaths(client, paths, context).catch(note)) ?? [];
  const advice = 'To go without, name it in the annotation backup.skein.dev/skip or skip-host-paths';
  return lacking.length > 0 ? [...gaps, `it lacks ${someOf(lacking.map(unsavedText), 10)}. ${advice}`] : gaps;
}

async function backup(flags: Flags, context: CliContext): Promise<void> {
  const { output, withCa, passphraseFile, volumes, clearText, objectsOnly, ...connection } = flags;
  if (output === undefined) throw new UsageError("required option '-o, --output <file>' not specified");
  const taken = () => new CliError(`${output} exists already: it is not overwritten`);
  if (existsSync(output)) throw taken();
  const passphrase = clearText ? undefined : await newPassphrase(passphraseFile, context);
  const { client } = await connect(connection, context);
  const { saveBackup } = await import('../../admin/offline/backup-saving.js');
  const { directorySink } = await import('../../admin/offline/archive-places.js');
  const directory = volumes === undefined ? undefined : await directorySink(volumes, passphrase);
  const stream = await client.connection.stream({
    method: 'POST',
    path: `/skein/v1/backup${withCa ? '/keys' : ''}`,
    accept: 'application/octet-stream',
  });
  let gaps: readonly string[] = [];
  const addData = async (bundle: Pick<ArchiveSink, 'add'>) => {
    const sink: ArchiveSink = { fileOf: () => output, isTaken: () => false, add: (...args) => bundle.add(...args) };
    gaps = await saveData(client, directory ?? sink, sink, context);
  };
  try {
    const { header, records, bytes } = await saveBackup(output, stream, passphrase, objectsOnly ? undefined : addData);
    const size = bytes < 2 ** 20 ? `${Math.ceil(bytes / 1024)} KiB` : `${(bytes / 2 ** 20).toFixed(1)} MiB`;
    context.stdout.write(`${records} objects as of revision ${header.revision} saved to ${output} (${size})\n`);
  } catch (cause) {
    stream.destroy();
    const { code } = cause as NodeJS.ErrnoException;
    if (code === 'EEXIST') throw taken();
    if (code === 'ECONNRESET' || code === 'ERR_BACKUP_UNREADABLE') {
      throw new CliError('the peer did not send the whole backup: nothing was saved', 1, { cause });
    }
    throw new CliError(`cannot save the backup: ${systemText(cause)}`, 1, { cause });
  }
  if (gaps.length > 0) throw new CliError(printable(`${output} is incomplete: ${gaps.join('; ')}`));
}
