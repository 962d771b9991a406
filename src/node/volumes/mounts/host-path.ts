/** Directories, files and devices of the host, checked or created according to the type of a `hostPath`. */
import { open, stat } from 'node:fs/promises';
import { makeDirectories } from '../../../base/directories.js';
import { fallBackOn } from '../../../base/expected-errors.js';
import type { HostPathVolumeSource } from '../../../api/types/core-v1.js';
import { VolumeError } from '../volume-error.js';

export async function hostPath({ path, type = '' }: HostPathVolumeSource): Promise<string> {
  if (path.split('/').includes('..')) throw new VolumeError(`invalid HostPath "${path}": must not contain '..'`);
  if (path === '' || path.includes('\0')) throw new VolumeError(`invalid HostPath ${JSON.stringify(path)}`);
  const found = await stat(path).catch(fallBackOn(['ENOENT', 'ENOTDIR', 'EACCES'], undefined));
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
