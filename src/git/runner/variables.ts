/** A project's variables, and the files of variables that it sees in place of those in Git. Pure. */
import { posix } from 'node:path';
import { variablesIn, variablesKey } from '../../api/skein/git-variables.js';
import { decodeText } from '../../base/text.js';
import { sopsFormatOf } from '../../compose/read/sops-format.js';
import { contentOf, withheldError, type Directory, type Entry, type File, type TreeFiles } from '../repository/tree.js';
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
/** Not `.env.example`, and not `env.js`. */
const isEnvFile = (name: string) => name.endsWith('.env') || /^\.env\.(local|prod|production)(\.local)?$/.test(name);

/** What a preview can decrypt was encrypted for it. */
const hasPlainValues = ({ content, secrets, error, isForPreview }: File) =>
  !isForPreview && !secrets && error === undefined && content.length > 0 && !sopsFormatOf(content);

/**
 * `.env.preview` takes the place of `.env`, and `db.env.preview` that of `db.env`, however they are used. A file of
 * variables that nothing replaces fails the preview if it is read.
 */
export function withPreviewFiles({ entries }: Directory): Directory {
  const replaced = new Map<string, Entry>();
  for (const [name, entry] of entries) {
    const isWithheld = isEnvFile(name) && (entry.kind === 'link' || (entry.kind === 'file' && hasPlainValues(entry)));
    if (isWithheld) replaced.set(name, { kind: 'file', mode: 0o644, content: Buffer.alloc(0), isWithheld });
    else replaced.set(name, entry.kind === 'directory' ? withPreviewFiles(entry) : entry);
  }
  for (const [name, entry] of entries) {
    const original = name.slice(0, -PREVIEW.length);
    if (!name.endsWith(PREVIEW) || original === '' || entry.kind === 'directory') continue;
    replaced.set(original, entry.kind === 'file' ? { ...entry, isForPreview: true } : entry);
  }
  return { kind: 'directory', entries: replaced };
}

/** An `env_file` has variables, whatever its name. */
export function refuseProductionValues(files: TreeFiles, path: string): void {
  const { entry, realPath = path } = files.find(path) ?? {};
  if (entry?.kind === 'file' && hasPlainValues(entry) && !realPath.endsWith(PREVIEW) && !files.find(path + PREVIEW))
    throw withheldError(posix.relative(files.top, path));
}
