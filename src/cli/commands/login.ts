/**
 * `skein login`: signs in with the cluster's identity provider, and is the credential plugin that keeps kubectl signed
 * in.
 */
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { Option, type Command } from 'commander';
import { ApiError } from '../../api/errors.js';
import type { SelfSubjectReview } from '../../api/types/authentication-v1.js';
import { rfc3339 } from '../../base/clock.js';
import { isHttpsUrl } from '../../platform/net/https-fetch.js';
import { readTextFile } from '../../base/text.js';
import type { CliContext } from '../context.js';
import { EXEC_API_VERSION, type ExecCredential } from '../exec-plugin.js';
import { CliError, systemText, UsageError } from '../failure.js';
import { changeKubeconfig, kubeconfigPlaces, kubeconfigToWrite, withEntries } from '../kubeconfig-file.js';
import { clusterOf, readKubeconfig } from '../kubeconfig.js';
import type { Flow } from '../login/provider.js';
import { askCluster, expiryMsOf, resume, signIn, type Cluster } from '../login/session.js';
import { TokenCache } from '../login/token-cache.js';
import { printable } from '../printers/printable.js';

interface Flags {
  readonly certificateAuthority?: string;
  readonly kubeconfig?: string;
  readonly context?: string;
  readonly flow: Flow;
  readonly logout?: boolean;
  readonly execCredential?: boolean;
}

/** Contexts that this command names end so. */
const SUFFIX = '-oidc';

export function configure(command: Command, context: CliContext): void {
  command
    .description(
      "Sign in with the cluster's OIDC identity provider, and add a context to the kubeconfig that keeps kubectl and skein signed in.",
    )
    .argument('[server]', 'API server URL, such as https://10.0.0.1:6443 (default: that of the current context)')
    .option('--certificate-authority <file>', "The cluster's CA certificate, with a server URL")
    .option('--kubeconfig <file>', 'Kubeconfig file to change (default: $KUBECONFIG, then ~/.kube/config)')
    .option(
      '--context <name>',
      `Name of the context to add (default: the server's host or the current context, plus ${SUFFIX})`,
    )
    .addOption(
      new Option('--flow <flow>', 'A browser on this machine, or a code to confirm on another device')
        .choices(['auto', 'browser', 'device'])
        .default('auto'),
    )
    .option('--logout', 'Revoke and delete the cached tokens')
    .option('--exec-credential', 'Print a token as an ExecCredential; kubectl runs this')
    .action(async (server: string | undefined, flags: Flags) => {
      if (flags.execCredential) await printCredential(flags, context);
      else await (flags.logout ? logOut : logIn)(targetOf(server, flags, context), flags, context);
    });
}

interface Target {
  readonly cluster: Cluster;
  /** The name of the context, and of its session. */
  readonly name: string;
}

function targetOf(server: string | undefined, flags: Flags, context: CliContext): Target {
  if (server !== undefined) {
    if (!isHttpsUrl(server)) throw new UsageError('the server must be a URL such as https://10.0.0.1:6443');
    const cluster = { server, ca: flags.certificateAuthority && readAuthority(flags.certificateAuthority) };
    return { cluster, name: flags.context ?? new URL(server).host + SUFFIX };
  }
  if (flags.certificateAuthority) throw new UsageError('--certificate-authority needs a server URL');
  const config = readKubeconfig(kubeconfigPlaces(flags.kubeconfig, context).filter((file) => existsSync(file)));
  const from =
    flags.context !== undefined && config.contexts.has(flags.context) ? flags.context : config.currentContext;
  if (from === '') throw new UsageError('name the server, as in `skein login https://10.0.0.1:6443`');
  const { server: known, ca, serverName } = clusterOf(config, from);
  if (!isHttpsUrl(known)) throw new CliError(`the server of context "${from}" does not use https`);
  return {
    cluster: { server: known, ca, serverName },
    name: flags.context ?? (isOurs(config, from) ? from : from + SUFFIX),
  };
}

/** Whether this command wrote the user of that name. */
function isOurs({ users }: ReturnType<typeof readKubeconfig>, name: string): boolean {
  const args = (users.get(name)?.fields['exec'] as { args?: unknown } | undefined)?.args;
  return Array.isArray(args) && args.includes('--exec-credential');
}

function readAuthority(file: string): string {
  try {
    return readTextFile(file);
  } catch (cause) {
    throw new CliError(`cannot read the CA certificate: ${systemText(cause)}`, 1, { cause });
  }
}

