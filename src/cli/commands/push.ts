/** `skein push`: pushes built images to the registries in their names. The cluster has them from `skein build`. */
import type { Command } from 'commander';
import { withDependencies } from '../../compose/read/resolved.js';
import { translate } from '../../compose/translate/translate.js';
import { pushToRegistries } from '../compose/images.js';
import { addProjectOptions, type ProjectFlags } from '../compose/project-flags.js';
import { diskFiles, explained, namespaceOf, projectWith } from '../compose/project.js';
import { quietly } from '../compose/quiet.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';

interface Flags extends ProjectFlags {
  readonly quiet?: true;
  readonly includeDeps?: true;
  readonly ignorePushFailures?: true;
}

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description(
      "Push the images that your Docker has built to the registries that `image` names, with Docker's logins.",
    )
    .argument('[services...]', 'The services (default: all)')
    .option('--include-deps', 'Also push the services that they depend on')
    .option('--ignore-push-failures', 'Go on after a failure')
    .option('-q, --quiet', 'Print nothing unless it fails');
  addConnectionOptions(command).action((services: string[], flags: Flags) => {
    const project = projectWith(services, flags, context);
    const options = { namespace: namespaceOf(flags, project.name) };
    const keys = flags.includeDeps || services.length === 0 ? withDependencies(project, services) : services;
    const { builds } = explained(() => translate(project, diskFiles, options, () => undefined));
    const chosen = builds.filter(({ service }) => keys.includes(service));
    const how = { project, ignoresFailures: flags.ignorePushFailures };
    return quietly(flags.quiet, context, (own) => pushToRegistries(chosen, how, own));
  });
}
