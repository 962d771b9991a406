/** Directories for the files of a restore while it runs. */
import { mkdir, mkdtemp } from 'node:fs/promises';
import { join } from 'node:path';
import { runOrThrow } from '../../../platform/host/command.js';
import type { PipedDeps } from '../../../platform/host/piped-command.js';

export async function inScratch<T>(
  { command, scratch }: PipedDeps,
  use: (directory: string) => Promise<T>,
): Promise<T> {
  await mkdir(scratch, { recursive: true, mode: 0o700 });
  const directory = await mkdtemp(join(scratch, 'restore-'));
  try {
    return await use(directory);
  } finally {
    await removeTree(command, directory);
  }
}

/** Unlike Node's `rm`, this copes with any depth and number of files. */
export async function removeTree(command: PipedDeps['command'], directory: string): Promise<void> {
  await runOrThrow(command, 'rm', ['-rf', '--', directory], { timeoutMs: 3_600_000, disk: directory });
}
