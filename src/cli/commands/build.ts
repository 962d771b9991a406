/** `skein build`: builds the images of a Compose project, and pushes them to the cluster's registry. */
import type { Command } from 'commander';
import { observe } from '../../compose/deploy/observation/observe.js';
import { addBuildOptions, type BuildFlags } from '../compose/build-flags.js';
import { openProject } from '../compose/operations/deployed.js';
import { addProjectOptions, repeated, variablesOf, type ProjectFlags } from '../compose/project-flags.js';
import { projectWith } from '../compose/project.js';
import { withDependencies } from '../../compose/read/resolved.js';
import { pushToRegistries } from '../compose/images.js';
import { quietly } from '../compose/quiet.js';
import { withProjectValues } from '../compose/variables.js';
import { sourceOf } from '../compose/session.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';

interface Flags extends ProjectFlags, BuildFlags {
  readonly cache: boolean;
  readonly pull?: true;
  readonly push?: true;
  readonly quiet?: true;
  readonly withDependencies?: true;
  readonly buildArg?: string[];
  readonly ssh?: string[];
}

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description('Build the images of Compose services, and send them to the cluster. No container is replaced.')
    .argument('[services...]', 'The services (default: all)')
    .option('--no-cache', 'Do not use the build cache')
    .option('--pull', 'Pull newer base images')
    .option('--build-arg <name=value>', 'Set a build argument, also for up until the next build; repeatable', repeated)
    .option('--ssh <id[=path]>', 'Lend the build an SSH agent or key, as in default; repeatable', repeated)
    .option('--push', 'Also push the images to the registries that image names')
    .option('--with-dependencies', 'Also build the services that they depend on')
    .option('-q, --quiet', 'Print nothing unless it fails');
  addConnectionOptions(addBuildOptions(command)).action((services: string[], flags: Flags) =>
    quietly(flags.quiet, context, (own) => build(services, flags, own)),
  );
}

async function build(services: readonly string[], flags: Flags, context: CliContext): Promise<void> {
  const project = projectWith(services, flags, context);
  const variables = variablesOf(withProjectValues(flags.buildArg, project), context, '--build-arg');
  const deployed = await openProject({ ...flags, projectName: project.name }, context);
  const { cache, pull = false, push = false, ssh = [] } = flags;
  const again = { noCache: !cache, pull, push, variables, ssh };
  const source = sourceOf(project, deployed, context, {}, { ...flags, again });
  const keys = flags.withDependencies || services.length === 0 ? withDependencies(project, services) : services;
  const builds = source
    .translate(await observe(deployed.client))
    .builds.filter(({ service }) => keys.includes(service));
  if (builds.length > 0 && !(await deployed.client.hasNamespace())) await deployed.client.createNamespace();
  await source.build(builds);
  if (push) await pushToRegistries(builds, { project }, context);
}
