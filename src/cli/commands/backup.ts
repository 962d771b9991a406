/**
 * `skein backup`: all that the cluster's store shows, in one file; and the subcommands of scheduled off-site backups.
 */
import { existsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import type { Command } from 'commander';
import { systemRandom } from '../../base/random.js';
import { launchedCommand } from '../../platform/host/launcher.js';
import { configureAccept } from '../backups/accept.js';
import { configureRestore } from '../backups/restore.js';
import { configureRun, configureSchedule } from '../backups/schedule.js';
import { scheduleNamed } from '../backups/schedules.js';
import { addTargetOptions, passphraseIn, targetOf, URL_FORMS, type TargetFlags } from '../backups/target-flags.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, systemText, UsageError } from '../failure.js';
import { backupTable } from '../printers/backups.js';

interface Flags extends ConnectionFlags {
  readonly output?: string;
  readonly withCa?: boolean;
  readonly passphraseFile?: string;
  readonly volumes?: string;
}

export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(command)
    .description(
      'Save all objects of the cluster, as of one revision, while it runs. Without a passphrase the file holds the Secrets in ' +
        'clear; it is readable by its owner only. For off-site backups, see `skein backup schedule`.',
    )
    .option('-o, --output <file>', 'File to write; one that exists is not overwritten')
    .option(
      '--with-ca',
      "With the cluster's CA key and secret, so that certificates and tokens stay valid after a restore: anyone who has the file " +
        'can act as any user of the cluster',
    )
    .option('--passphrase-file <file>', 'Encrypt it with the passphrase in this file, which a restore then needs too')
    .option('--volumes <directory>', 'Also save the data of volumes to this directory, as `skein volume save` does')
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

async function backup(
  { output, withCa, passphraseFile, volumes, ...flags }: Flags,
  context: CliContext,
): Promise<void> {
  if (output === undefined) throw new UsageError("required option '-o, --output <file>' not specified");
  const passphrase = passphraseIn(passphraseFile);
  const taken = () => new CliError(`${output} exists already: it is not overwritten`);
  if (existsSync(output)) throw taken();
  const { client } = await connect(flags, context);
  const { saveBackup } = await import('../../admin/offline/backup-saving.js');
  const stream = await client.connection.stream({
    method: 'POST',
    path: `/skein/v1/backup${withCa ? '/keys' : ''}`,
    accept: 'application/octet-stream',
  });
  try {
    const { header, records, bytes } = await saveBackup(output, stream, passphrase);
    const size = bytes < 2 ** 20 ? `${Math.ceil(bytes / 1024)} KiB` : `${(bytes / 2 ** 20).toFixed(1)} MiB`;
    context.stdout.write(`${records} objects as of revision ${header.revision} saved to ${output} (${size})\n`);
    const also = withCa ? " and the key of the cluster's CA" : '';
    const advice = 'keep it as safe as the cluster, or encrypt it with --passphrase-file';
    if (passphrase === undefined)
      context.stderr.write(`Warning: ${output} holds the cluster's Secrets${also} in clear: ${advice}\n`);
  } catch (cause) {
    stream.destroy();
    const { code } = cause as NodeJS.ErrnoException;
    if (code === 'EEXIST') throw taken();
    if (code === 'ECONNRESET' || code === 'ERR_BACKUP_UNREADABLE') {
      throw new CliError('the peer did not send the whole backup: nothing was saved', 1, { cause });
    }
    throw new CliError(`cannot save the backup: ${systemText(cause)}`, 1, { cause });
  }
  if (volumes !== undefined) await (await import('./volume.js')).saveVolumes(client, volumes, context);
}
