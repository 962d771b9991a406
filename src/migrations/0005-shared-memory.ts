/**
 * On containerd, a pod's shared memory was once a directory in the machine's `/dev/shm`. A pod that has run since gets
 * a link to it in today's place. Removing the pod removes the link, and the next boot the directory.
 */
import { mkdir, readdir, symlink } from 'node:fs/promises';
import { join } from 'node:path';
import { exists, unlessMissing } from '../base/expected-errors.js';
import type { MachinePart } from './migration.js';

export async function linkSharedMemory(dataDir: string, machineDirectory: string): Promise<void> {
  if (!(await exists(join(dataDir, 'runtime', 'containers')))) return;
  const directory = join(dataDir, 'runtime', 'shm');
  for (const name of (await readdir(machineDirectory).catch(unlessMissing)) ?? []) {
    const id = name.slice(name.lastIndexOf('.') + 1);
    // The agent removes the links to the directories of another agent, since it does not know their pods.
    if (!/^skein\..+\.\w+$/.test(name) || (await exists(join(directory, id)))) continue;
    await mkdir(directory, { recursive: true, mode: 0o700 });
    await symlink(join(machineDirectory, name), join(directory, id));
  }
}

export const machine: MachinePart = ({ dataDir }) => linkSharedMemory(dataDir, '/dev/shm');
