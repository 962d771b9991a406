/**
 * The command line. A command's module is loaded only when that command runs, so that `skein get` does not load the
 * agent.
 */
import { Command, CommanderError } from 'commander';
import { withCommandFirst } from './compose/leading-flags.js';
import type { CliContext } from './context.js';
import { packageVersion } from '../platform/host/package-version.js';

/** Adds arguments, options and the action to a command that has its name and summary already. */
export type Configure = (command: Command, context: CliContext) => void;

interface Entry {
  readonly name: string;
  readonly summary: string;
  readonly load: () => Promise<{ readonly configure: Configure }>;
}

const OTHER_COMMANDS = 'Other commands:';

/** The commands under their headings in `skein --help`. */
const GROUPS: Readonly<Record<string, readonly Entry[]>> = {
  'Set up a machine:': [
    { name: 'install', summary: 'Install the agent as a systemd service', load: () => import('./commands/install.js') },
    { name: 'check', summary: 'Run preflight checks', load: () => import('./commands/check.js') },
    { name: 'agent', summary: 'Run the agent in the foreground', load: () => import('./commands/agent.js') },
    {
      name: 'reset',
      summary: 'Leave the cluster and delete the data on this machine',
      load: () => import('./commands/reset.js'),
    },
    { name: 'uninstall', summary: 'Remove skein from this machine', load: () => import('./commands/uninstall.js') },
  ],
  'Deploy applications:': [
    { name: 'up', summary: 'Deploy a Compose project', load: () => import('./commands/up.js') },
    { name: 'down', summary: 'Remove a Compose project', load: () => import('./commands/down.js') },
    { name: 'ls', summary: 'List applications with their addresses', load: () => import('./commands/ls.js') },
    { name: 'ps', summary: 'List the containers of a Compose project', load: () => import('./commands/ps.js') },
    { name: 'run', summary: 'Run a one-off command for a Compose service', load: () => import('./commands/run.js') },
    { name: 'pull', summary: 'Pull the images of Compose services', load: () => import('./commands/pull.js') },
    { name: 'build', summary: 'Build the images of Compose services', load: () => import('./commands/build.js') },
    { name: 'push', summary: 'Push built images to their own registries', load: () => import('./commands/push.js') },
    { name: 'config', summary: 'Check and print a Compose project', load: () => import('./commands/config.js') },
    { name: 'cp', summary: 'Copy files to or from a Compose service', load: () => import('./commands/cp.js') },
    { name: 'kill', summary: 'Kill Compose services, or signal them', load: () => import('./commands/kill.js') },
    { name: 'rm', summary: 'Remove stopped Compose services', load: () => import('./commands/rm.js') },
    { name: 'stop', summary: 'Stop Compose services', load: () => import('./commands/stop.js') },
    { name: 'start', summary: 'Start stopped Compose services', load: () => import('./commands/start.js') },
    { name: 'restart', summary: 'Restart Compose services', load: () => import('./commands/restart.js') },
    {
      name: 'rollback',
      summary: 'Return a Compose project to its previous version',
      load: () => import('./commands/rollback.js'),
    },
    { name: 'cancel', summary: "End a project's running operation", load: () => import('./commands/cancel.js') },
    {
      name: 'rewind',
      summary: "Return a project's data to an earlier time",
      load: () => import('./commands/rewind.js'),
    },
    { name: 'git', summary: 'Deploy Compose projects at every git push', load: () => import('./commands/git.js') },
    { name: 'apply', summary: 'Create or update objects from manifests', load: () => import('./commands/apply.js') },
    { name: 'scale', summary: 'Set the number of replicas', load: () => import('./commands/scale.js') },
    { name: 'rollout', summary: 'Manage a rollout', load: () => import('./commands/rollout.js') },
    { name: 'delete', summary: 'Delete objects', load: () => import('./commands/delete.js') },
    {
      name: 'image',
      summary: 'Make container images available to every node',
      load: () => import('./commands/image.js'),
    },
    { name: 'registry', summary: 'Log in to private registries', load: () => import('./commands/registry.js') },
    {
      name: 'outdated',
      summary: 'List the images whose tags have moved',
      load: () => import('./commands/outdated.js'),
    },
    { name: 'update', summary: "Deploy a project's new images", load: () => import('./commands/update.js') },
  ],
  'Inspect and debug:': [
    {
      name: 'status',
      summary: 'Show peers, roles and the state of the cluster',
      load: () => import('./commands/status.js'),
    },
    { name: 'ui', summary: 'Open the dashboard, signed in', load: () => import('./commands/ui.js') },
    { name: 'get', summary: 'Show objects', load: () => import('./commands/get.js') },
    { name: 'describe', summary: 'Show one or more objects in detail', load: () => import('./commands/describe.js') },
    { name: 'logs', summary: 'Print the logs of a container', load: () => import('./commands/logs.js') },
    {
      name: 'top',
      summary: 'Show what services use, now and in the last week',
      load: () => import('./commands/top.js'),
    },
    { name: 'exec', summary: 'Run a command in a container', load: () => import('./commands/exec.js') },
    {
      name: 'history',
      summary: 'Show who changed which fields of an object',
      load: () => import('./commands/history.js'),
    },
    {
      name: 'undelete',
      summary: 'Bring back a deleted namespace with its data',
      load: () => import('./commands/undelete.js'),
    },
    {
      name: 'diff',
      summary: 'Show how an object changed since a revision or time',
      load: () => import('./commands/diff.js'),
    },
    {
      name: 'conflicts',
      summary: 'Show merge conflicts from network partitions, with both values',
      load: () => import('./commands/conflicts.js'),
    },
  ],
  'Manage the cluster:': [
    { name: 'token', summary: 'Create, list and revoke join tokens', load: () => import('./commands/token.js') },
    { name: 'peer', summary: 'List, remove, promote and demote peers', load: () => import('./commands/peer.js') },
    {
      name: 'upgrade',
      summary: 'Upgrade all peers and workers, with automatic rollback',
      load: () => import('./commands/upgrade.js'),
    },
    { name: 'drain', summary: 'Move the pods off a node', load: () => import('./commands/drain.js') },
    { name: 'uncordon', summary: 'Let a node take pods again', load: () => import('./commands/uncordon.js') },
    { name: 'reboot', summary: 'Drain and reboot machines, one at a time', load: () => import('./commands/reboot.js') },
    {
      name: 'alerts',
      summary: 'Send problems to a webhook, a chat or by mail',
      load: () => import('./commands/alerts.js'),
    },
    {
      name: 'rebalance',
      summary: 'Spread replicas out again after a machine returns',
      load: () => import('./commands/rebalance.js'),
    },
    { name: 'rotate', summary: "Replace the cluster's keys", load: () => import('./commands/rotate.js') },
    {
      name: 'kubeconfig',
      summary: 'Print the kubeconfig of the administrator',
      load: () => import('./commands/kubeconfig.js'),
    },
    { name: 'context', summary: 'List clusters and switch between them', load: () => import('./commands/context.js') },
    {
      name: 'access',
      summary: 'Give colleagues and CI access to projects',
      load: () => import('./commands/access.js'),
    },
    { name: 'host', summary: 'List and move the host names of projects', load: () => import('./commands/host.js') },
    { name: 'login', summary: 'Sign in with an OIDC identity provider', load: () => import('./commands/login.js') },
  ],
  'Back up and restore:': [
    {
      name: 'backup',
      summary: 'Back up the cluster to a file, or on a schedule to S3 or SFTP',
      load: () => import('./commands/backup.js'),
    },
    {
      name: 'restore',
      summary: 'Restore a whole cluster from a backup, into a data directory',
      load: () => import('./commands/restore.js'),
    },
    {
      name: 'volume',
      summary: 'List volumes, back up and restore their data, and manage their trash',
      load: () => import('./commands/volume.js'),
    },
    {
      name: 'store',
      summary: 'Verify, dump, encrypt or salvage the store of a machine',
      load: () => import('./commands/store.js'),
    },
  ],
  'Fail over between clusters:': [
    { name: 'link', summary: 'Link this cluster to other clusters', load: () => import('./commands/link.js') },
    {
      name: 'protect',
      summary: 'Keep a namespace ready to run in a linked cluster',
      load: () => import('./commands/protect.js'),
    },
    { name: 'unprotect', summary: 'End the protection of a namespace', load: () => import('./commands/unprotect.js') },
    {
      name: 'move',
      summary: 'Move a protected namespace to the other cluster',
      load: () => import('./commands/move.js'),
    },
  ],
  'Develop and test:': [
    {
      name: 'cluster',
      summary: 'Run local clusters for development and tests',
      load: () => import('./commands/cluster.js'),
    },
    {
      name: 'chaos',
      summary: 'Inject faults into peers and report how the cluster responds',
      load: () => import('./commands/chaos.js'),
    },
  ],
  [OTHER_COMMANDS]: [
    {
      name: 'kubectl',
      summary: 'Run kubectl, or the built-in command of the same name',
      load: () => import('./commands/kubectl.js'),
    },
    { name: 'completion', summary: 'Print a shell completion script', load: () => import('./commands/completion.js') },
    {
      name: 'version',
      summary: 'Print the versions of client and server',
      load: () => import('./commands/version.js'),
    },
  ],
};

