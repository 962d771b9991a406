/** NFS exports, mounted for each pod below its own directory. */
import { mkdir } from 'node:fs/promises';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import type { NFSVolumeSource } from '../../api/types/core-v1.js';
import { mountArguments, nfsSource, parseMountOptions } from '../mount-arguments.js';
import { isMountPoint } from '../../platform/host/mounts.js';
import { VolumeError } from '../volume-error.js';

/** A server that does not answer must not hold the pod's worker for ever. */
const TIMEOUT_MS = 90_000;

const PROBE_MS = 10_000;

/** The wait is another program's, because a hard mount would keep a thread of the agent until the server is back. */
export const answers = async (command: Command, target: string): Promise<boolean> =>
  (await command.run('stat', ['--file-system', '--', target], { timeoutMs: PROBE_MS })).code !== -1;

/**
 * Fails the requests that wait in a hard mount, with the writes in them, so that its killed users can exit. Only a
 * forced unmount does that. It is done to a copy of the mount, so that it can be repeated.
 */
export async function failRequests(command: Command, target: string): Promise<void> {
  const umount = ['umount', '--force', '--no-canonicalize', '--internal-only', '--', target];
  await command.run('unshare', ['--mount', ...umount]);
}

export async function mountNfs(
  command: Command,
  { server, path, readOnly }: NFSVolumeSource,
  mountOptions: readonly string[],
  target: string,
): Promise<string> {
  if (await isMountPoint(target)) return target;
  const options = parseMountOptions([...mountOptions, ...(readOnly ? ['ro'] : [])]);
  const args = mountArguments('nfs', options, nfsSource(server, path), target);
  await mkdir(target, { recursive: true });
  try {
    await runOrThrow(command, 'mount', args, { timeoutMs: TIMEOUT_MS });
  } catch (error) {
    const text = error instanceof Error ? error.message : String(error);
    throw new VolumeError(`mount failed: ${text}`, { cause: error });
  }
  return target;
}
