/**
 * The options that name a target and its credentials. Secrets come from files or the environment, never from arguments.
 */
import type { Command } from 'commander';
import { BackupError } from '../../api/backups/resources.js';
import {
  checkCredentials,
  hostKeyIn,
  locationOf,
  type Credentials,
  type TargetPlace,
} from '../../api/backups/target.js';
import { readTextFile } from '../../base/text.js';
import type { CliContext } from '../context.js';
import { CliError, systemText, UsageError } from '../failure.js';

export interface TargetFlags {
  readonly passphraseFile?: string;
  readonly credentialsFile?: string;
  readonly region?: string;
  readonly caFile?: string;
  readonly sshKeyFile?: string;
  readonly hostKeyFile?: string;
}

export const URL_FORMS = 's3:https://HOST/BUCKET[/PREFIX] or sftp:USER@HOST:PATH';

export const addTargetOptions = (command: Command): Command =>
  command
    .option(
      '--credentials-file <file>',
      'S3: file that sets AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (default: the environment)',
    )
    .option('--region <name>', 'S3: region of the bucket')
    .option('--ca-file <file>', 'S3: CA certificates of a server with a private CA')
    .option('--ssh-key-file <file>', 'SFTP: private key, without a passphrase')
    .option(
      '--host-key-file <file>',
      "SFTP: the server's public host key, as a .pub file or the output of ssh-keyscan",
    );

function read(file: string, what: string): string {
  try {
    return readTextFile(file);
  } catch (cause) {
    throw new CliError(`cannot read ${what}: ${systemText(cause)}`, 1, { cause });
  }
}

/** The first line of the file; undefined without one. Never on the command line, where everybody could read it. */
export function passphraseIn(file: string | undefined): string | undefined {
  return file === undefined ? undefined : checkedPassphrase(read(file, 'the passphrase'), `in ${file}`);
}

export function checkedPassphrase(lines: string, where: string): string {
  const text = lines.split('\n')[0]?.trim() ?? '';
  if (text.length < 8) throw new UsageError(`the passphrase ${where} has fewer than 8 characters`);
  return text;
}

/** Reads an environment file, or an AWS credentials file with one profile. */
export function s3KeysIn(text: string): Pick<Credentials, 'accessKeyId' | 'secretAccessKey'> {
  const settings = text.split(/[\r\n]/).map((line) => {
    const [name = '', ...rest] = line
      .trim()
      .replace(/^export /, '')
      .split('=');
    const value = rest.join('=').trim();
    const quote = ['"', "'"].find((mark) => value.startsWith(mark));
    return [name.trim().toUpperCase(), quote ? value.split(quote)[1] : value.split(/\s/)[0]] as const;
  });
  const only = (name: string) => {
    const values = new Set(settings.filter(([key]) => key === name).map(([, value]) => value));
    if (values.size > 1) throw new UsageError(`the credentials file sets ${name} more than once`);
    return [...values][0];
  };
  return { accessKeyId: only('AWS_ACCESS_KEY_ID'), secretAccessKey: only('AWS_SECRET_ACCESS_KEY') };
}

function credentialsOf(isS3: boolean, flags: TargetFlags, { env }: CliContext): Credentials {
  const passphrase = passphraseIn(flags.passphraseFile);
  if (passphrase === undefined) throw new UsageError('a target needs --passphrase-file');
  if (!isS3) {
    if (flags.sshKeyFile === undefined) throw new UsageError('an SFTP target needs --ssh-key-file');
    const sshKey = read(flags.sshKeyFile, 'the SSH key').replaceAll('\r', '').trim();
    if (!sshKey.includes('PRIVATE KEY-----')) throw new UsageError(`${flags.sshKeyFile} is not a private key`);
    return { passphrase, sshKey };
  }
  const keys =
    flags.credentialsFile === undefined
      ? { accessKeyId: env['AWS_ACCESS_KEY_ID'], secretAccessKey: env['AWS_SECRET_ACCESS_KEY'] }
      : s3KeysIn(read(flags.credentialsFile, 'the credentials'));
  if (!keys.accessKeyId || !keys.secretAccessKey)
    throw new UsageError(
      'an S3 target needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, in --credentials-file or the environment',
    );
  return { passphrase, ...keys };
}

export function targetOf(
  url: string,
  flags: TargetFlags,
  context: CliContext,
): { place: TargetPlace; credentials: Credentials } {
  const { region, caFile, hostKeyFile } = flags;
  if (url.startsWith('sftp:') && hostKeyFile === undefined)
    throw new UsageError('an SFTP target needs --host-key-file');
  try {
    const place = {
      url,
      ...(region === undefined ? {} : { region }),
      ...(caFile === undefined ? {} : { caBundle: read(caFile, 'the CA certificates') }),
      ...(hostKeyFile === undefined ? {} : { hostKey: hostKeyIn(read(hostKeyFile, 'the host key')) }),
    };
    const location = locationOf(place);
    const credentials = credentialsOf(location.type === 's3', flags, context);
    checkCredentials(location, credentials);
    return { place, credentials };
  } catch (cause) {
    throw cause instanceof BackupError ? new UsageError(cause.message, { cause }) : cause;
  }
}

/** An option parser for commander. */
export const wholeNumber = (flag: string) => (text: string) => {
  if (!/^\d{1,4}$/.test(text)) throw new UsageError(`${flag} takes a whole number below 10000, not ${text}`);
  return Number(text);
};
