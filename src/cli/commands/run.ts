/** `skein run`: a one-off container with the image, variables and volumes that the files give a service. */
import { Option, type Command } from 'commander';
import { isAlreadyExists } from '../../api/errors.js';
import { PODS } from '../../api/resource.js';
import type { Pod } from '../../api/types/core-v1.js';
import { safeSuffix, systemRandom } from '../../base/random.js';
import { DEFAULT_STORAGE_CLASS } from '../../compose/translate/claims.js';
import { objectName } from '../../compose/translate/names.js';
import type { Stored } from '../../api/object.js';
import { finishedOneOffs } from '../../compose/deploy/plans/orphans.js';
import { isWorkload } from '../../compose/deploy/project-client.js';
import { containerNamesOf, type DeployedProject } from '../compose/operations/deployed.js';
import { extrasOf, type RunExtras } from '../compose/run-extras.js';
import { OneOffSession } from '../compose/operations/one-off-session.js';
import { setUp, type Setup } from '../../compose/deploy/commands/one-off-setup.js';
import { oneOffNames, oneOffObjects, oneOffPod, withOverrides } from '../../compose/deploy/commands/one-off.js';
import {
  acceptOption,
  addProjectOptions,
  addSpellings,
  TTY_SPELLINGS,
  ignoreFlags,
  repeated,
  timeoutOf,
  variablesOf,
  type ProjectFlags,
} from '../compose/project-flags.js';
import { explained, projectWith } from '../compose/project.js';
import { openSession, sourceOf } from '../compose/session.js';
import { withProjectValues } from '../compose/variables.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, SilentExit, UsageError } from '../failure.js';
import { wantsTerminal } from '../remote-command.js';
import { runIfScheduled } from '../compose/operations/scheduled-runs.js';

interface Flags extends ProjectFlags, RunExtras {
  readonly stdin?: boolean;
  readonly useAliases?: true;
  readonly removeOrphans?: true;
  readonly pull?: string;
  readonly rm?: true;
  readonly detach?: true;
  readonly tty?: boolean;
  readonly env?: string[];
  readonly user?: string;
  readonly workdir?: string;
  readonly entrypoint?: string;
  readonly publish?: string[];
  readonly servicePorts?: true;
  readonly name?: string;
  readonly deps: boolean;
  readonly build?: true;
  readonly storageClass: string;
  readonly timeout: string;
}

export function configure(command: Command, context: CliContext): void {
  // What follows the name of the service is its command, flags included.
  command.parent?.enablePositionalOptions();
  addProjectOptions(command)
    .passThroughOptions()
    .description(
      'Run a command in a new container of a Compose service, and exit with its code: `skein run --rm web rake db:migrate`. ' +
        'The container has the variables and volumes of the service, and gets none of its traffic. ' +
        'A scheduled job, also SERVICE/JOB, is run now as it is deployed, after any run that is under way.',
    )
    .argument('<service>', 'The service; its profiles are enabled')
    .argument('[command...]', "The command (default: the service's)")
    .option('--rm', 'Delete the container when it exits')
    .option('-d, --detach', "Print the pod's name, and leave it running")
    .option('-t, --tty', 'Allocate a TTY (default on a terminal)')
    .option('-T, --no-tty', 'Allocate no TTY')
    .addOption(new Option('-i, --interactive').hideHelp())
    .option('-e, --env <name=value>', 'Set a variable; repeatable', repeated)
    .option('--env-from-file <path>', 'Set the variables of this file; repeatable', repeated)
    .option('-v, --volume <mount>', 'Add a mount, written as in the file; repeatable', repeated)
    .addOption(new Option('--volumes <mount>').argParser(repeated).hideHelp())
    .option('-l, --label <name=value>', 'Add a label; repeatable', repeated)
    .option('--cap-add <name>', 'Add a capability; repeatable', repeated)
    .option('--cap-drop <name>', 'Drop a capability; repeatable', repeated)
    .option('--use-aliases', "Answer to the service's names; it must not be deployed")
    .option('--remove-orphans', 'First remove the one-off containers that have finished')
    .addOption(
      new Option('--pull <when>', "always: pull the service's image first").choices([
        'always',
        'missing',
        'never',
        'policy',
      ]),
    )
    .option('-u, --user <user>', 'Run as this user, or USER:GROUP')
    .option('-w, --workdir <dir>', 'Working directory')
    .option('--entrypoint <command>', "Replace the image's entrypoint")
    .option('--publish <ports>', 'Publish a port, as in 8080:80; repeatable. -p with a colon means the same', repeated)
    .option('-P, --service-ports', "Publish the service's ports")
    .option('--name <name>', "The pod's name")
    .option('--no-deps', 'Do not start the services that it depends on')
    .option('--build', 'Build the image even if one is deployed')
    .addOption(acceptOption())
    .option('--storage-class <name>', 'Storage class of new volumes', DEFAULT_STORAGE_CLASS)
    .option('--timeout <duration>', 'How long the container and its dependencies may take to start', '5m');
  ignoreFlags(command, '--quiet-pull', '--quiet-build', '-q, --quiet', '--interactive=true');
  addSpellings(command, { ...TTY_SPELLINGS, '--interactive=false': { stdin: false } });
  // Docker Compose tells the two meanings of -p by its place. No project's name has a colon.
  command.options
    .find(({ short }) => short === '-p')
    ?.argParser((value, earlier: string | undefined) => {
      if (!value.includes(':')) return value;
      command.setOptionValue('publish', repeated(value, command.opts<Flags>().publish));
      return earlier;
    });
  command.hook(
    'preAction',
    () => void command.setOptionValue('projectName', command.opts<Flags>().projectName || undefined),
  );
  addConnectionOptions(command).action((service: string, words: string[], flags: Flags) =>
    run(service, words[0] === '--' ? words.slice(1) : words, flags, context),
  );
}

