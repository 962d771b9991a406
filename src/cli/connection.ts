/**
 * Which server a command talks to, and as whom: flags, then `$KUBECONFIG`, then this node's own, then `~/.kube/config`.
 */
import { closeSync, existsSync, openSync } from 'node:fs';
import { basename, delimiter, join } from 'node:path';
import type { Command } from 'commander';
import { HttpClient, type HttpClientOptions } from '../client/http-client.js';
import type { PeerFailover } from '../client/peer-failover.js';
import type { CliContext } from './context.js';
import { runExecPlugin } from './exec-plugin.js';
import { CliError } from './failure.js';
import {
  chosenContext,
  credentialsOf,
  readKubeconfig,
  targetOf,
  type Credentials,
  type Kubeconfig,
} from './kubeconfig.js';
import { failoverFor } from './known-peers.js';
import { printable } from './printers/printable.js';

export const DEFAULT_DATA_DIR = '/var/lib/skein';
/** What a founding or joining agent writes into its data directory. */
export const ADMIN_KUBECONFIG = 'admin.kubeconfig';

export interface ConnectionFlags {
  readonly kubeconfig?: string;
  readonly context?: string;
  readonly server?: string;
  readonly dataDir?: string;
}

export interface Connected {
  readonly client: HttpClient;
  /** The namespace of the context. */
  readonly namespace: string;
}

/** Commands and subcommands that only read. Any other says which cluster it is about to change. */
const READING = new Set('get describe logs ls list ps status history diff ui version'.split(' '));
/** The runs of commands that have yet to say it. */
const unannounced = new WeakSet<CliContext>();

/** Call this before a command's action. */
export function beginCommand(name: string, context: CliContext): void {
  if (!READING.has(name)) unannounced.add(context);
}

export function addConnectionOptions(command: Command): Command {
  return command
    .option(
      '--kubeconfig <file>',
      'Kubeconfig file (default: $KUBECONFIG, then the data directory, then ~/.kube/config)',
    )
    .option('--context <name>', 'Kubeconfig context to use')
    .option(
      `${command.options.some(({ short }) => short === '-s') ? '' : '-s, '}--server <url>`,
      'API server URL, overriding the kubeconfig',
    )
    .option(
      '--data-dir <dir>',
      `Data directory of the agent on this machine (default: ${DEFAULT_DATA_DIR}; SKEIN_DATA_DIR)`,
    );
}

/** The data directory by flag, environment and default. */
export const dataDirOf = ({ dataDir }: { readonly dataDir?: string }, { env }: CliContext): string =>
  dataDir ?? (env['SKEIN_DATA_DIR'] || DEFAULT_DATA_DIR);

/** The kubeconfig files to read, by the order of precedence. Throws when there is none. */
export function kubeconfigFiles(flags: ConnectionFlags, context: CliContext): string[] {
  if (flags.kubeconfig !== undefined) return [flags.kubeconfig];
  const local = join(dataDirOf(flags, context), ADMIN_KUBECONFIG);
  // An explicit data directory selects the cluster.
  if (flags.dataDir !== undefined) {
    const found = look(local);
    if (found === 'readable') return [local];
    throw new CliError(
      found === 'forbidden'
        ? forbiddenText(local)
        : isWorker(flags, context)
          ? WORKER_TEXT
          : `there is no ${local}: is the agent of this data directory running?`,
    );
  }
  const fromEnv = (context.env['KUBECONFIG'] ?? '').split(delimiter).filter((file) => file !== '');
  if (fromEnv.length > 0) {
    const present = fromEnv.filter((file) => existsSync(file));
    // kubectl overlooks missing files of a list, as long as there is one.
    return present.length > 0 ? present : fromEnv.slice(0, 1);
  }
  const found = look(local);
  if (found === 'readable') return [local];
  const own = join(context.homeDir, '.kube', 'config');
  if (existsSync(own)) return [own];
  if (isWorker(flags, context)) throw new CliError(WORKER_TEXT);
  const why = found === 'forbidden' ? forbiddenText(local) : `there is neither ${local} nor ${own}`;
  throw new CliError(`no cluster to talk to: ${why}; name a kubeconfig with --kubeconfig`);
}

const WORKER_TEXT =
  "a worker has no administrator's credentials: run this on a peer, or name a kubeconfig with --kubeconfig";
