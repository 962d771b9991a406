/** `skein git`: deploys Compose projects from a repository. Each action is loaded alone, to keep the runner small. */
import { Option, type Command } from 'commander';
import { safeSuffix, systemRandom } from '../../base/random.js';
import { repeated } from '../compose/project-flags.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { UsageError } from '../failure.js';
import type { SyncFlags } from '../git/operations.js';
import type { AddFlags } from '../git/settings.js';
import { GitSource } from '../../git/source.js';

async function open(name: string, flags: ConnectionFlags, context: CliContext): Promise<GitSource> {
  // The text is not repeated, because it may be an address with a token.
  if (!/^[a-z][a-z\d-]{0,39}$/.test(name) || /--|-$/.test(name))
    throw new UsageError('the name of a source has up to 40 lowercase letters, digits and hyphens, as in my-shop');
  return new GitSource((await connect(flags, context)).client, name);
}

const addOptions = (command: Command): Command =>
  command
    .argument('[repository]', 'USER@HOST:PATH, ssh://… or https://…; needed the first time')
    .option('--branch <name>', "Branch to deploy (default: the repository's default branch)")
    .option(
      '--path <directory>',
      'Directory of a project, in which * matches any name; repeatable (default: .)',
      repeated,
    )
    .option('-f, --file <path>', 'Compose file in that directory; repeat to merge several', repeated)
    .option('--profile <name>', 'Enable the services of a profile; repeatable', repeated)
    .option('--env-file <path>', 'Local file with variables for interpolation, kept in a Secret; repeatable', repeated)
    .option('--host-key <fingerprint>', "For SSH: the server's key, as SHA256:… (default: ask)")
    .option('--token-file <file>', 'For HTTPS: a token that may read the repository')
    .option('--username <name>', "For HTTPS: the token's user (default: git)")
    .option('--ca-file <file>', "PEM certificates with which to verify the server's certificate")
    .option('--interval <duration>', 'Time between polls (default: 20s)')
    .option('--timeout <duration>', 'How long services may take to become healthy (default: 5m)')
    .option('--storage-class <name>', 'Storage class of new volumes')
    .option('--adopt <namespace>', 'Deploy into this namespace although it exists; repeatable', repeated)
    .option('--accept', 'Accept the warnings about data of this deployment')
    .option('--privileged', 'Allow host paths and the like; whoever can push is then root on the nodes')
    .option('--no-privileged', 'Take that back')
    .option('--build <node>', 'Build images on this node; whoever can push can then read its images')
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
    .option('-y, --yes', 'Trust the first host key, and admit renamed projects, without asking');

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
    .option('--accept', 'Accept the warnings about data that hold a deployment back')
    .option('--force', 'Also deploy the projects whose files have not changed')
    .option('--no-wait', 'Do not wait')
    .action(async (name: string, flags: ConnectionFlags & SyncFlags) =>
      (await operations()).sync(await open(name, flags, context), flags, context),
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

  // Deployments of earlier releases start this command, so its arguments must keep working.
  command
    .command('runner <name>', { hidden: true })
    .option('--once', 'Do one run')
    .option('--after-crash', 'Only record that the last run was killed')
    .action((name: string, flags: Parameters<typeof runner>[1]) => runner(name, flags, context));
}
