/** The flags that choose a Compose project. */
import { Option, type Command } from 'commander';
import { parseDuration } from '../../api/duration.js';
import { ownValue } from '../../base/own-value.js';
import { printable } from '../../base/printable.js';
import { IGNORED } from './leading-flags.js';
import type { ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { UsageError } from '../failure.js';

export interface ProjectFlags extends ConnectionFlags {
  readonly file?: string[];
  readonly projectName?: string;
  readonly projectDirectory?: string;
  readonly envFile?: string[];
  readonly profile?: string[];
  readonly namespace?: string;
}

export const repeated = (value: string, earlier: readonly string[] = []): string[] => [...earlier, value];

/** `forPods`: the command also takes pods, and `-f` and `-p` keep the meanings that they have in kubectl. */
export const addProjectOptions = (command: Command, { shortFile = true, forPods = false } = {}): Command =>
  ignoreFlags(command, ...IGNORED)
    .option(
      `${forPods || !shortFile ? '' : '-f, '}--file <path>`,
      'Compose file; repeat to merge several (default: compose.yaml and its override file)',
      repeated,
    )
    .option(
      `${forPods ? '' : '-p, '}--project-name <name>`,
      'Project name (default: name in the file, else the name of its directory)',
    )
    .option('--project-directory <dir>', "Where relative paths start (default: the first file's directory)")
    .option('--env-file <path>', 'File with variables for interpolation; repeatable (default: .env)', repeated)
    .option('--profile <name>', 'Enable the services of a profile; repeatable', repeated)
    .option(
      '-n, --namespace <name>',
      `Namespace (default: ${forPods ? 'from the kubeconfig; for a service, ' : ''}the project name)`,
    );

/** Accepts flags of Docker Compose that ask for what skein does anyway, or only change how progress looks. */
export function ignoreFlags(command: Command, ...flags: string[]): Command {
  for (const flag of flags) command.addOption(new Option(flag).hideHelp());
  return command;
}

/** Accepts other spellings of Docker Compose, such as `--interactive=false`, each with the values that it sets. */
export function addSpellings(command: Command, spellings: Readonly<Record<string, object>>): Command {
  for (const [flag, values] of Object.entries(spellings))
    command.addOption(new Option(flag).implies(values).hideHelp());
  return command;
}

export const TTY_SPELLINGS = {
  '--no-TTY': { tty: false },
  '--tty=false': { tty: false },
  '--tty=true': { tty: true },
  '--no-tty=true': { tty: false },
  '--no-tty=false': { tty: true },
};

export const acceptOption = (): Option =>
  new Option('--accept', 'Go on despite the warnings about data and exposure; the project remembers them');

export const stopTimeOption = (): Option =>
  new Option('-t <seconds>', 'Time for containers to stop before they are killed; so is --timeout without a unit');

/** For a command with {@link stopTimeOption}. In Docker Compose, `--timeout 30` is the long form of `-t 30`. */
export function stopTimeOf(flags: { readonly timeout: string; readonly t?: string }) {
  const isBare = /^\d+$/.test(flags.timeout);
  const text = flags.t ?? (isBare ? flags.timeout : undefined);
  if (text === undefined) return { timeoutMs: timeoutOf(flags), stopSeconds: undefined };
  if (!/^\d{1,5}$/.test(text)) throw new UsageError(`-t: "${printable(text)}" is not a number of seconds up to 99999`);
  return { timeoutMs: timeoutOf(isBare ? { timeout: '5m' } : flags) + Number(text) * 1000, stopSeconds: Number(text) };
}

export const namesProject = ({ file, projectName, projectDirectory, envFile }: ProjectFlags): boolean =>
  (file ?? projectName ?? projectDirectory ?? envFile) !== undefined;

export function timeoutOf({ timeout }: { readonly timeout: string }): number {
  const timeoutMs = parseDuration(timeout);
  if (!timeoutMs) throw new UsageError(`--timeout: "${timeout}" is not a duration such as 90s`);
  return timeoutMs;
}

/** The values of `--env`. As in Docker, a name alone takes its value from this environment, if it has one. */
export function variablesOf(
  flags: readonly string[] = [],
  { env }: CliContext,
  flag = '--env',
): [name: string, value: string][] {
  return flags.flatMap((text): [string, string][] => {
    const [name = '', ...parts] = text.split('=');
    if (name === '' || name.startsWith('-')) throw new UsageError(`${flag} takes NAME=VALUE, or NAME`);
    const value = parts.length > 0 ? parts.join('=') : ownValue(env, name);
    return value === undefined ? [] : [[name, value]];
  });
}
