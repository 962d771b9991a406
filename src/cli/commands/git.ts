/** `skein git`: deploys Compose projects from a repository. Each action is loaded alone, to keep the runner small. */
import { Option, type Command } from 'commander';
import { safeSuffix, systemRandom } from '../../base/random.js';
import { repeated } from '../compose/project-flags.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { UsageError } from '../failure.js';
import type { DeployFlags } from '../git/history.js';
import type { VariableFlags } from '../git/variables.js';
import type { SyncFlags } from '../git/operations.js';
import type { AddFlags } from '../git/settings.js';
import { GitSource } from '../../git/source.js';

async function open(name: string, flags: ConnectionFlags, context: CliContext): Promise<GitSource> {
  // The text is not repeated, because it may be an address with a token.
  if (!/^[a-z][a-z\d-]{0,39}$/.test(name) || /--|-$/.test(name))
    throw new UsageError('the name of a source has up to 40 lowercase letters, digits and hyphens, as in my-shop');
  return new GitSource((await connect(flags, context)).client, name);
}

function added(value: string, earlier: readonly string[] | false | undefined): string[] {
  if (earlier === false) throw new UsageError('take the earlier ones back with a command of its own');
  return repeated(value, earlier);
}

const addOptions = (command: Command): Command =>
  command
    .argument('[repository]', 'USER@HOST:PATH, ssh://… or https://…; needed the first time')
    .option('--branch <name>', "Branch to deploy (default: the one that is the repository's default now)")
    .option(
      '--path <directory>',
      'Directory of a project, in which * matches any name; repeatable (default: .)',
      repeated,
    )
    .option('-f, --file <path>', 'Compose file in that directory; repeat to merge several', repeated)
    .option('--profile <name>', 'Enable the services of a profile; repeatable', repeated)
    .option(
      '--env-file <path>',
      'Local file with the variables of all projects, kept in a Secret; repeatable',
      repeated,
    )
    .option('--host-key <fingerprint>', "For SSH: the server's key, as SHA256:… (default: ask)")
    .addOption(
      new Option('--key-type <type>', 'For SSH: replace the deploy key unless it is of this type').choices([
        'ed25519',
        'rsa',
      ]),
    )
    .option('--token-file <file>', 'For HTTPS: a token that may read the repository')
    .option('--username <name>', "For HTTPS: the token's user (default: git)")
    .option('--ca-file <file>', "PEM certificates with which to verify the server's certificate")
    .option('--interval <duration>', 'Time between polls (default: 20s)')
    .option('--timeout <duration>', 'How long services may take to become healthy (default: 5m)')
    .option('--storage-class <name>', 'Storage class of new volumes')
    .option('--adopt <namespace>', 'Deploy into this namespace although it exists; repeatable', repeated)
    .option('--accept', "Accept this deployment's warnings about data and exposure")
    .option(
      '--keep-encrypted <pattern>',
      'Do not decrypt the files with this path in the repository; repeatable',
      added,
    )
    .option('--no-keep-encrypted', 'Take all of these back')
    .option('--allow-path <path>', 'Allow mounts of PATH or PATH:ro of the nodes; repeatable', added)
    .option('--no-allow-path', 'Take all of these back')
    .option('--privileged', 'Allow host paths and the like; whoever can push is then root on the nodes')
    .option('--no-privileged', 'Take that back')
    .option('--build <node>', 'Build images on this node')
    .option('--no-build', 'Take that back')
    .option('--build-memory <size>', 'Memory of a build (default: 2Gi)')
    .option('--build-disk <size>', 'Disk space of a build (default: 10Gi)')
    .option('--build-timeout <duration>', 'Time of a build (default: 30m)')
    .option('--previews <pattern>', 'Deploy each branch that matches as a preview')
    .option('--domain <name>', 'For previews: their hosts are SERVICE-BRANCH.DOMAIN')
    .option('--slots <number>', 'For previews: how many may exist (default: 5)')
    .option('--keep <duration>', 'For previews: how long one outlasts its branch (default: 10m)')
    .option('--status-token-file <file>', "A token with which each result is set as its commit's status")
    .option('--status-url <url>', "The root of the forge's API, if it does not follow from the address")
    .option(
      '-y, --yes',
      'Trust the first host key, and admit renamed projects, new networks and ports, without asking',
    );

async function runner(name: string, flags: { once?: true; afterCrash?: true }, context: CliContext): Promise<void> {
  if (!flags.once) return (await import('../../git/runner/loop.js')).loop(name, context);
  const [{ runOnce }, { ownSource }] = await Promise.all([
    import('../../git/runner/run.js'),
    import('../../git/runner/poll.js'),
  ]);
  function onLost(): never {
    context.stderr.write('error: the runner cannot renew its Lease, and stops this run\n');
    process.exit(1);
  }
  const id = `${context.env['HOSTNAME']}_${safeSuffix(systemRandom, 8)}`;
  await runOnce(ownSource(name, context), { id, clock: context.clock, onLost }, context.stdout, flags.afterCrash);
}

