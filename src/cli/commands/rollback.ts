/** `skein rollback`: returns a Compose project to its previous successful deployment. Data stays as it is. */
import type { Command } from 'commander';
import { rollback, type RollbackRequest } from '../../compose/deploy/rollback.js';
import { addProjectOptions, repeated } from '../compose/project-flags.js';
import { openSession, type SessionFlags } from '../compose/session.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description(
      'Return a Compose project to the images, variables, files and services of its previous successful up. Data in volumes ' +
        'is not rolled back. After a failed up or a change by hand, it restores the last successful up, which cannot be ' +
        'undone by another rollback. With -p, no file is needed.',
    )
    .option('--dry-run', 'Show the changes, and change nothing')
    .option('--rerun <service>', 'Run this Job again although it may overwrite data; repeatable', repeated)
    .option('--timeout <duration>', 'How long services may take to become healthy', '5m')
    .option('--discard-container-data', 'Replace containers although they hold data that is in no volume');
  addConnectionOptions(command).action(async (flags: SessionFlags & RollbackRequest) =>
    rollback((await openSession(flags, context)).session, flags),
  );
}