async function logIn({ cluster, name }: Target, flags: Flags, context: CliContext): Promise<void> {
  const places = kubeconfigPlaces(flags.kubeconfig, context);
  const config = readKubeconfig(places.filter((file) => existsSync(file)));
  // What is replaced could be the only copy of a key.
  if (!isOurs(config, name) && [config.users, config.clusters, config.contexts].some((list) => list.has(name))) {
    throw new CliError(`the kubeconfig already has "${name}" for something else: choose another name with --context`);
  }
  const session = await signIn(context, cluster, flags.flow, true);
  const user = await whoIs(context, cluster, session.idToken);
  await new TokenCache(context, name, cluster).write(session);
  const [command = 'skein', ...before] = ownCommand(context);
  const args = [...before, 'login', '--exec-credential', `--context=${name}`, `--flow=${flags.flow}`];
  const entries = {
    clusters: {
      server: cluster.server,
      ...(cluster.ca ? { 'certificate-authority-data': Buffer.from(cluster.ca).toString('base64') } : {}),
      ...(cluster.serverName ? { 'tls-server-name': cluster.serverName } : {}),
    },
    users: {
      exec: { apiVersion: EXEC_API_VERSION, command, args, provideClusterInfo: true, interactiveMode: 'IfAvailable' },
    },
    contexts: { ...config.contexts.get(name)?.fields, cluster: name, user: name },
  };
  const file = kubeconfigToWrite(places);
  await changeKubeconfig(file, (content) => withEntries(content, name, entries));
  context.stdout.write(`Signed in as ${printable(user)}. The current context of ${file} is now "${name}".\n`);
}

async function whoIs(context: CliContext, cluster: Cluster, token: string): Promise<string> {
  const call = { method: 'POST', path: '/apis/authentication.k8s.io/v1/selfsubjectreviews', body: '{}' };
  try {
    return (await askCluster<SelfSubjectReview>(context, { ...cluster, token }, call)).status?.userInfo?.username ?? '';
  } catch (cause) {
    if (!(cause instanceof ApiError) || cause.code !== 401) throw cause;
    const text = "the identity provider signed you in, but the cluster's rules refuse your token";
    throw new CliError(`${text}: an administrator finds the reason in the agent's log`, 1, { cause });
  }
}

/** The name on the PATH outlives upgrades; otherwise this very program. On Windows that name is a script. */
function ownCommand({ env }: CliContext): readonly string[] {
  const isOnPath = (env['PATH'] ?? '').split(delimiter).some((folder) => folder && existsSync(join(folder, 'skein')));
  return isOnPath && process.platform !== 'win32'
    ? ['skein']
    : [process.execPath, ...process.execArgv, ...process.argv.slice(1, 2)];
}

async function logOut({ cluster, name }: Target, _flags: Flags, context: CliContext): Promise<void> {
  const cache = new TokenCache(context, name, cluster);
  const session = await cache.read();
  await cache.remove();
  if (session?.refreshToken !== undefined) {
    try {
      const { Provider } = await import('../login/provider.js');
      await (await Provider.discover(context, session.settings)).revoke(session.refreshToken);
    } catch (error) {
      context.stderr.write(`Warning: the refresh token was not revoked: ${printable(systemText(error))}\n`);
    }
  }
  context.stdout.write(session ? `Signed out of "${name}".\n` : `You are not signed in to "${name}".\n`);
}

async function printCredential(flags: Flags, context: CliContext): Promise<void> {
  const { apiVersion, spec } = JSON.parse(context.env['KUBERNETES_EXEC_INFO'] || '{}') as ExecCredential;
  if (spec?.cluster === undefined) {
    throw new UsageError(
      '--exec-credential is for kubectl, with provideClusterInfo: true; run `skein login` to set it up',
    );
  }
  const { server, 'certificate-authority-data': authority, 'tls-server-name': serverName } = spec.cluster;
  const cluster = { server, serverName, ca: authority ? Buffer.from(authority, 'base64').toString() : undefined };
  const cache = new TokenCache(context, flags.context ?? '', cluster);
  let session = await resume(context, cache);
  if (session === undefined) {
    session = await signIn(context, cluster, flags.flow, spec.interactive === true);
    await cache.write(session);
  }
  const status = { token: session.idToken, expirationTimestamp: rfc3339(expiryMsOf(session.idToken)) };
  context.stdout.write(`${JSON.stringify({ apiVersion, kind: 'ExecCredential', status })}\n`);
}
