/** `skein start`: undoes `skein stop`. */
import type { Command } from 'commander';
import { start } from '../../compose/deploy/commands/lifecycle.js';
import { addProjectOptions } from '../compose/project-flags.js';
import { lifecycleAction } from '../compose/session.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description('Start stopped Compose services, and wait until they are healthy. With -p, no file is needed.')
    .argument('[services...]', 'The services (default: all but those that have completed)')
    .option('--timeout <duration>', 'How long services may take to become healthy', '5m');
  addConnectionOptions(command).action(lifecycleAction(start, context));
}