/** Commands that act on this machine's agent or its data. */
const LINUX_ONLY = ['agent', 'check', 'install', 'reset', 'uninstall', 'restore', 'store'];

async function requireLinux([name = '', ...rest]: readonly string[]): Promise<void> {
  if (process.platform === 'linux' || !LINUX_ONLY.includes(name)) return;
  if (rest.some((arg) => /^(?:-h$|--help$|--ssh(?:=|$))/.test(arg))) return;
  const remedy = name === 'install' ? 'name a machine with --ssh' : 'run it there';
  const { CliError } = await import('./failure.js');
  throw new CliError(`skein ${name} acts on a Linux machine of the cluster: ${remedy}`);
}

/** The width of help texts, whatever the terminal: they are compared in tests and pasted into documents. */
const HELP_WIDTH = 120;

/** Runs one command line (without `node` and the script). Resolves with the exit code; prints what went wrong. */
export async function run(typed: readonly string[], context: CliContext): Promise<number> {
  const args = withCommandFirst(typed);
  try {
    // kubectl where there is none; the same words do the same here.
    if (args[0] === 'kubectl') return await (await import('./kubectl.js')).runKubectl(args.slice(1), context, run);
    if (args[0] === '__complete') {
      const words = args.slice(1);
      const { candidates } = await import('./completion.js');
      for (const found of candidates(await buildProgram(words, context), words)) context.stdout.write(`${found}\n`);
      return 0;
    }
    await requireLinux(args);
    const program = await buildProgram(args, context);
    if (args.length === 0) {
      context.stdout.write(program.helpInformation());
      return 0;
    }
    await program.parseAsync(args, { from: 'user' });
    return 0;
  } catch (error) {
    if (error instanceof CommanderError && error.exitCode === 0) return 0;
    const { describeFailure, SilentExit, UsageError } = await import('./failure.js');
    if (error instanceof SilentExit) return error.exitCode;
    if (context.env['SKEIN_DEBUG'] && error instanceof Error) context.stderr.write(`${traceOf(error)}\n`);
    const { text, exitCode } = describeFailure(
      error instanceof CommanderError ? new UsageError(usageOf(error)) : error,
    );
    if (text) context.stderr.write(`${text}\n`);
    return exitCode;
  }
}

