/** Puts contexts into kubeconfig files and takes them out, as kind does: cluster, user and context have one name. */
import { existsSync } from 'node:fs';
import { chmod, realpath, rename, writeFile } from 'node:fs/promises';
import { delimiter, dirname, join } from 'node:path';
import { parse as parseYaml, stringify } from 'yaml';
import { makeDirectories } from '../base/directories.js';
import { readTextFile } from '../base/text.js';
import type { CliContext } from './context.js';
import { CliError, systemText } from './failure.js';

type Named = { readonly name?: unknown } & Readonly<Record<string, unknown>>;
type Content = Record<string, unknown>;
/** Lists of a kubeconfig, and what an entry of them is called. */
const LISTS = { clusters: 'cluster', users: 'user', contexts: 'context' } as const;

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

const listOf = (content: Content, list: string): readonly Named[] =>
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

/** Replaces a file whole, readable by its owner only. What is no kubeconfig is left alone. */
export async function changeKubeconfig(file: string, change: (content: Content) => Content): Promise<void> {
  try {
    const place = existsSync(file) ? await realpath(file) : file;
    const content = (existsSync(file) ? parseYaml(readTextFile(place)) : undefined) as unknown;
    if (content !== undefined && content !== null && (typeof content !== 'object' || Array.isArray(content))) {
      throw new Error('it is not a kubeconfig');
    }
    await makeDirectories(dirname(place), 0o700);
    await writeFile(`${place}.skein`, stringify(change({ ...content }), { lineWidth: 0 }), {
      mode: 0o600,
      flush: true,
    });
    await chmod(`${place}.skein`, 0o600);
    await rename(`${place}.skein`, place);
  } catch (cause) {
    throw new CliError(`cannot change the kubeconfig ${file}: ${systemText(cause)}`, 1, { cause });
  }
}
