/** A project's variables, and the files of variables that it sees in place of those in Git. Pure. */
import { variablesIn, variablesKey } from '../../api/skein/git-variables.js';
import { decodeText } from '../../base/text.js';
import { contentOf, type Directory, type Entry, type TreeFiles } from '../repository/tree.js';
import type { Keys } from '../source.js';

export type Variables = ReadonlyMap<string, string>;

export const storedVariables = (keys: Keys, namespace?: string): Variables =>
  variablesIn(keys[variablesKey(namespace)]);

function lineOf([name, value]: readonly [string, string]): string {
  if (/^[\w./:@+,=-]*$/.test(value)) return `${name}=${value}\n`;
  if (!/['\\\r\n]/.test(value)) return `${name}='${value}'\n`;
  const escaped = value
    .replaceAll(/[\\"$]/g, '\\$&')
    .replaceAll('\n', '\\n')
    .replaceAll('\r', '\\r');
  return `${name}="${escaped}"\n`;
}

const textOf = (variables: Variables) => Array.from(variables, lineOf).join('');

/**
 * Without a file in Git, all the variables are that file. One in Git gets the project's `own` ones. The `shared` ones
 * are those of `--env-file`, which changes no file for `skein up` either.
 */
export function addEnvFile(files: TreeFiles, path: string, shared: Variables, own: Variables): void {
  if (shared.size + own.size === 0) return;
  const entry = files.find(path)?.entry;
  if (!entry) {
    const content = Buffer.from(textOf(new Map([...shared, ...own])));
    files.add(path, { kind: 'file', mode: 0o644, content, secrets: [] });
  } else if (entry.kind === 'file' && entry.error === undefined && own.size > 0) {
    const content = Buffer.from(`${decodeText(contentOf(entry, '.env'))}\n${textOf(own)}`);
    files.add(path, { ...entry, content, secrets: entry.secrets ?? [] });
  }
}

const PREVIEW = '.preview';
const isEnvFile = (name: string) => name.split('.').includes('env');

/** `.env.preview` takes the place of `.env`, and `db.env.preview` that of `db.env`, however they are used. */
export function withPreviewFiles({ entries }: Directory): Directory {
  const replaced = new Map<string, Entry>();
  for (const [name, entry] of entries) replaced.set(name, entry.kind === 'directory' ? withPreviewFiles(entry) : entry);
  for (const [name, entry] of entries) {
    const original = name.slice(0, -PREVIEW.length);
    if (name.endsWith(PREVIEW) && isEnvFile(original) && entry.kind !== 'directory') replaced.set(original, entry);
  }
  return { kind: 'directory', entries: replaced };
}
