/** The file in which a shutdown leaves its outcome for the next start. It has one problem in each line. */
import { readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';

export interface ShutdownRecord {
  /** Undefined if the agent did not last stop for a shutdown. */
  read(): Promise<readonly string[] | undefined>;
  write(problems: readonly string[]): Promise<void>;
  remove(): Promise<void>;
}

export function recordIn(dataDir: string): ShutdownRecord {
  const path = join(dataDir, 'last-shutdown');
  return {
    read: () =>
      readFile(path, 'utf8').then(
        (text) => text.split('\n').filter((line) => line !== ''),
        (error: NodeJS.ErrnoException) => (error.code === 'ENOENT' ? undefined : Promise.reject(error)),
      ),
    write: (problems) => writeFile(path, problems.map((problem) => `${problem}\n`).join(''), { flush: true }),
    remove: () => rm(path, { force: true }),
  };
}