function addVariableCommands(env: Command, context: CliContext): void {
  const variables = () => import('../git/variables.js');
  const ofSource = (name: string, description: string) =>
    env
      .command(name)
      .description(description)
      .argument('<name>', 'Name of the source')
      .option('-p, --project <name>', 'Only this project');
  ofSource('ls', 'List the variables')
    .alias('list')
    .option('--show-values', 'Print their values too')
    .action(async (name: string, flags: ConnectionFlags & VariableFlags) =>
      (await variables()).list(await open(name, flags, context), flags, context),
    );
  const changes = [
    [
      'set',
      'Set variables, and deploy the projects that use them',
      'NAME=VALUE, or NAME to read the value from standard input',
    ],
    ['unset', 'Remove variables, and deploy the projects that use them', 'Their names'],
  ] as const;
  for (const [verb, description, words] of changes) {
    ofSource(verb, description)
      .argument('<variables...>', words)
      .option('--all', 'The variables that all projects of the source share')
      .option('--no-wait', 'Do not wait')
      .action(async (name: string, given: string[], flags: ConnectionFlags & VariableFlags) =>
        (await variables())[verb](await open(name, flags, context), given, flags, context),
      );
  }
  for (const one of env.commands) addConnectionOptions(one);
}

export function configure(command: Command, context: CliContext): void {
  const operations = () => import('../git/operations.js');
  const ofSource = (name: string, description: string) =>
    command.command(name).description(description).argument('<name>', 'Name of the source');

  addOptions(
    ofSource('add', 'Deploy every push to a repository. Repeat it to change settings or admit new projects'),
  ).action(async (name: string, url: string | undefined, flags: AddFlags) =>
    (await import('../git/add.js')).add(await open(name, flags, context), url, flags, context),
  );
  command
    .command('ls')
    .alias('list')
    .description('List the sources, with the commit and state of each project or preview')
    .addOption(new Option('-o, --output <format>', 'Output format').choices(['json']))
    .action(async (flags: ConnectionFlags & { output?: 'json' }) =>
      (await operations()).list((await connect(flags, context)).client, flags, context),
    );
  ofSource('logs', 'Print the log of the last deployment of each project or preview')
    .argument('[which]', 'Only that of this namespace or branch')
    .option('-f, --follow', 'Keep printing')
    .action(async (name: string, only: string | undefined, flags: ConnectionFlags & { follow?: true }) =>
      (await operations()).logs(await open(name, flags, context), only, flags, context),
    );
  ofSource('sync', 'Poll now, try again what has failed, and wait for the result')
    .option('--accept', 'Accept the warnings that hold a deployment back')
    .option('--force', 'Also deploy the projects whose files have not changed')
    .option('--no-wait', 'Do not wait')
    .action(async (name: string, flags: ConnectionFlags & SyncFlags) =>
      (await operations()).sync(await open(name, flags, context), flags, context),
    );
  ofSource('history', 'List the last deployments of each project or preview')
    .argument('[which]', 'Only those of this namespace or branch')
    .action(async (name: string, only: string | undefined, flags: ConnectionFlags) =>
      (await import('../git/history.js')).history(await open(name, flags, context), only, context),
    );
  ofSource('deploy', 'Deploy a commit or tag, and keep it whatever is pushed')
    .argument('[commit]', 'A commit of the history, the whole id of another, or a tag')
    .option('-p, --project <name>', 'Only this project')
    .option('--latest', 'Follow the branch again')
    .action(async (name: string, ref: string | undefined, flags: ConnectionFlags & DeployFlags) =>
      (await import('../git/history.js')).deploy(await open(name, flags, context), ref, flags, context),
    );
  for (const [verb, description] of Object.entries({ pause: 'Stop deploying pushes', resume: 'Deploy pushes again' })) {
    ofSource(verb, description).action(async (name: string, flags: ConnectionFlags) =>
      (await operations()).pause(await open(name, flags, context), verb === 'pause', context),
    );
  }
  ofSource('remove', 'Delete a source with its keys and previews. Its projects keep running')
    .option('-y, --yes', 'Do not ask')
    .action(async (name: string, flags: ConnectionFlags & { yes?: true }) =>
      (await operations()).remove(await open(name, flags, context), flags, context),
    );
  for (const one of command.commands) addConnectionOptions(one);
  addVariableCommands(command.command('env').description('List, set and unset the variables of a source'), context);

  // Stored Deployments start this command, so its arguments must keep working.
  command
    .command('runner <name>', { hidden: true })
    .option('--once', 'Do one run')
    .option('--after-crash', 'Only record that the last run was killed')
    .action((name: string, flags: Parameters<typeof runner>[1]) => runner(name, flags, context));
}
