/** Environment variables from a file in one of the pod's `emptyDir` volumes (`fileKeyRef`, KEP-3721). */
import { createReadStream } from 'node:fs';
import { realpath } from 'node:fs/promises';
import { join, relative } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { decodeText } from '../../base/text.js';
import { PinnedFile } from '../../volumes/pinned-file.js';
import { relativeSegments } from '../../volumes/safe-paths.js';

const MAX_FILE_BYTES = 1 << 20;

/**
 * The value of the first line `KEY='value'`. A value is literal and may span lines; blank lines and those that begin
 * with `#` are skipped. Errors name the line and never its text, which may be a secret.
 */
export function valueInEnvFile(text: string, key: string): string | undefined {
  const invalid = (at: number, why: string) =>
    new Error(`invalid environment variable format at line ${text.slice(0, at).split('\n').length}: ${why}`);
  const endOfLine = (from: number) => {
    const end = text.indexOf('\n', from);
    return end < 0 ? text.length : end;
  };
  const isEmpty = (rest: string) => rest.trim() === '' || rest.trimStart().startsWith('#');
  for (let at = 0; at < text.length; at = endOfLine(at) + 1) {
    const line = text.slice(at, endOfLine(at));
    if (isEmpty(line)) continue;
    const equals = line.indexOf('=');
    const name = line.slice(0, Math.max(0, equals)).trimStart();
    if (name === '' || name !== name.trimEnd()) throw invalid(at, "expected NAME='value'");
    let value = '';
    if (line[equals + 1] === "'") {
      const closing = text.indexOf("'", at + equals + 2);
      if (closing < 0) throw invalid(at, 'unclosed single quote');
      value = text.slice(at + equals + 2, closing);
      if (!isEmpty(text.slice(closing + 1, endOfLine(closing))))
        throw invalid(closing, 'unexpected content after the closing quote');
      at = closing;
    } else if (line.slice(equals + 1).trim() !== '') throw invalid(at, 'the value must be enclosed in single quotes');
    if (name === key) return value;
  }
  return undefined;
}

/** Undefined when there is no such file. Containers may change the volume meanwhile: no link leads out of it. */
export async function readEnvFile(volumePath: string, path: string): Promise<string | undefined> {
  const root = await realpath(volumePath);
  const resolved = await realpath(join(root, path)).catch((error: NodeJS.ErrnoException) =>
    error.code === 'ENOENT' ? undefined : Promise.reject(error),
  );
  if (resolved === undefined) return undefined;
  const segments = relativeSegments(relative(root, resolved));
  if (!segments) throw new Error('the path leads out of the volume');
  let file = await PinnedFile.open(root);
  try {
    for (const name of segments) {
      const parent = file;
      file = await parent.child(name);
      await parent.close();
      if (file.stats.isSymbolicLink()) throw new Error('the path changed while it was read');
    }
    if (!file.stats.isFile()) throw new Error('it is not a regular file');
    return decodeText(await readAtMost(file));
  } finally {
    await file.close();
  }
}

async function readAtMost(file: PinnedFile): Promise<Buffer> {
  const bytes = await buffer(createReadStream(file.path, { end: MAX_FILE_BYTES }));
  if (bytes.length > MAX_FILE_BYTES) throw new Error('it is larger than 1 MiB');
  return bytes;
}
