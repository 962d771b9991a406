/**
 * The calls that destroy files in the pool. The trash uses them for data, and the pools for what a crash left half
 * made.
 */
import { lstat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { mountsBelow, removeTree } from '../../platform/host/mounts.js';

/** The prefix of data that is being erased. */
export const GOING = '.going-';
const waitingFor = (disk: string) => ({ timeoutMs: 60_000, disk });
/** The inode number of the root of every btrfs subvolume. */
const SUBVOLUME_INODE = '256';
/** Locks by path: the periodic sweep may encounter an erasure that is still running. */
const turns = new KeyedMutex();

/** Deletes a subvolume, with those that a pod created in it. Nothing happens if there is none. */
export function eraseSubvolume(command: Command, path: string): Promise<void> {
  return turns.take(path, async () => {
    const found = await lstat(path).catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return undefined;
      throw error;
    });
    if (!found) return;
    try {
      await deleteSubvolume(command, path);
    } catch (error) {
      const nested = await subvolumesIn(command, path);
      if (nested.length === 0) throw error;
      for (const one of [...nested, path]) await deleteSubvolume(command, one);
    }
  });
}

/** Lists the deepest first. Anything mounted inside the subvolume is not ours. */
async function subvolumesIn(command: Command, path: string): Promise<string[]> {
  if ((await mountsBelow(path)).length > 0) return [];
  const args = [path, '-depth', '-mindepth', '1', '-type', 'd', '-inum', SUBVOLUME_INODE, '-print0'];
  return (await runOrThrow(command, 'find', args, waitingFor(path))).split('\0').filter((one) => one !== '');
}

/** Also deletes the subvolume's quota group, which would otherwise remain forever. */
async function deleteSubvolume(command: Command, path: string): Promise<void> {
  const id = (await runOrThrow(command, 'btrfs', ['inspect-internal', 'rootid', path], waitingFor(path))).trim();
  await runOrThrow(command, 'btrfs', ['subvolume', 'delete', path], waitingFor(path));
  await command.run('btrfs', ['qgroup', 'destroy', `0/${id}`, dirname(path)], waitingFor(path));
}

/** Nothing happens if there is none. */
export const eraseDirectory = (path: string): Promise<void> => turns.take(path, () => removeTree(path));