const isWorker = (flags: ConnectionFlags, context: CliContext) => existsSync(join(dataDirOf(flags, context), 'worker'));

/** The message for a user who may not read one of the agent's files. */
export const forbiddenText = (file: string) => `this user may not read ${file}: use sudo, or a kubeconfig of your own`;

/** A file in a directory that this user may not enter is forbidden, not absent. */
function look(file: string): 'readable' | 'forbidden' | 'absent' {
  try {
    // This avoids access(), which checks the rights of the user who started the process.
    closeSync(openSync(file, 'r'));
    return 'readable';
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    return code === 'EACCES' || code === 'EPERM' ? 'forbidden' : 'absent';
  }
}

/** A script that knows only one cluster gets no line, so that its error output stays empty. */
function announce(config: Kubeconfig, contextName: string, server: string, { stderr }: CliContext): void {
  const isTerminal = 'isTTY' in stderr && stderr.isTTY === true;
  const used = new Set([...config.contexts.keys()].map((name) => targetOf(config, name).cluster));
  if (!isTerminal && used.size < 2) return;
  const { cluster } = targetOf(config, contextName);
  const suffix = contextName === cluster ? '' : ` (context ${contextName})`;
  stderr.write(`${printable(`Cluster: ${cluster} at ${server}${suffix}`)}\n`);
}

/** By run of a command and by context. Its connections move to another peer together. */
const failovers = new WeakMap<CliContext, Map<string, PeerFailover | undefined>>();

function sharedFailover(key: string, credentials: Credentials, context: CliContext): PeerFailover | undefined {
  const known = failovers.get(context) ?? new Map<string, PeerFailover | undefined>();
  failovers.set(context, known);
  if (!known.has(key)) known.set(key, failoverFor(credentials, context));
  return known.get(key);
}

/**
 * Server and identity that the flags mean. The server is another peer if the named one has failed, except that
 * `--server` and an agent's own kubeconfig mean one peer.
 */
export function credentialsFor(
  flags: ConnectionFlags,
  context: CliContext,
): Credentials & { readonly failover?: PeerFailover } {
  const files = kubeconfigFiles(flags, context);
  const config = readKubeconfig(files);
  const contextName = chosenContext(config, flags.context);
  const { exec, ...found } = credentialsOf(config, contextName);
  const cluster = { ...found, server: flags.server ?? found.server };
  if (unannounced.delete(context)) announce(config, contextName, cluster.server, context);
  const credentials = exec ? { ...cluster, ...runExecPlugin(exec, cluster, context) } : cluster;
  if (flags.server !== undefined || files.some((file) => basename(file) === ADMIN_KUBECONFIG)) return credentials;
  const failover = sharedFailover(`${files.join()}\n${contextName}`, credentials, context);
  return failover ? { ...credentials, server: failover.server, failover } : credentials;
}

/** What each run of a command has warned of. It may connect several times. */
const warned = new WeakMap<CliContext, Set<string>>();

function warnOnce(context: CliContext): (text: string) => void {
  const seen = warned.get(context) ?? new Set();
  warned.set(context, seen);
  return (text) => {
    if (!seen.has(text)) context.stderr.write(`Warning: ${text}\n`);
    seen.add(text);
  };
}

/**
 * A client for the cluster that the flags mean. Warnings of the server go to the error output, each once as in
 * kubectl, unless the overrides say otherwise.
 */
export async function connect(
  flags: ConnectionFlags,
  context: CliContext,
  overrides: Partial<HttpClientOptions> = {},
): Promise<Connected> {
  const { namespace, server, ...credentials } = credentialsFor(flags, context);
  const { packageVersion } = await import('../platform/host/package-version.js');
  const options = {
    ...credentials,
    server,
    userAgent: `skein/${packageVersion()}`,
    onWarning: warnOnce(context),
    overloadRetries: 10,
    ...(overrides.server !== undefined && { failover: undefined }),
    ...overrides,
  };
  try {
    return { client: new HttpClient({ clock: context.clock }, options), namespace };
  } catch (cause) {
    const text = cause instanceof Error ? cause.message : String(cause);
    const what =
      cause instanceof TypeError ? `the server "${server}" is not a URL such as https://10.0.0.1:6443` : text;
    throw new CliError(what, 1, { cause });
  }
}