/** With any of these, a scheduled service gets a one-off container in place of a run of its schedule. */
const OVERRIDES = [
  ...(['env', 'envFromFile', 'user', 'workdir', 'entrypoint', 'name', 'build', 'pull', 'volume', 'volumes'] as const),
  ...(['label', 'capAdd', 'capDrop', 'publish', 'servicePorts', 'useAliases'] as const),
];

const publishes = ({ publish, servicePorts }: Flags) => (publish ?? servicePorts) !== undefined;

async function run(key: string, command: readonly string[], flags: Flags, context: CliContext): Promise<void> {
  if (flags.rm && flags.detach) throw new UsageError('--rm cannot be used with --detach; skein down deletes the pod');
  if (flags.publish && flags.servicePorts) throw new UsageError('--publish cannot be used with --service-ports');
  const isAsWritten = command.length === 0 && OVERRIDES.every((name) => flags[name] === undefined);
  if (isAsWritten && (await runIfScheduled(key, flags, context))) return;
  const isAttached = !flags.detach;
  const tty = isAttached && wantsTerminal(flags.tty, true, context);
  const written = projectWith([key], flags, context);
  const variables = variablesOf(withProjectValues(flags.env, written), context);
  const overrides = { ...flags, command, variables, more: explained(() => extrasOf(flags, written, context)) };
  const project = explained(() => withOverrides(written, key, overrides));
  // Standard output belongs to the command.
  const quiet = { ...context, stdout: context.stderr };
  const { deployed, session } = await openSession(flags, quiet, project);
  const source = sourceOf(
    project,
    deployed,
    quiet,
    { storageClass: flags.storageClass, oneOff: key },
    { build: flags.build },
  );
  const { client } = deployed;
  if (flags.useAliases && containerNamesOf((await client.running()).filter(isWorkload)).includes(objectName(key)))
    throw new CliError(
      `--use-aliases: the names of ${key} belong to its deployment; remove that with skein rm --stop ${key}`,
    );
  if (flags.removeOrphans) await client.remove(finishedOneOffs(await client.pods()), session.timeoutMs);
  const setup = await setUp(session, source, { ...flags, key });
  const name = flags.name ? objectName(flags.name) : `${objectName(key)}-run-${safeSuffix(systemRandom, 5)}`;
  const { items } = await deployed.http.list(PODS, { namespace: deployed.client.namespace });
  const pod = oneOffPod(
    setup.service,
    { name, stdin: flags.stdin !== false, tty, isAttached, isPublished: publishes(flags) },
    items,
  );
  const exitCode = await runPod(deployed, pod, setup, flags, context);
  if (exitCode !== 0) throw new SilentExit(exitCode);
}

/** The pod is deleted if its command did not run to its end, and with `--rm` in any case. */
async function runPod(
  deployed: DeployedProject,
  wanted: Pod,
  { service, translation, claims }: Setup,
  flags: Flags,
  context: CliContext,
): Promise<number> {
  const { client, http } = deployed;
  const [timeoutMs, interrupted] = [timeoutOf(flags), new AbortController()];
  const { signal } = interrupted;
  const stopListening = context.onInterrupt?.((exitCode) => interrupted.abort(new SilentExit(exitCode)));
  const owned: Stored[] = [];
  let isKept = false;
  try {
    const pod = await http.create(PODS, wanted);
    const objects = oneOffObjects(pod, service, translation, await client.objects(), publishes(flags));
    for (const object of [...objects, ...(flags.useAliases ? oneOffNames(pod, service) : [])])
      owned.push(await client.apply(object));
    signal.throwIfAborted();
    await client.patch(pod, { spec: { schedulingGates: null } });
    const session = new OneOffSession(deployed, pod, { claims, timeoutMs, signal }, context);
    if (flags.detach) {
      await session.untilStarted();
      context.stdout.write(`${pod.metadata.name}\n`);
    }
    const exitCode = flags.detach ? 0 : await session.attach(flags);
    isKept = !flags.rm;
    return exitCode;
  } catch (error) {
    // A pod that had the name already is somebody else's.
    isKept = flags.name !== undefined && isAlreadyExists(error);
    signal.throwIfAborted();
    throw error;
  } finally {
    if (signal.aborted) context.stderr.write(`Stopping ${wanted.metadata.name}.\n`);
    // A request that failed may still have created the pod.
    const pod = isKept ? undefined : await client.find(wanted);
    if (pod) await client.remove([pod], timeoutMs);
    if (pod) await client.remove(owned, timeoutMs);
    stopListening?.();
  }
}
