/** Directories, files and devices of the host, checked or created according to the type of a `hostPath`. */
import { open, stat } from 'node:fs/promises';
import { makeDirectories } from '../../base/directories.js';
import { fallBackOn } from '../../base/expected-errors.js';
import { savedPathAround } from '../../api/backups/host-paths.js';
import type { HostPathVolumeSource, Node } from '../../api/types/core-v1.js';
import { VolumeError } from '../volume-error.js';

const statOf = (path: string) => stat(path).catch(fallBackOn(['ENOENT', 'ENOTDIR', 'EACCES'], undefined));

/** A database would initialize an empty directory, and the saved files could then not be loaded. */
async function refuseUnloaded(path: string, node: Node | undefined): Promise<void> {
  const saved = savedPathAround(node, path);
  if (saved === undefined || (await statOf(saved))) return;
  throw new VolumeError(
    `${saved} waits for its files from the backup: run "skein volume load FILE", or create the directory to start without them`,
  );
}

/** @param ownNode is asked only for a path that is missing. */
export async function hostPath(
  { path, type = '' }: HostPathVolumeSource,
  ownNode?: () => Promise<Node | undefined>,
): Promise<string> {
  if (path.split('/').includes('..')) throw new VolumeError(`invalid HostPath "${path}": must not contain '..'`);
  if (path === '' || path.includes('\0')) throw new VolumeError(`invalid HostPath ${JSON.stringify(path)}`);
  const found = await statOf(path);
  if (!found) await refuseUnloaded(path, await ownNode?.());
  const refuse = (what: string) => new VolumeError(`hostPath type check failed: ${path} is not a ${what}`);
  switch (type) {
    case '':
      // Docker refuses a source that does not exist, where upstream's runtimes create a directory.
      if (!found) await makeDirectories(path, 0o755);
      return path;
    case 'DirectoryOrCreate':
      if (!found) await makeDirectories(path, 0o755);
      else if (!found.isDirectory()) throw refuse('directory');
      return path;
    case 'FileOrCreate':
      if (!found) await (await open(path, 'a', 0o644)).close();
      else if (!found.isFile()) throw refuse('file');
      return path;
    case 'Directory':
      if (!found?.isDirectory()) throw refuse('directory');
      return path;
    case 'File':
      if (!found?.isFile()) throw refuse('file');
      return path;
    case 'Socket':
      if (!found?.isSocket()) throw refuse('socket file');
      return path;
    case 'CharDevice':
      if (!found?.isCharacterDevice()) throw refuse('character device');
      return path;
    case 'BlockDevice':
      if (!found?.isBlockDevice()) throw refuse('block device');
      return path;
    default:
      throw new VolumeError(`${String(type)} is an invalid volume type`);
  }
}
