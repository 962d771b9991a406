/** `skein down`: deletes what `skein up` created. The namespace stays, since others may have put things into it. */
import type { Command } from 'commander';
import { down } from '../../compose/deploy/commands/lifecycle.js';
import { acceptOption, addProjectOptions, stopTimeOption } from '../compose/project-flags.js';
import { lifecycleAction } from '../compose/session.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description(
      'Remove a Compose project. Its volumes are kept unless --volumes is given. With -p, no file is needed.',
    )
    .argument('[services...]', 'The services (default: all)')
    .option('-v, --volumes', 'Also delete named and anonymous volumes, but no external ones or project directories')
    .option('--remove-orphans', 'Also remove services that were deployed from other files')
    .option('--timeout <duration>', 'How long pods may take to stop', '5m')
    .addOption(acceptOption())
    .option('--discard-container-data', 'Delete containers although they hold data that is in no volume')
    .addOption(stopTimeOption());
  addConnectionOptions(command).action(lifecycleAction(down, context));
}
