/**
 * Puts a set of files into a directory so that readers see all of the old or all of the new: the files live in a
 * timestamped directory that `..data` points to, and one rename swaps the link. User-visible names are links through
 * `..data`, as containers of Kubernetes know them.
 */
import {
  chmod,
  chown,
  lstat,
  mkdir,
  mkdtemp,
  readdir,
  readFile,
  readlink,
  rename,
  rm,
  symlink,
  writeFile,
} from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { fallBackOn, unlessMissing } from '../../base/expected-errors.js';
import { relativeSegments } from '../safe-paths.js';

export interface FilePayload {
  readonly data: Uint8Array;
  readonly mode: number;
  /** The numeric user it is given to, where this process may (root). */
  readonly user?: number;
}

const DATA = '..data';
const NEW_DATA = '..data_tmp';

/** What this process takes from the modes of new files. */
const MASK = process.umask();

/** Writes a file that has this very mode afterwards; one that was there has it already. */
export async function writeWithMode(
  path: string,
  data: Uint8Array | string,
  mode: number,
  flush = false,
): Promise<void> {
  await writeFile(path, data, { mode, flush });
  if ((mode & MASK) !== 0) await chmod(path, mode);
}

export class PayloadPathError extends Error {
  readonly code = 'ERR_PAYLOAD_PATH';
}

/**
 * Writes the payload; does nothing when the same is there. Returns whether anything changed. One call at a time. A
 * directory that is known to be empty takes half the work.
 */
export async function writePayload(
  directory: string,
  files: ReadonlyMap<string, FilePayload>,
  { group, isEmpty = false }: { readonly group?: number | undefined; readonly isEmpty?: boolean } = {},
): Promise<boolean> {
  const payload = new Map([...files].map(([path, file]) => [cleanPath(path), file]));
  const old = isEmpty
    ? undefined
    : await readlink(join(directory, DATA)).catch(fallBackOn(['ENOENT', 'EINVAL'], undefined));
  if (old !== undefined && (await same(join(directory, old), payload))) return false;
  const fresh = await mkdtemp(`${directory}/..`);
  await chmod(fresh, 0o755);
  await Promise.all([...payload].map(([path, file]) => writeOne(join(fresh, path), path.includes('/'), file, group)));
  const tops = new Set([...payload.keys()].map((path) => path.split('/')[0] ?? path));
  if (isEmpty) {
    await symlink(fresh.slice(directory.length + 1), join(directory, DATA));
    await Promise.all([...tops].map((top) => symlink(join(DATA, top), join(directory, top))));
    return true;
  }
  await rm(join(directory, NEW_DATA), { force: true });
  await symlink(fresh.slice(directory.length + 1), join(directory, NEW_DATA));
  await rename(join(directory, NEW_DATA), join(directory, DATA));
  for (const top of tops) {
    const link = join(directory, top);
    if (!(await lstat(link).catch(unlessMissing))) await symlink(join(DATA, top), link);
  }
  for (const name of await readdir(directory)) {
    if (!name.startsWith('..') && !tops.has(name)) await rm(join(directory, name), { force: true, recursive: true });
  }
  if (old !== undefined) await rm(join(directory, old), { recursive: true, force: true });
  return true;
}

async function writeOne(
  target: string,
  isDeep: boolean,
  { data, mode, user }: FilePayload,
  group: number | undefined,
): Promise<void> {
  if (isDeep) await mkdir(dirname(target), { recursive: true, mode: 0o755 });
  await writeWithMode(target, data, group === undefined ? mode : mode | ((mode & 0o400) >> 3));
  if (user !== undefined && process.geteuid?.() === 0) await chown(target, user, -1);
  if (group !== undefined) await chown(target, -1, group);
}

function cleanPath(path: string): string {
  const clean = relativeSegments(path)?.join('/') ?? '';
  // Names that begin with two dots are the writer's own.
  if (clean === '' || clean.startsWith('..')) {
    throw new PayloadPathError(`invalid path: must be relative and not contain '..': ${path}`);
  }
  return clean;
}

async function same(directory: string, payload: ReadonlyMap<string, FilePayload>): Promise<boolean> {
  try {
    const present = (await readdir(directory, { recursive: true, withFileTypes: true })).filter((entry) =>
      entry.isFile(),
    );
    if (present.length !== payload.size) return false;
    for (const [path, { data }] of payload) {
      if (!(await readFile(join(directory, path))).equals(data)) return false;
    }
    return true;
  } catch {
    // error-exempt: files that cannot be read are written again, which reports a lasting fault.
    return false;
  }
}
