/** `skein access grant|list|revoke`: kubeconfigs for colleagues and for CI, each with its own rights and expiry. */
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { Option, type Command } from 'commander';
import { parseDuration } from '../../api/duration.js';
import { dns1123Label } from '../../api/names.js';
import { parsePeers, PEERS_EXTENSION, PEERS_HEADER } from '../../api/skein/client-failover.js';
import { clusterNameOf } from '../../api/skein/cluster-name.js';
import type { HttpClient } from '../../client/http-client.js';
import { objectName } from '../../compose/translate/names.js';
import { checkNamespaces, confine, createGrant, listGrants, revokeGrant, tryConfining } from '../access/grants.js';
import type { Grant } from '../access/objects.js';
import { addConnectionOptions, connect, credentialsFor, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import { buildOf } from '../git/settings.js';
import { checkBuilder } from '../images/builder-check.js';
import { changeKubeconfig, kubeconfigText, type Content } from '../kubeconfig-file.js';
import { columns } from '../printers/columns.js';

interface GrantFlags extends ConnectionFlags {
  readonly project?: readonly string[];
  readonly allProjects?: boolean;
  readonly view?: boolean;
  readonly privileged?: boolean;
  readonly build?: string;
  readonly buildMemory?: string;
  readonly buildDisk?: string;
  readonly buildTimeout?: string;
  readonly expires: string;
  readonly replace?: boolean;
  readonly output?: string;
}

/** The shortest life of a ServiceAccount's token. */
const LEAST_LIFE_MS = 600_000;
const DAY_MS = 86_400_000;

export function configure(command: Command, context: CliContext): void {
  command.description('Give colleagues and CI access to some projects or all, and take it away.');
  addConnectionOptions(command.command('grant').description('Make a kubeconfig that may deploy or view projects'))
    .argument('<name>', 'Who gets it, such as ci')
    .option('-p, --project <name>', 'A project; repeat it for several', (one, all?: string[]) => [...(all ?? []), one])
    .addOption(new Option('--all-projects', 'Every namespace, also later ones').conflicts('project'))
    .option('--view', 'Only view, without Secrets')
    .addOption(
      new Option(
        '--privileged',
        'Allow pods with paths of machines, which makes the holder root on every node',
      ).conflicts('view'),
    )
    .addOption(new Option('--build <node>', 'Allow building images on this node, without Docker').conflicts('view'))
    .option('--build-memory <size>', 'Most memory of a build (default: 2Gi)')
    .option('--build-disk <size>', 'Most disk space of a build (default: 10Gi)')
    .option('--build-timeout <duration>', 'Longest time of a build (default: 30m)')
    .option('--expires <duration>', 'Lifetime, such as 8h or 30d', '90d')
    .option('--replace', 'Revoke an existing grant of that name first')
    .option('-o, --output <file>', 'Write it to this new file, readable by its owner only (default: print it)')
    .action((name: string, flags: GrantFlags) => grant(name, flags, context));
  addConnectionOptions(command.command('list').alias('ls').description('List the grants')).action(
    (flags: ConnectionFlags) => list(flags, context),
  );
  addConnectionOptions(command.command('revoke').description('End a grant at once'))
    .argument('<name>', 'The grant')
    .action(async (name: string, flags: ConnectionFlags) => {
      const { client } = await connect(flags, context);
      if (!(await revokeGrant(client, checked(name)))) throw new CliError(`there is no grant ${name}`);
      context.stdout.write(`The access of ${name} is revoked.\n`);
    });
}

function checked(name: string): string {
  if (dns1123Label(name).length === 0 && name !== 'default') return name;
  throw new UsageError(`${JSON.stringify(name)} cannot name a grant: use lowercase letters, digits and "-"`);
}

function grantOf(name: string, flags: GrantFlags): Grant {
  const { project = [], allProjects, view, privileged } = flags;
  if (project.length === 0 && !allProjects) throw new UsageError('name projects with --project, or use --all-projects');
  if (allProjects && !view && !privileged)
    throw new UsageError('who may deploy to all namespaces can take over the cluster: add --privileged, or --view');
  const namespaces = [...new Set(project.map(objectName))];
  if (project.includes('')) throw new UsageError('--project must not be empty');
  const common = { name: checked(name), right: view ? 'view' : 'deploy', namespaces } as const;
  const build = buildOf(flags, undefined);
  if (!build) return common;
  const { node, ...buildLimits } = build;
  return { ...common, builder: node, buildLimits };
}

function lifeOf(text: string): number {
  const lifeMs = parseDuration(text);
  if (lifeMs !== undefined && lifeMs >= LEAST_LIFE_MS && lifeMs <= 9_999 * DAY_MS) return lifeMs;
  throw new UsageError(`--expires: "${text}" is not a duration of 10m or more, such as 8h or 30d`);
}

async function grant(name: string, flags: GrantFlags, context: CliContext): Promise<void> {
  const wanted = grantOf(name, flags);
  const lifeMs = lifeOf(flags.expires);
  const { output } = flags;
  if (output !== undefined && existsSync(output)) throw new CliError(`${output} exists: name a new file`);
  const { client } = await connect(flags, context);
  const cluster = await clusterEntryOf(client, flags, context);
  if (!flags.replace && (await listGrants(client)).some((one) => one.name === name))
    throw new CliError(`${name} has access already: add --replace to end that, and to make a new kubeconfig`);
  if (flags.build !== undefined) await checkBuilder(client, flags.build, context);
  const open = await checkNamespaces(client, wanted.namespaces);
  // The old kubeconfig must not end unless the new one can be saved.
  if (output !== undefined) await changeKubeconfig(output, () => ({})).then(() => rm(output));
  if (wanted.right === 'deploy' && !flags.privileged) await confineAll(open, flags, context);
  await revokeGrant(client, name);
  const { token, expires } = await createGrant(client, wanted, lifeMs, context.clock.nowMs());
  const user = `${name}@${cluster.name}`;
  const [namespace] = wanted.namespaces;
  const content: Content = {
    apiVersion: 'v1',
    kind: 'Config',
    clusters: [cluster],
    users: [{ name: user, user: { token } }],
    contexts: [{ name: user, context: { cluster: cluster.name, user, ...(namespace && { namespace }) } }],
    'current-context': user,
  };
  if (output === undefined) context.stdout.write(kubeconfigText(content));
  else await changeKubeconfig(output, () => content);
  const what = wanted.namespaces.join(', ') || 'all projects';
  context.stderr.write(`${name} may ${wanted.right} ${what} until ${expires}${output ? `, with ${output}` : ''}.\n`);
}

/** Changes no namespace unless all can be confined. */
async function confineAll(namespaces: readonly string[], flags: ConnectionFlags, context: CliContext): Promise<void> {
  const warnings: string[] = [];
  const { client } = await connect(flags, context, { onWarning: (text) => warnings.push(text) });
  for (const name of namespaces) await tryConfining(client, name);
  // The API also warns of other things, such as peers that are away.
  if (warnings.some((text) => text.includes('existing pods')))
    throw new CliError(
      `these pods could not start again if the project were confined:\n  ${warnings.join('\n  ')}\n` +
        'Change them, or add --privileged if the holder may be root on every node',
    );
  for (const name of namespaces) await confine(client, name);
}

/** It names all peers, so that it works on a machine that has never reached the first. */
async function clusterEntryOf({ connection }: HttpClient, flags: ConnectionFlags, context: CliContext) {
  const response = await connection.stream({ path: '/version', headers: { [PEERS_HEADER]: '?' } });
  const peers = parsePeers(response.resume().headers[PEERS_HEADER]);
  if (!peers) throw new CliError('the server does not name the peers of its cluster');
  const { server, ca, serverName } = credentialsFor(flags, context);
  const cluster = {
    server,
    ...(ca !== undefined && { 'certificate-authority-data': Buffer.from(ca).toString('base64') }),
    ...(serverName !== undefined && { 'tls-server-name': serverName }),
    extensions: [{ name: PEERS_EXTENSION, extension: peers }],
  };
  return { name: clusterNameOf(peers.cluster), cluster };
}

async function list(flags: ConnectionFlags, context: CliContext): Promise<void> {
  const grants = await listGrants((await connect(flags, context)).client);
  if (grants.length === 0) return void context.stderr.write('No grants found: make one with `skein access grant`.\n');
  const rows = grants.map(({ name, right, projects, expires }) => [
    name,
    right,
    projects.join() || '<none>',
    Date.parse(expires) <= context.clock.nowMs() ? `${expires} (expired)` : expires,
  ]);
  context.stdout.write(columns([['NAME', 'MAY', 'PROJECTS', 'EXPIRES'], ...rows]));
}
