/**
 * kubeconfig files: clusters, users and contexts, with certificates inline or in files beside it. Several files merge
 * as kubectl merges `$KUBECONFIG`: the first to define a name wins. But a context is refused if its name, or that of
 * its cluster, means two clusters.
 */
import { dirname, resolve } from 'node:path';
import { PEERS_EXTENSION, peersFrom, type Peers } from '../api/skein/client-failover.js';
import { SHARED_CONTEXT } from '../api/previous-release.js';
import { SHARED_NAMES } from '../api/skein/cluster-name.js';
import { readTextFile } from '../base/text.js';
import type { ExecPlugin } from './exec-plugin.js';
import { CliError, systemText } from './failure.js';
import { isRecord } from '../base/is-record.js';
import { parseYaml } from '../base/yaml.js';
import { isSameCluster, type ClusterEntry } from './same-cluster.js';

/** What a client needs to connect to a cluster as a user. PEM texts are decoded, and files are read. */
export interface Credentials {
  readonly server: string;
  readonly namespace: string;
  readonly ca?: string;
  readonly cert?: string;
  readonly key?: string;
  readonly token?: string;
  /** Gives the credential; not run yet. */
  readonly exec?: ExecPlugin;
  readonly serverName?: string;
  readonly insecureSkipTlsVerify?: boolean;
  /** The cluster's peers when the file was written. */
  readonly peers?: Peers;
}

type Fields = Readonly<Record<string, unknown>>;

interface Entry {
  readonly fields: Fields;
  /** The directory that relative paths start from. */
  readonly dir: string;
}

interface Entries {
  readonly clusters: ReadonlyMap<string, Entry>;
  readonly users: ReadonlyMap<string, Entry>;
  readonly contexts: ReadonlyMap<string, Entry>;
  readonly currentContext: string;
}

export interface Kubeconfig extends Entries {
  /** What each file says by itself. */
  readonly parts: readonly (Entries & { readonly file: string })[];
}

const textOf = (value: unknown): string | undefined => (typeof value === 'string' && value !== '' ? value : undefined);

/** Reads and merges files. Throws a {@link CliError} for one that cannot be read or is no kubeconfig. */
export function readKubeconfig(files: readonly string[]): Kubeconfig {
  const parts = files.map((file) => {
    const content = readFile(file);
    const dir = dirname(resolve(file));
    return {
      file,
      clusters: collect(content['clusters'], 'cluster', dir),
      users: collect(content['users'], 'user', dir),
      contexts: collect(content['contexts'], 'context', dir),
      currentContext: textOf(content['current-context']) ?? '',
    };
  });
  const merged = (list: 'clusters' | 'users' | 'contexts') => {
    const entries = new Map<string, Entry>();
    for (const [name, entry] of parts.flatMap((part) => [...part[list]]))
      if (!entries.has(name)) entries.set(name, entry);
    return entries;
  };
  return {
    parts,
    clusters: merged('clusters'),
    users: merged('users'),
    contexts: merged('contexts'),
    currentContext: parts.find(({ currentContext }) => currentContext !== '')?.currentContext ?? '',
  };
}

function readFile(file: string): Fields {
  let content: unknown;
  try {
    content = parseYaml(readTextFile(file));
  } catch (cause) {
    throw new CliError(`error loading config file "${file}": ${systemText(cause)}`, 1, { cause });
  }
  if (content === null || content === undefined) return {};
  if (!isRecord(content) || (content['kind'] !== undefined && content['kind'] !== 'Config')) {
    throw new CliError(`error loading config file "${file}": it is not a kubeconfig`);
  }
  return content;
}

function collect(list: unknown, key: string, dir: string): Map<string, Entry> {
  const into = new Map<string, Entry>();
  if (!Array.isArray(list)) return into;
  for (const item of list as unknown[]) {
    if (!isRecord(item)) continue;
    const name = textOf(item['name']);
    if (name === undefined || into.has(name)) continue;
    const fields = item[key];
    into.set(name, { fields: isRecord(fields) ? fields : {}, dir });
  }
  return into;
}

/** The context that `--context` means. `skein` is short for the one that every agent's kubeconfig has. */
export function chosenContext({ contexts, currentContext }: Kubeconfig, asked: string | undefined): string {
  const isShort = asked === SHARED_NAMES.cluster && !contexts.has(asked) && contexts.has(SHARED_CONTEXT);
  return isShort ? SHARED_CONTEXT : (asked ?? currentContext);
}

/** Where a context leads, for display. What is missing is empty. */
export function targetOf({ contexts, clusters }: Entries, contextName: string) {
  const fields = contexts.get(contextName)?.fields;
  const cluster = textOf(fields?.['cluster']) ?? '';
  const server = textOf(clusters.get(cluster)?.fields['server']) ?? '';
  return { cluster, server, namespace: textOf(fields?.['namespace']) ?? 'default' };
}

function clusterEntry(name: string, entry: Entry): ClusterEntry {
  const server = textOf(entry.fields['server']);
  try {
    return { name, server, ca: pemOf(entry, 'certificate-authority') };
  } catch (error) {
    // A CA file that is gone matters only if its entry is used.
    if (error instanceof CliError) return { name, server, ca: undefined };
    throw error;
  }
}

