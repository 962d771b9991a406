/** `skein build`: builds the images of a Compose project, and pushes them to the cluster's registry. */
import type { Command } from 'commander';
import { observe } from '../../compose/deploy/observe.js';
import { openProject } from '../compose/operations/deployed.js';
import { addProjectOptions, type ProjectFlags } from '../compose/project-flags.js';
import { projectWith } from '../compose/project.js';
import { sourceOf } from '../compose/session.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';

interface Flags extends ProjectFlags {
  readonly cache: boolean;
  readonly pull?: true;
}

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description('Build the images of Compose services, and send them to the cluster. No container is replaced.')
    .argument('[services...]', 'The services (default: all)')
    .option('--no-cache', "Do not use Docker's build cache")
    .option('--pull', 'Pull newer base images');
  addConnectionOptions(command).action(async (services: string[], flags: Flags) => {
    const project = projectWith(services, flags, context);
    const deployed = await openProject({ ...flags, projectName: project.name }, context);
    const source = sourceOf(project, deployed, context);
    const more = [...(flags.cache ? [] : ['--no-cache']), ...(flags.pull ? ['--pull'] : [])];
    const builds = source
      .translate(await observe(deployed.client))
      .builds.filter(({ service }) => services.length === 0 || services.includes(service))
      .map((one) => ({ ...one, args: [...more, ...one.args] }));
    if (builds.length > 0 && !(await deployed.client.hasNamespace())) await deployed.client.createNamespace();
    await source.build(builds);
  });
}
