/** `skein stop`: ends the pods of Compose services, and keeps everything else. */
import type { Command } from 'commander';
import { stop } from '../../compose/deploy/commands/lifecycle.js';
import { acceptOption, addProjectOptions, stopTimeOption } from '../compose/project-flags.js';
import { lifecycleAction } from '../compose/session.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description(
      'Stop Compose services until start or up. What they wrote outside volumes is lost. With -p, no file is needed.',
    )
    .argument('[services...]', 'The services (default: all)')
    .option('--timeout <duration>', 'How long pods may take to stop', '5m')
    .addOption(acceptOption())
    .option('--discard-container-data', 'Delete containers although they hold data that is in no volume')
    .addOption(stopTimeOption());
  addConnectionOptions(command).action(lifecycleAction(stop, context));
}
