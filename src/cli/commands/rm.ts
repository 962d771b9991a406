/** `skein rm`: removes the Compose services that have stopped. */
import type { Command } from 'commander';
import { remove } from '../../compose/deploy/commands/remove.js';
import { acceptOption, addProjectOptions, addSpellings } from '../compose/project-flags.js';
import { lifecycleAction } from '../compose/session.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';
import { printable } from '../printers/printable.js';
import { confirm } from '../service.js';

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command, { shortFile: false })
    .description(
      'Remove stopped Compose services and finished one-off containers. Named volumes are kept. With -p, no file is needed.',
    )
    .argument('[services...]', 'The services (default: all)')
    .option('-f, --force', 'Do not ask')
    .option('-s, --stop', 'Also remove those that run')
    .option('-v, --volumes', 'Also delete their anonymous volumes')
    .option('--timeout <duration>', 'How long pods may take to stop', '5m')
    .addOption(acceptOption())
    .option('--discard-container-data', 'Delete containers although they hold data that is in no volume');
  addSpellings(command, { '-y, --yes': { force: true } });
  addConnectionOptions(command).action(
    lifecycleAction<{ force?: true; stop?: true }>((session, request) => {
      const ask = (names: readonly string[]) =>
        confirm(`Remove ${printable(names.join(', '))}?`, { yes: request.force === true }, context);
      return remove(session, { ...request, confirm: ask });
    }, context),
  );
}
