/** `skein down`: deletes what `skein up` created. The namespace stays, since others may have put things into it. */
import { Option, type Command } from 'commander';
import { down } from '../../compose/deploy/commands/lifecycle.js';
import { acceptOption, addProjectOptions, stopTimeOption } from '../compose/project-flags.js';
import { lifecycleAction } from '../compose/session.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';
import { UsageError } from '../failure.js';

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description(
      'Remove a Compose project. Its volumes are kept unless --volumes is given. With -p, no file is needed.',
    )
    .argument('[services...]', 'The services (default: all)')
    .option('-v, --volumes', 'Also delete named and anonymous volumes, but no external ones or project directories')
    .addOption(
      new Option(
        '--rmi <type>',
        "Also delete their built images from the cluster's registry; local: unless image names them",
      ).choices(['local', 'all']),
    )
    .option('--remove-orphans', 'Also remove services that were deployed from other files')
    .option('--timeout <duration>', 'How long pods may take to stop', '5m')
    .addOption(acceptOption())
    .option('--discard-container-data', 'Delete containers although they hold data that is in no volume')
    .addOption(stopTimeOption());
  addConnectionOptions(command).action(
    lifecycleAction<{ rmi?: 'local' | 'all' }>(async (session, request, deployed) => {
      const { rmi, source, services } = request;
      if (rmi && !source) throw new UsageError('--rmi needs the files of the project');
      await down(session, request);
      if (!rmi || !source) return;
      const { removeImages } = await import('../compose/built-images.js');
      await removeImages(deployed, source.project, { services, rmi }, context);
    }, context),
  );
}
