/** NFS exports, mounted for each pod below its own directory. */
import { mkdir, readFile } from 'node:fs/promises';
import { isIPv6 } from 'node:net';
import { runOrThrow, type Command } from '../../../host/command.js';
import type { NFSVolumeSource } from '../../../api/types/core-v1.js';
import { VolumeError } from '../payloads.js';

/** A server that does not answer must not hold the pod's worker for ever. */
const TIMEOUT_MS = 90_000;

export async function mountNfs(
  command: Command,
  { server, path, readOnly }: NFSVolumeSource,
  mountOptions: readonly string[],
  target: string,
): Promise<string> {
  const mounts = await readFile('/proc/self/mounts', 'utf8');
  if (mounts.split('\n').some((line) => line.split(' ')[1] === target.replaceAll(' ', '\\040'))) return target;
  await mkdir(target, { recursive: true });
  const options = [...mountOptions, ...(readOnly ? ['ro'] : [])];
  const host = isIPv6(server) ? `[${server}]` : server;
  const args = ['-t', 'nfs', ...(options.length > 0 ? ['-o', options.join(',')] : []), '--', `${host}:${path}`, target];
  try {
    await runOrThrow(command, 'mount', args, { timeoutMs: TIMEOUT_MS });
  } catch (error) {
    const text = error instanceof Error ? error.message : String(error);
    throw new VolumeError(`mount failed: ${text}`, { cause: error });
  }
  return target;
}
