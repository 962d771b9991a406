/** The calls that destroy files in the pool. The trash uses them for data, and the pools for what a crash left half made. */
import { lstat, readdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { runOrThrow, type Command } from '../../../host/command.js';
import { removeTree } from '../mounts.js';

/** The prefix of data that is being erased. */
export const GOING = '.going-';
const OPTIONS = { timeoutMs: 60_000 };

/** Deletes a subvolume and its quota group, which would stay for ever. Nothing happens if there is none. */
export async function eraseSubvolume(command: Command, path: string): Promise<void> {
  const found = await lstat(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return undefined;
    throw error;
  });
  if (!found) return;
  const id = (await runOrThrow(command, 'btrfs', ['inspect-internal', 'rootid', path], OPTIONS)).trim();
  await runOrThrow(command, 'btrfs', ['subvolume', 'delete', path], OPTIONS);
  await command.run('btrfs', ['qgroup', 'destroy', `0/${id}`, dirname(path)], OPTIONS);
}

/** Nothing happens if there is none. */
export const eraseDirectory = (path: string): Promise<void> => removeTree(path);

/** Completes the erasures of plain directories that a crash interrupted. */
export async function finishErasing(directory: string): Promise<void> {
  for (const name of await readdir(directory)) if (name.startsWith(GOING)) await eraseDirectory(join(directory, name));
}
