/** `skein build`: builds the images of a Compose project, and pushes them to the cluster's registry. */
import type { Command } from 'commander';
import { observe } from '../../compose/deploy/observation/observe.js';
import { addBuildOptions, type BuildFlags } from '../compose/build-flags.js';
import { openProject } from '../compose/operations/deployed.js';
import { addProjectOptions, type ProjectFlags } from '../compose/project-flags.js';
import { projectWith } from '../compose/project.js';
import { sourceOf } from '../compose/session.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';

interface Flags extends ProjectFlags, BuildFlags {
  readonly cache: boolean;
  readonly pull?: true;
}

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description('Build the images of Compose services, and send them to the cluster. No container is replaced.')
    .argument('[services...]', 'The services (default: all)')
    .option('--no-cache', 'Do not use the build cache')
    .option('--pull', 'Pull newer base images');
  addConnectionOptions(addBuildOptions(command)).action(async (services: string[], flags: Flags) => {
    const project = projectWith(services, flags, context);
    const deployed = await openProject({ ...flags, projectName: project.name }, context);
    const again = { noCache: !flags.cache, pull: flags.pull === true };
    const source = sourceOf(project, deployed, context, {}, { ...flags, again });
    const builds = source
      .translate(await observe(deployed.client))
      .builds.filter(({ service }) => services.length === 0 || services.includes(service));
    if (builds.length > 0 && !(await deployed.client.hasNamespace())) await deployed.client.createNamespace();
    await source.build(builds);
  });
}
