/** `skein backup`: all that the cluster's store shows, in one file. */
import { existsSync } from 'node:fs';
import type { Command } from 'commander';
import { readTextFile } from '../../base/text.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, systemText, UsageError } from '../failure.js';

interface Flags extends ConnectionFlags {
  readonly output: string;
  readonly withCa?: boolean;
  readonly passphraseFile?: string;
  readonly volumes?: string;
}

/** The first line of the file; undefined without one. Never on the command line, where everybody could read it. */
export function passphraseIn(file: string | undefined): string | undefined {
  if (file === undefined) return undefined;
  let text: string;
  try {
    text = readTextFile(file).split('\n')[0]?.trim() ?? '';
  } catch (cause) {
    throw new CliError(`cannot read the passphrase: ${systemText(cause)}`, 1, { cause });
  }
  if (text.length < 8) throw new UsageError(`the passphrase in ${file} has fewer than 8 characters`);
  return text;
}

export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(command)
    .description(
      'Save all objects of the cluster, as of one revision, while it runs. Without a passphrase the file holds the Secrets in ' +
        'clear; it is readable by its owner only.',
    )
    .requiredOption('-o, --output <file>', 'File to write; one that exists is not overwritten')
    .option(
      '--with-ca',
      "With the cluster's CA key and secret, so that certificates and tokens stay valid after a restore: anyone who has the file " +
        'can act as any user of the cluster',
    )
    .option('--passphrase-file <file>', 'Encrypt it with the passphrase in this file, which a restore then needs too')
    .option('--volumes <directory>', 'Also save the data of volumes to this directory, as `skein volume save` does')
    .action((flags: Flags) => backup(flags, context));
}

async function backup(
  { output, withCa, passphraseFile, volumes, ...flags }: Flags,
  context: CliContext,
): Promise<void> {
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
