/** `skein reset`: as `skein uninstall`, but program, service and settings stay for the next cluster. */
import type { Command } from 'commander';
import type { CliContext } from '../context.js';
import { addRemovalOptions, remove, type RemovalFlags } from './uninstall.js';

export function configure(command: Command, context: CliContext): void {
  command.description(
    "Leave the cluster: stop this machine's pods, and delete its data and network. The program and settings are kept.",
  );
  addRemovalOptions(command).action((flags: RemovalFlags) => remove(flags, false, context));
}
