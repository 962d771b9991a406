/** Lets containers use the volumes of the pool on a machine with SELinux. */
import { existsSync } from 'node:fs';
import type { Command } from '../../platform/host/command.js';

const TIMEOUT_MS = 30 * 60_000;

/**
 * Gives all files the label that every container may use. The runtime's own relabeling would lock out the other pods of
 * the claim. It runs for each pod, because files may have come from a copy or an archive.
 *
 * A failure does not stop the pod: the policy may lack the type, and then no runtime confines containers with it.
 */
export async function shareWithContainers(command: Command, path: string): Promise<void> {
  if (!existsSync('/sys/fs/selinux/enforce')) return;
  const args = ['--recursive', '--no-dereference', '--type=container_file_t', '--range=s0', '--', path];
  await command.run('chcon', args, { timeoutMs: TIMEOUT_MS, disk: path });
}
