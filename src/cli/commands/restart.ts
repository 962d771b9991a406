/** `skein restart`: replaces the pods of Compose services as an update would. */
import type { Command } from 'commander';
import { restart } from '../../compose/deploy/commands/lifecycle.js';
import { acceptOption, addProjectOptions, stopTimeOption } from '../compose/project-flags.js';
import { lifecycleAction } from '../compose/session.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description(
      'Replace the containers of Compose services, and wait until they are healthy. Only edits of mounted files are applied. With -p, no file is needed.',
    )
    .argument('[services...]', 'The services (default: all but those that run to completion)')
    .option('--timeout <duration>', 'How long services may take to become healthy', '5m')
    .addOption(acceptOption())
    .option('--discard-container-data', 'Delete containers although they hold data that is in no volume')
    .addOption(stopTimeOption());
  addConnectionOptions(command).action(lifecycleAction(restart, context));
}
