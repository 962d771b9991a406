/** `skein update`: deploys the images that a project's tags name now. */
import type { Command } from 'commander';
import { update, type UpdateRequest } from '../../compose/deploy/images/update.js';
import { acceptOption, addProjectOptions } from '../compose/project-flags.js';
import { openSession, type SessionFlags } from '../compose/session.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description(
      'Pull the tags of a Compose project, and deploy the images that are new, as skein up does: with a point, health ' +
        'checks and a way back. All else stays as it is deployed. With -p, no file is needed.',
    )
    .argument('[services...]', 'Only these services, and their migrations that have the same tag')
    .option('--dry-run', 'Pull, show the changes, and deploy nothing')
    .option('--timeout <duration>', 'How long pulls may take, and services to become healthy', '5m')
    .addOption(acceptOption())
    .option('--discard-container-data', 'Replace containers although they hold data that is in no volume');
  addConnectionOptions(command).action(
    async (services: string[], flags: SessionFlags & Omit<UpdateRequest, 'services'>) => {
      await update((await openSession(flags, context)).session, { ...flags, services });
    },
  );
}