/** Why it is uncertain which cluster a context means; undefined if the files agree. */
export function ambiguityOf(config: Kubeconfig, contextName: string): string | undefined {
  const conflict = (what: string, clusterIn: (part: Entries) => string | undefined) => {
    const [first, ...others] = config.parts.flatMap((part) => {
      const name = clusterIn(part);
      const entry = name === undefined ? undefined : (part.clusters.get(name) ?? config.clusters.get(name));
      return name !== undefined && entry ? [{ file: part.file, ...clusterEntry(name, entry) }] : [];
    });
    const other = first && others.find((one) => !isSameCluster(first, one));
    return other && `${what} means one cluster in ${first.file} and another in ${other.file}`;
  };
  const { cluster } = targetOf(config, contextName);
  const found =
    conflict(`the context "${contextName}"`, (part) => textOf(part.contexts.get(contextName)?.fields['cluster'])) ??
    conflict(`the cluster name "${cluster}"`, (part) => (part.clusters.has(cluster) ? cluster : undefined));
  const remedy = 'choose one file with --kubeconfig, or get files with unique names from `skein kubeconfig`';
  return found && `${found}: ${remedy}`;
}

/** The server and identity of a context; the current one unless named. Throws a {@link CliError}. */
export function credentialsOf(config: Kubeconfig, contextName = config.currentContext): Credentials {
  const cluster = clusterOf(config, contextName);
  const userName = textOf(config.contexts.get(contextName)?.fields['user']) ?? '';
  const user = config.users.get(userName);
  if (userName && !user) throw new CliError(`user "${userName}" does not exist`);
  return { ...cluster, ...(user ? identityOf(user, userName) : {}) };
}

/** The server of a context, without its user. Throws a {@link CliError}. */
export function clusterOf(config: Kubeconfig, contextName: string): Credentials {
  if (contextName === '') throw new CliError('the kubeconfig has no current-context');
  const context = config.contexts.get(contextName);
  if (!context) throw new CliError(`context "${contextName}" does not exist`);
  const ambiguity = ambiguityOf(config, contextName);
  if (ambiguity !== undefined) throw new CliError(ambiguity);
  const clusterName = textOf(context.fields['cluster']) ?? '';
  const cluster = config.clusters.get(clusterName);
  if (!cluster) throw new CliError(`cluster "${clusterName}" does not exist`);
  const server = textOf(cluster.fields['server']);
  if (server === undefined) throw new CliError(`cluster "${clusterName}" has no server`);
  const serverName = textOf(cluster.fields['tls-server-name']);
  const ca = pemOf(cluster, 'certificate-authority');
  const written = collect(cluster.fields['extensions'], 'extension', cluster.dir).get(PEERS_EXTENSION)?.fields;
  const peers = peersFrom(written?.['cluster'], written?.['servers']);
  return {
    ...(peers && { peers }),
    server,
    namespace: textOf(context.fields['namespace']) ?? 'default',
    ...(ca === undefined ? {} : { ca }),
    ...(serverName === undefined ? {} : { serverName }),
    ...(cluster.fields['insecure-skip-tls-verify'] === true ? { insecureSkipTlsVerify: true } : {}),
  };
}

function identityOf(user: Entry, name: string): Pick<Credentials, 'cert' | 'key' | 'token' | 'exec'> {
  const { exec } = user.fields;
  if (isRecord(exec)) return { exec: { fields: exec, dir: user.dir } };
  for (const unsupported of ['auth-provider', 'username']) {
    if (user.fields[unsupported] !== undefined) {
      throw new CliError(
        `user "${name}" signs in by "${unsupported}", which is not supported: use a certificate, a token or a credential plugin`,
      );
    }
  }
  const cert = pemOf(user, 'client-certificate');
  const key = pemOf(user, 'client-key');
  const tokenFile = textOf(user.fields['tokenFile']);
  const token =
    tokenFile === undefined ? textOf(user.fields['token']) : readCredential(resolve(user.dir, tokenFile)).trim();
  if ((cert === undefined) !== (key === undefined)) {
    throw new CliError(`user "${name}" needs both client-certificate and client-key`);
  }
  return {
    ...(cert === undefined || key === undefined ? {} : { cert, key }),
    ...(token === undefined ? {} : { token }),
  };
}

/** The `…-data` field decoded, or the file's content. Inline wins, as with kubectl. */
function pemOf({ fields, dir }: Entry, key: string): string | undefined {
  const inline = textOf(fields[`${key}-data`]);
  if (inline !== undefined) return Buffer.from(inline, 'base64').toString('utf8');
  const file = textOf(fields[key]);
  return file === undefined ? undefined : readCredential(resolve(dir, file));
}

function readCredential(file: string): string {
  try {
    return readTextFile(file);
  } catch (cause) {
    throw new CliError(`unable to read ${file}: ${systemText(cause)}`, 1, { cause });
  }
}
