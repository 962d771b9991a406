/** `skein exec`: a command in a running container, as `kubectl exec` or `docker compose exec` runs it. */
import { Option, type Command } from 'commander';
import { EXEC_AS } from '../../api/skein/exec-as.js';
import {
  addProjectOptions,
  addSpellings,
  repeated,
  TTY_SPELLINGS,
  variablesOf,
  type ProjectFlags,
} from '../compose/project-flags.js';
import { withProjectValues } from '../compose/variables.js';
import { addConnectionOptions, connect } from '../connection.js';
import type { CliContext } from '../context.js';
import { SilentExit, UsageError } from '../failure.js';
import { runRemote, wantsTerminal } from '../remote-command.js';
import { defaultContainer, podOf } from './logs.js';

interface Flags extends ProjectFlags {
  readonly container?: string;
  readonly stdin?: boolean;
  readonly detach?: true;
  readonly privileged?: true;
  readonly tty?: boolean;
  readonly env?: string[];
  readonly workdir?: string;
  readonly index?: string;
  readonly user?: string;
}

export function configure(command: Command, context: CliContext): void {
  // What follows the name of a service is its command, flags included.
  command.parent?.enablePositionalOptions();
  addSpellings(command, {
    ...TTY_SPELLINGS,
    '--interactive': { stdin: true },
    '--interactive=true': { stdin: true },
    '--interactive=false': { stdin: false },
  });
  command.addOption(new Option('--privileged').hideHelp());
  addProjectOptions(addConnectionOptions(command), { forPods: true })
    .passThroughOptions()
    .description(
      'Run a command in a container: `skein exec web-0 -- ls /`, `skein exec -it deploy/web -- sh`; or in a service of ' +
        'a Compose project: `skein exec db psql -U postgres`.',
    )
    .argument('<pod|type/name|service>', 'A pod, a workload whose first pod is used, or a service')
    .argument('<command...>', 'Command to run; for a pod, after --')
    .option('-c, --container <name>', 'Container name (default: the first)')
    .option('-i, --stdin', 'Pass standard input to the container (default for a service)')
    .option('-t, --tty', 'Allocate a TTY (default for a service, on a terminal)')
    .option('-T, --no-tty', 'Allocate no TTY')
    .option('-d, --detach', 'Leave the command running, and drop its output. The image needs sh')
    .option('-e, --env <name=value>', 'Set a variable; repeatable. The image needs env', repeated)
    .option('-w, --workdir <dir>', 'Working directory. The image needs sh')
    .option('--index <number>', 'Replica of the service, from 1 (default: the first that is ready)')
    .option('-u, --user <user>', 'For a service: run as this user, or USER:GROUP')
    .action((target: string, words: string[]) => exec(command, target, words, context));
}

/** Takes the flags out of the words after the target, as kubectl does. */
function withoutFlags(command: Command, words: string[]): string[] {
  if (command.parent?.args.at(-words.length - 2) === '--') return words;
  const { operands, unknown } = command.passThroughOptions(false).parseOptions(words);
  if (unknown.includes('-h') || unknown.includes('--help')) command.help();
  if (unknown.length > 0) throw new UsageError(`unknown option '${unknown[0]}'`);
  if (operands.length === 0) throw new UsageError("missing required argument 'command'");
  return operands;
}

const DETACHED =
  'command -v -- "$1" >/dev/null || { echo "$1: not found" >&2; exit 127; }; trap "" HUP; "$@" </dev/null >/dev/null 2>&1 &';

/** The exec API has no user, variables or working directory. */
function wrapped(words: readonly string[], { env, workdir, user, detach }: Flags, context: CliContext): string[] {
  const set = variablesOf(env, context);
  // As in Docker, a name that has no value anywhere is unset.
  const unset = (env ?? []).filter((text) => !text.includes('=') && !set.some(([name]) => name === text));
  const variables = [...unset.flatMap((name) => ['-u', name]), ...set.map(([name, value]) => `${name}=${value}`)];
  return [
    ...(user === undefined ? [] : [EXEC_AS, user]),
    ...(workdir === undefined ? [] : ['sh', '-c', 'cd -- "$1" && shift && exec "$@"', 'sh', workdir]),
    ...(variables.length === 0 ? [] : ['env', ...variables]),
    ...(detach ? ['sh', '-c', DETACHED, 'sh'] : []),
    ...words,
  ];
}

/** A project that only `--project-name` names has no files here. */
async function projectVariables(flags: Flags, context: CliContext): Promise<string[]> {
  const { projectHere } = await import('../compose/operations/deployed.js');
  const hasFiles = (flags.file ?? flags.envFile ?? flags.projectDirectory) !== undefined || !flags.projectName;
  const isAsked = flags.env?.some((text) => !text.includes('=')) === true;
  if (!isAsked) return flags.env ?? [];
  const found = projectHere(context, hasFiles ? flags : {});
  if (found instanceof Error && hasFiles) throw found;
  const isMeant = found && !(found instanceof Error) && (hasFiles || found.name === flags.projectName);
  return withProjectValues(flags.env, isMeant ? found : undefined);
}

async function podNamed(target: string, flags: Flags, context: CliContext) {
  if (flags.index !== undefined) throw new UsageError('--index is for the services of a Compose project');
  const connected = await connect(flags, context);
  const pod = await podOf(connected.client, flags.namespace ?? connected.namespace, target, context);
  return { pod, container: flags.container ?? defaultContainer(pod, context) ?? '' };
}

async function exec(command: Command, target: string, rest: string[], context: CliContext): Promise<void> {
  // No program's name begins with a dash.
  const parsed = rest[0]?.startsWith('-') ? withoutFlags(command, rest) : undefined;
  const { projectMeant } = await import('../compose/operations/deployed.js');
  const project = await projectMeant(target, command.opts<Flags>(), context);
  const words = parsed ?? (project ? rest : withoutFlags(command, rest));
  const flags = command.opts<Flags>();
  if (project && flags.container !== undefined) throw new UsageError('-c is for pods: name the service instead');
  const tty = !flags.detach && wantsTerminal(flags.tty, project !== undefined, context);
  const place = await (project?.replica(target, flags.index) ?? podNamed(target, flags, context));
  const { securityContext } = place.pod.spec?.containers.find(({ name }) => name === place.container) ?? {};
  if (flags.privileged && !securityContext?.privileged)
    throw new UsageError(
      '--privileged: a command has the rights of its container; set privileged: true for the service',
    );
  const stdin = !flags.detach && (flags.stdin ?? project !== undefined);
  const env = project && flags.env ? await projectVariables(flags, context) : (flags.env ?? []);
  const remote = { ...place, command: wrapped(words, { ...flags, env }, context), stdin, tty };
  const exitCode = await runRemote(remote, flags, context);
  if (exitCode !== 0) throw new SilentExit(exitCode);
}
