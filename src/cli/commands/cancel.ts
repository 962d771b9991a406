/** `skein cancel`: ends the operation that runs on a Compose project. */
import type { Command } from 'commander';
import { operationText } from '../../api/skein/projects.js';
import { printable } from '../../base/printable.js';
import { cancel } from '../../compose/deploy/operation/submit.js';
import { addProjectOptions, type ProjectFlags } from '../compose/project-flags.js';
import { openSession } from '../compose/session.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';

const ENDS = {
  Succeeded: 'has succeeded before it could be cancelled',
  Failed: 'has failed',
  Cancelled: 'is cancelled',
};

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description(
      'End the operation that runs on a Compose project, such as up or rewind, and say what it has changed. An update ' +
        'is taken back as after a failure, and a rewind returns the data that it has replaced. With -p, no file is needed.',
    )
    .option('--force', 'Do not wait for machines or for a majority, and take nothing back');
  addConnectionOptions(command).action(async (flags: ProjectFlags & { readonly force?: true }) => {
    const { session } = await openSession({ ...flags, timeout: '5m' }, context);
    const ended = await cancel(session, flags.force === true);
    context.stdout.write(
      ended
        ? `${printable(operationText(ended))} ${ENDS[ended.outcome ?? 'Cancelled']}.\n`
        : 'No operation is running.\n',
    );
  });
}
