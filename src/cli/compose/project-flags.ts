/** The flags that choose a Compose project. */
import { Option, type Command } from 'commander';
import { parseDuration } from '../../api/duration.js';
import { ownValue } from '../../base/own-value.js';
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
export const addProjectOptions = (command: Command, forPods = false): Command =>
  command
    .option(
      `${forPods ? '' : '-f, '}--file <path>`,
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
export function ignoreFlags(command: Command, ...flags: string[]): void {
  for (const flag of flags) command.addOption(new Option(flag).hideHelp());
}

export const acceptOption = (): Option =>
  new Option('--accept', 'Go on despite the warnings about data and exposure; the project remembers them');

export const stopTimeOption = (): Option => new Option('-t <seconds>').hideHelp();

export const namesProject = ({ file, projectName, projectDirectory, envFile }: ProjectFlags): boolean =>
  (file ?? projectName ?? projectDirectory ?? envFile) !== undefined;

export function timeoutOf({ timeout }: { readonly timeout: string }): number {
  const timeoutMs = parseDuration(timeout);
  if (!timeoutMs) throw new UsageError(`--timeout: "${timeout}" is not a duration such as 90s`);
  return timeoutMs;
}

/** The values of `--env`. As in Docker, a name alone takes its value from this environment, if it has one. */
export function variablesOf(flags: readonly string[] = [], { env }: CliContext): [name: string, value: string][] {
  return flags.flatMap((text): [string, string][] => {
    const [name = '', ...parts] = text.split('=');
    if (name === '' || name.startsWith('-')) throw new UsageError('--env takes NAME=VALUE, or NAME');
    const value = parts.length > 0 ? parts.join('=') : ownValue(env, name);
    return value === undefined ? [] : [[name, value]];
  });
}
