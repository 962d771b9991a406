/** `skein backup accept`: lets backups be complete without the data that they cannot hold. */
import type { Command } from 'commander';
import { BACKUP_ANNOTATION, BACKUPSCHEDULES } from '../../api/backups/resources.js';
import { acceptedBy, unacceptedBy, unsavedText } from '../../api/backups/summary.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { printable } from '../printers/printable.js';
import { scheduleNamed } from './schedules.js';

interface Flags extends ConnectionFlags {
  readonly schedule?: string;
  readonly dryRun?: boolean;
}

export function configureAccept(command: Command, context: CliContext): void {
  command
    .summary('Accept that backups do not hold some data')
    .description(
      'Accept that the writable data which the last backup lists as not held has no backup. Later backups are complete without it.',
    )
    .argument('[namespace]', 'Accept only the data of this namespace')
    .option('--schedule <name>', 'Name of the schedule (default: the only one)')
    .option('--dry-run', 'List that data, and change nothing');
  addConnectionOptions(command).action(async (namespace: string | undefined, flags: Flags) => {
    const { client } = await connect(flags, context);
    const schedule = await scheduleNamed(client, flags.schedule);
    const texts = unacceptedBy(schedule)
      .filter((one) => (namespace ?? one.namespace) === one.namespace)
      .map(unsavedText);
    if (texts.length === 0) return void context.stdout.write('there is nothing to accept\n');
    const annotations = { [BACKUP_ANNOTATION.accepted]: [...acceptedBy(schedule), ...texts].join('\n') };
    if (!flags.dryRun)
      await client.patch(BACKUPSCHEDULES, '', schedule.metadata.name, 'merge', { metadata: { annotations } });
    for (const text of texts)
      context.stdout.write(`${flags.dryRun ? 'not in backups' : 'accepted without a backup'}: ${printable(text)}\n`);
  });
}
