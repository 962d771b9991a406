/** Puts contexts into kubeconfig files and takes them out, as kind does: cluster, user and context have one name. */
import { existsSync, statSync } from 'node:fs';
import { chmod, lchown, realpath, rename, rm, writeFile } from 'node:fs/promises';
import { delimiter, dirname, join } from 'node:path';
import { stringify } from 'yaml';
import { makeDirectories } from '../base/directories.js';
import { isRecord } from '../base/is-record.js';
import { readTextFile } from '../base/text.js';
import { parseYaml } from '../base/yaml.js';
import type { CliContext } from './context.js';
import { CliError, systemText } from './failure.js';

type Named = { readonly name?: unknown } & Readonly<Record<string, unknown>>;
export type Content = Record<string, unknown>;
/** Lists of a kubeconfig, and what an entry of them is called. */
export const LISTS = { clusters: 'cluster', users: 'user', contexts: 'context' } as const;
const OTHER_KEYS = ['apiVersion', 'current-context', 'preferences', 'extensions'];

export interface ContextCredentials {
  readonly server: string;
  /** Base64, as in the file. */
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

/** What an agent's `admin.kubeconfig` holds, for another address of the same server. */
export function credentialsIn(text: string, server: string): ContextCredentials {
  const content = parseYaml(text) as {
    clusters: [{ cluster: Record<string, string> }];
    users: [{ user: Record<string, string> }];
  };
  const [{ cluster }] = content.clusters;
  const [{ user }] = content.users;
  return {
    server,
    ca: cluster['certificate-authority-data'] ?? '',
    cert: user['client-certificate-data'] ?? '',
    key: user['client-key-data'] ?? '',
  };
}

export const listOf = (content: Content, list: string): readonly Named[] =>
  Array.isArray(content[list]) ? (content[list] as Named[]) : [];

/** Pure; the context becomes the current one. */
export function withContext(content: Content, name: string, { server, ca, cert, key }: ContextCredentials): Content {
  return withEntries(content, name, {
    clusters: { server, 'certificate-authority-data': ca },
    users: { 'client-certificate-data': cert, 'client-key-data': key },
    contexts: { cluster: name, user: name },
  });
}

/** Like {@link withContext}, but for any credential. */
export function withEntries(content: Content, name: string, values: Record<keyof typeof LISTS, object>): Content {
  const changed = withoutContext(content, name);
  for (const [list, kind] of Object.entries(LISTS)) {
    changed[list] = [...listOf(changed, list), { name, [kind]: values[list as keyof typeof LISTS] }];
  }
  return { apiVersion: 'v1', kind: 'Config', ...changed, 'current-context': name };
}

export function withoutContext(content: Content, name: string): Content {
  const changed: Content = { ...content };
  for (const list of Object.keys(LISTS)) changed[list] = listOf(content, list).filter((entry) => entry.name !== name);
  if (changed['current-context'] === name) changed['current-context'] = '';
  return changed;
}

/** All files that kubectl would read. */
export function kubeconfigPlaces(flag: string | undefined, { env, homeDir }: CliContext): readonly string[] {
  if (flag !== undefined) return [flag];
  const listed = (env['KUBECONFIG'] ?? '').split(delimiter).filter((file) => file !== '');
  return listed.length > 0 ? listed : [join(homeDir, '.kube', 'config')];
}

/** Where kubectl would write: the first that is there, else the last. */
export const kubeconfigToWrite = (places: readonly string[]): string =>
  places.find((file) => existsSync(file)) ?? places.at(-1) ?? '';

const isKubeconfig = (content: unknown): content is Content =>
  isRecord(content) &&
  (content['kind'] === undefined
    ? Object.keys(content).every((key) => key in LISTS || OTHER_KEYS.includes(key))
    : content['kind'] === 'Config') &&
  Object.keys(LISTS).every((list) => {
    const entries = content[list] ?? [];
    return Array.isArray(entries) && entries.every(isRecord);
  });

const SWITCHES = ['insecure-skip-tls-verify', 'disable-compression', 'provideClusterInfo', 'colors'];

/** kubectl reads YAML 1.1, in which a bare `on` or `no` is a boolean, and refuses a file with one of the wrong type. */
export function kubeconfigText(content: Content): string {
  const typed = (key: string, value: unknown) =>
    SWITCHES.includes(key) && typeof value === 'string' ? /^(?:y|yes|on|true)$/i.test(value) : value;
  return stringify(content, typed, { lineWidth: 0, compat: 'yaml-1.1' });
}

/** Takes kubectl's lock. Where only the file may be written and not its directory, nobody can. */
async function lock(file: string): Promise<AsyncDisposable> {
  const path = `${file}.lock`;
  try {
    await writeFile(path, '', { mode: 0o600, flag: 'wx' });
    return { [Symbol.asyncDispose]: () => rm(path, { force: true }) };
  } catch (cause) {
    const { code = '' } = cause as NodeJS.ErrnoException;
    if (code === 'EEXIST') throw new Error(`another program is changing it; if none is, delete ${path}`, { cause });
    if (!['EACCES', 'EROFS'].includes(code)) throw cause;
    return { [Symbol.asyncDispose]: () => Promise.resolve() };
  }
}

/** Replaces a file whole. It keeps its owner, who alone may read it. What is no kubeconfig is left alone. */
export async function changeKubeconfig(file: string, change: (content: Content) => Content): Promise<void> {
  try {
    const place = existsSync(file) ? await realpath(file) : file;
    await makeDirectories(dirname(place), 0o700);
    await using _ = await lock(file);
    const content: unknown = (existsSync(file) ? parseYaml(readTextFile(place)) : undefined) ?? {};
    if (!isKubeconfig(content)) throw new Error('it is not a kubeconfig');
    await replace(place, kubeconfigText(change({ ...content })));
  } catch (cause) {
    throw new CliError(`cannot change the kubeconfig ${file}: ${systemText(cause)}`, 1, { cause });
  }
}

async function replace(file: string, text: string): Promise<void> {
  const before = statSync(file, { throwIfNoEntry: false });
  const draft = `${file}.skein`;
  try {
    // Under sudo the directory is another user's, so a link that lies there must not be followed.
    await rm(draft, { force: true });
    await writeFile(draft, text, { mode: 0o600, flag: 'wx', flush: true });
    if (before && process.geteuid?.() === 0) await lchown(draft, before.uid, before.gid);
    await rename(draft, file);
  } catch (error) {
    // The file is mounted into a container, or only the file may be written and not its directory.
    const { code = '' } = error as NodeJS.ErrnoException;
    if (existsSync(draft)) await rm(draft);
    if (!before || !['EBUSY', 'EACCES', 'EROFS'].includes(code)) throw error;
    await chmod(file, 0o600);
    await writeFile(file, text, { flush: true });
  }
}