function usageOf(error: CommanderError): string {
  if (error.code === 'commander.help') return 'a command is needed; see `skein --help`';
  return error.message.replace(/^error: /, '').replaceAll('\n', ' ');
}

async function buildProgram(args: readonly string[], context: CliContext): Promise<Command> {
  const program = new Command('skein')
    .description('A peer-to-peer Kubernetes-API cluster: run `skein install` on each machine, and talk to any peer.')
    .exitOverride()
    .hook('preAction', async (_, action) => (await import('./connection.js')).beginCommand(action.name(), context))
    .showSuggestionAfterError(true)
    .helpOption('-h, --help', 'Show help')
    .commandsGroup(OTHER_COMMANDS)
    .helpCommand('help [command]', 'Show help for a command')
    .version(packageVersion(), '--version', 'Print the version of this program')
    .configureHelp({ helpWidth: HELP_WIDTH, showGlobalOptions: false })
    .configureOutput({
      writeOut: (text) => context.stdout.write(text),
      // Errors are printed by `run`, all in one form.
      writeErr: () => undefined,
    });
  const words = args.filter((arg) => !arg.startsWith('-'));
  const asked = words[0] === 'help' ? words[1] : words[0];
  for (const [heading, entries] of Object.entries(GROUPS)) {
    for (const { name, summary, load } of entries) {
      const command = program.command(name).description(summary).helpGroup(heading);
      if (name === asked) (await load()).configure(command, context);
    }
  }
  return program;
}

/** The stack of an error and of its causes. */
function traceOf(error: Error): string {
  const cause = error.cause instanceof Error ? `\ncaused by ${traceOf(error.cause)}` : '';
  return `${error.stack ?? error.message}${cause}`;
}
