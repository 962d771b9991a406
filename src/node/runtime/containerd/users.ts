/**
 * Resolves the user that a container's program runs as. Names are looked up in the image's own files, without mounting
 * it.
 */
import { readFile } from 'node:fs/promises';
import { resolveUser } from '../container-user.js';
import { RuntimeError, type ProcessUser } from '../runtime.js';
import type { FileSystemMount } from './api.js';
import { findInRootfs, layersOf } from './rootfs.js';

const MAX_FILE_BYTES = 4 << 20;

/** The text of `/etc/NAME`; empty if it is not a regular file. */
async function readTable(layers: readonly string[], name: string): Promise<string> {
  const found = await findInRootfs(layers, `/etc/${name}`);
  if (!found?.stats.isFile()) return '';
  if (found.stats.size > MAX_FILE_BYTES) {
    throw new RuntimeError('ERR_CREATE_CONTAINER', `the image's /etc/${name} is larger than 4 MiB`);
  }
  return readFile(found.path, 'utf8');
}

/** See {@link resolveUser}. */
export async function findUser(
  mounts: readonly FileSystemMount[],
  wanted: string,
  groups: readonly (number | string)[],
  strict = false,
): Promise<ProcessUser> {
  const layers = layersOf(mounts);
  const files = { passwd: await readTable(layers, 'passwd'), group: await readTable(layers, 'group') };
  return resolveUser(files, wanted, groups, strict);
}
