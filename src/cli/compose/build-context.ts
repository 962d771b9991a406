/** The user's disk as the source of a build on a node. Files are read while they are sent. */
import { createReadStream, lstatSync, readdirSync, readlinkSync } from 'node:fs';
import { posix } from 'node:path';
import type { TarEntry } from '../../base/tar.js';
import type { BuildFiles, Filter } from '../../compose/build/plan.js';
import { nativePath } from '../../compose/windows-paths.js';
import { diskFiles } from './project.js';

const IS_WINDOWS = process.platform === 'win32';

/** Sockets, pipes and devices are left out. */
function* entriesIn(root: string, filter: Filter, above = ''): Generator<TarEntry> {
  for (const base of readdirSync(nativePath(posix.join(root, above))).sort()) {
    const name = posix.join(above, base);
    const isIgnored = filter.isIgnored(name);
    if (isIgnored && !filter.isSearched(name)) continue;
    const path = nativePath(posix.join(root, name));
    const stats = lstatSync(path);
    // Windows has no bit for programs. Docker Desktop lets every file be run too.
    const header = { name, mode: IS_WINDOWS ? 0o755 : stats.mode & 0o7777, mtime: stats.mtime };
    if (stats.isDirectory()) {
      const inside = [...entriesIn(root, filter, name)];
      if (inside.length > 0 || !isIgnored) yield* [{ ...header, type: 'directory' } as const, ...inside];
    } else if (isIgnored) continue;
    else if (stats.isSymbolicLink()) yield { ...header, type: 'symlink', linkname: readlinkSync(path) };
    else if (stats.isFile()) yield { ...header, content: { size: stats.size, open: () => createReadStream(path) } };
  }
}

export const diskBuildFiles: BuildFiles = {
  files: diskFiles,
  secrets: diskFiles,
  entries: (directory, filter) =>
    diskFiles.stat(directory)?.kind === 'directory' ? [...entriesIn(directory, filter)] : undefined,
  shown: nativePath,
  words: { build: 'a build on a node', place: 'on this machine', otherwise: 'build this image with Docker' },
};
