/** `skein pull`: fetches the images of a Compose project for the next `skein up`. */
import type { Command } from 'commander';
import { pull } from '../../compose/deploy/commands/up.js';
import { addProjectOptions, ignoreFlags } from '../compose/project-flags.js';
import { projectWith } from '../compose/project.js';
import { openSession, sourceOf, type SessionFlags } from '../compose/session.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description('Pull the images of Compose services. The next up deploys those that are new.')
    .argument('[services...]', 'The services (default: all)')
    .option('--timeout <duration>', 'How long the pulls may take', '5m');
  ignoreFlags(command, '-q, --quiet', '--ignore-buildable');
  addConnectionOptions(command).action(async (services: string[], flags: SessionFlags) => {
    const project = projectWith(services, flags, context);
    const { deployed, session } = await openSession(flags, context, project);
    await pull(session, sourceOf(project, deployed, context), services);
  });
}
