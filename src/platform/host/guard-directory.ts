/**
 * The directory of a guard's files. It is a tmpfs, so that deadlines need neither room nor time on a disk. Without the
 * right to mount, it remains a plain directory.
 */
import {
  closeSync,
  constants,
  copyFileSync,
  fstatSync,
  openSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  rmSync,
  statSync,
  utimesSync,
} from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import type { Command } from './command.js';

export const GUARD_PROGRAM = 'skein-guard';
/** In the order of copying: the guard thaws writers that have no deadline. */
const STATE_SUFFIXES = ['.frozen', '.ended', '.hold', '.paused', '.thawing', '.lapsed'];
/** A file takes one page, and only used pages count. */
const MOUNT_OPTIONS = 'size=256m,mode=700,nosuid,nodev';

export const guardDirectoryIn = (dataDir: string): string => join(dataDir, 'volumes', 'guard');

interface Watcher {
  readonly pid: number;
  /** It sees the directory that is mounted now. */
  readonly isCurrent: boolean;
}

/** The guards of this directory. */
export function watchersOf(directory: string): Watcher[] {
  const [path, { dev }] = [realpathSync(directory), statSync(directory)];
  return readdirSync('/proc').flatMap((pid) => {
    try {
      if (!Number(pid) || readlinkSync(`/proc/${pid}/cwd`) !== path) return [];
      const [program = ''] = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
      if (basename(program) !== GUARD_PROGRAM) return [];
      return [{ pid: Number(pid), isCurrent: statSync(`/proc/${pid}/cwd`).dev === dev }];
    } catch {
      // The process has exited, or belongs to another user.
      return [];
    }
  });
}

/** A file that is in both places is newer in the tmpfs. */
export function moveState(from: string, to: string): void {
  const files = readdirSync(from, { withFileTypes: true }).filter((file) => file.isFile());
  for (const { name } of STATE_SUFFIXES.flatMap((suffix) => files.filter((file) => file.name.endsWith(suffix)))) {
    try {
      const { mtime } = statSync(join(from, name));
      copyFileSync(join(from, name), join(to, name), constants.COPYFILE_EXCL);
      utimesSync(join(to, name), mtime, mtime);
    } catch (error) {
      if (!['EEXIST', 'ENOENT'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error;
    }
    try {
      rmSync(join(from, name), { force: true });
    } catch {
      // The disk is read-only. The tmpfs hides the file.
    }
  }
}

/**
 * Mounts the directory if necessary, and calls `start`. Only once that has succeeded, it ends any guard that began
 * before the mount and takes over its files, so the writers always have a guard.
 */
export async function withGuardDirectory<T>(command: Command, directory: string, start: () => Promise<T>): Promise<T> {
  await mkdir(directory, { recursive: true, mode: 0o700 });
  const earlier = [openSync(directory, 'r')];
  try {
    if (process.getuid?.() === 0 && statSync(directory).dev === statSync(dirname(directory)).dev)
      await command.run('mount', ['-t', 'tmpfs', '-o', MOUNT_OPTIONS, GUARD_PROGRAM, directory]);
    const started = await start();
    for (const { pid } of watchersOf(directory).filter(({ isCurrent }) => !isCurrent)) {
      try {
        earlier.push(openSync(`/proc/${pid}/cwd`, 'r'));
        process.kill(pid, 'SIGKILL');
      } catch {
        // It has exited.
      }
    }
    const { dev } = statSync(directory);
    for (const one of earlier) if (fstatSync(one).dev !== dev) moveState(`/proc/self/fd/${one}`, directory);
    return started;
  } finally {
    for (const one of earlier) closeSync(one);
  }
}
