/** `skein rollback`: returns a Compose project to its previous successful deployment, with `--data` also its data. */
import type { Command } from 'commander';
import { rollback, type RollbackRequest } from '../../compose/deploy/commands/rollback.js';
import { acceptOption, addProjectOptions, repeated } from '../compose/project-flags.js';
import { openSession, type SessionFlags } from '../compose/session.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';
import { confirm } from '../service.js';
import { UsageError } from '../failure.js';

function versionNumber(text: string): number {
  if (/^[1-9]\d{0,8}$/.test(text)) return Number(text);
  throw new UsageError(`--to: "${text}" is not the number of a version; see skein history`);
}

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description(
      'Return a Compose project to the images, variables, files and services of an earlier version: the one before the ' +
        'last, or after a failed up or a change by hand, the last that worked. Data in volumes is rolled back only with ' +
        '--data. With -p, no file is needed.',
    )
    .option('--to <version>', 'The number of the version, as skein history lists it', versionNumber)
    .option('--data', "Also return the volumes to where that version left them; today's data goes to the trash")
    .option('-y, --yes', 'With --data: do not ask for confirmation')
    .option('--dry-run', 'Show the changes, and change nothing')
    .option('--rerun <service>', 'Run this Job again although it may overwrite data; repeatable', repeated)
    .option('--timeout <duration>', 'How long services may take to become healthy', '5m')
    .addOption(acceptOption())
    .option('--discard-container-data', 'Replace containers although they hold data that is in no volume');
  addConnectionOptions(command).action(async (flags: SessionFlags & RollbackRequest & { data?: true; yes?: true }) => {
    const approveData = flags.data && ((question: string) => confirm(question, flags, context));
    await rollback((await openSession(flags, context)).session, { ...flags, approveData });
  });
}
