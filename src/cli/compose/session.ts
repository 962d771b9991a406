/** Connects a command line to the deployment engine. */
import { chosenExposure, type ExposureFlags } from '../../compose/deploy/observation/exposure.js';
import type { Session } from '../../compose/deploy/session.js';
import type { LifecycleRequest } from '../../compose/deploy/commands/lifecycle.js';
import type { Source } from '../../compose/deploy/images/resolve.js';
import type { Project } from '../../compose/read/project.js';
import { translate, type TranslateOptions } from '../../compose/translate/translate.js';
import type { CliContext } from '../context.js';
import { CliError } from '../failure.js';
import type { BuildFlags } from './build-flags.js';
import { environmentOf } from './environment.js';
import { openProject, type DeployedProject } from './operations/deployed.js';
import { stopTimeOf, type ProjectFlags } from './project-flags.js';
import { diskFiles, explained, loadProject } from './project.js';
import { printable } from '../../base/printable.js';
import { objectName } from '../../compose/translate/names.js';

export interface SessionFlags extends ProjectFlags {
  readonly timeout: string;
  readonly accept?: true;
  /** Docker's time for a container to stop. */
  readonly t?: string;
}

/** The operation is the cluster's, so Ctrl-C ends only this command. */
function sayingOnInterrupt({ project, namespace }: Session['client'], context: CliContext): Disposable {
  const where = `-p ${printable(project)}${namespace === objectName(project) ? '' : ` -n ${namespace}`}`;
  const stop = context.onInterrupt?.((exitCode) => {
    context.stderr.write(`\nThe operation goes on in the cluster. To end it, run skein cancel ${where}\n`);
    process.exit(exitCode);
  });
  return { [Symbol.dispose]: () => stop?.() };
}

export async function openSession(flags: SessionFlags, context: CliContext, project?: Project) {
  const times = stopTimeOf(flags);
  const deployed = await openProject(project ? { ...flags, projectName: project.name } : flags, context);
  const { client } = deployed;
  const whileOperating = () => sayingOnInterrupt(client, context);
  const session: Session = { ...environmentOf(context), client, ...times, accepts: flags.accept, whileOperating };
  return { deployed, session };
}

/** `common` has the options that come from the command line. */
export function sourceOf(
  project: Project,
  deployed: DeployedProject,
  context: CliContext,
  common: Partial<TranslateOptions> = {},
  choices: ExposureFlags & BuildFlags = {},
): Source {
  const { namespace } = deployed.client;
  return {
    project,
    translate: (options, warn = () => undefined) =>
      explained(() =>
        translate(
          project,
          diskFiles,
          { namespace, ...common, ...options, exposure: chosenExposure(choices, options.exposure) },
          warn,
        ),
      ),
    build: async (builds) =>
      builds.length === 0
        ? new Map()
        : (await import('./images.js')).buildImages(builds, { project, deployed, flags: choices }, context),
  };
}

/** With a name, a project can be operated although its files are missing or broken. */
function filesOf(flags: ProjectFlags, context: CliContext): Project | undefined {
  try {
    return loadProject(flags, context, () => undefined);
  } catch (error) {
    if (flags.projectName === undefined || !(error instanceof CliError)) throw error;
    if (flags.file) context.stderr.write(`Warning: ${error.message}\n`);
    return undefined;
  }
}

/** The action of a command that needs no files, such as `down` or `stop`. */
export const lifecycleAction =
  <Flags>(
    command: (session: Session, request: LifecycleRequest & Flags, deployed: DeployedProject) => Promise<void>,
    context: CliContext,
  ) =>
  async (services: string[], flags: Flags & SessionFlags & Pick<LifecycleRequest, 'volumes'>): Promise<void> => {
    const project = filesOf(flags, context);
    const { deployed, session } = await openSession(flags, context, project);
    const isByName = flags.projectName !== undefined && (flags.file ?? flags.projectDirectory) === undefined;
    const source = project && sourceOf(project, deployed, context);
    // The files that the user named say which volumes are meant.
    const volumes = flags.volumes && (project !== undefined || flags.file === undefined);
    if (flags.volumes && !volumes)
      context.stderr.write('Warning: no volume is deleted, because a file cannot be read\n');
    await command(session, { ...flags, services, isByName, source, volumes }, deployed);
  };
