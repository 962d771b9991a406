/**
 * A project as it runs in the cluster, for the commands that take the names of services. The files give only the
 * project's name, so `--project-name` does as well. A service is a container of that name, because some share a pod.
 */
import { isForbidden, isNotFound } from '../../../api/errors.js';
import type { KubeObject, Stored } from '../../../api/object.js';
import { isReady } from '../../../api/readiness.js';
import { PODS } from '../../../api/resource.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { isUp } from '../../../api/skein/sleep.js';
import type { HttpClient } from '../../../client/http-client.js';
import { NoProjectError } from '../../../compose/problems.js';
import type { Project } from '../../../compose/read/project.js';
import { child, isEntries } from '../../../compose/read/tree.js';
import { objectName, ONE_OFF_LABEL } from '../../../compose/translate/names.js';
import { connect, type Connected } from '../../connection.js';
import type { CliContext } from '../../context.js';
import { CliError, UsageError } from '../../failure.js';
import { printable } from '../../printers/printable.js';
import { containersOf } from '../../../compose/deploy/plans/changes.js';
import { statusesOf } from '../../../compose/deploy/operation/progress.js';
import { workloadsNamed } from '../../../compose/deploy/observation/observe.js';
import { ProjectClient } from '../../../compose/deploy/project-client.js';
import { namesProject, type ProjectFlags } from '../project-flags.js';
import { loadProject, namespaceOf } from '../project.js';

export const isOneOff = ({ metadata }: Pod): boolean => metadata.labels?.[ONE_OFF_LABEL] !== undefined;

/** By name, with `db-2` before `db-10`. */
export const inOrder = (pods: readonly Stored<Pod>[]): Stored<Pod>[] =>
  pods.toSorted((a, b) => a.metadata.name.localeCompare(b.metadata.name, 'en', { numeric: true }));

export const containerNamesOf = (workloads: readonly KubeObject[]): string[] => [
  ...new Set(workloads.flatMap(containersOf).map(({ name }) => name)),
];

export class DeployedProject {
  constructor(
    readonly http: HttpClient,
    readonly client: ProjectClient,
  ) {}

  /** The workloads of these services, or of all. Throws if one is not deployed. */
  async workloads(services: readonly string[]): Promise<KubeObject[]> {
    return workloadsNamed(this.client, await this.client.workloads(), services);
  }

  /** The replica with this number, counted from 1 in the order of `skein ps`; else the first that is ready. */
  async replica(service: string, index: string | undefined): Promise<{ pod: Pod; container: string }> {
    const { pods, container } = await this.replicas(service, index);
    return { pod: pods.find(isReady) ?? pods[0], container };
  }

  /** The replicas that run. As in Docker, a one-off container stands in for a service that has none. */
  async replicas(service: string, index: string | undefined): Promise<{ pods: [Pod, ...Pod[]]; container: string }> {
    if (index !== undefined && !/^[1-9]\d{0,8}$/.test(index)) throw new UsageError('--index must be a number from 1');
    const container = objectName(service);
    const statusIn = (pod: Pod) => statusesOf(pod).find(({ name }) => name === container);
    const isRunning = (pod: Pod) => isUp(statusIn(pod));
    const all = inOrder(await this.client.pods()).filter((pod) => !pod.metadata.deletionTimestamp && statusIn(pod));
    const replicas = all.filter((pod) => !isOneOff(pod));
    const chosen = index === undefined ? replicas : replicas.slice(Number(index) - 1, Number(index));
    const standIns = index === undefined && !chosen.some(isRunning) ? all.filter(isRunning).slice(0, 1) : [];
    const [first, ...others] = [...chosen.filter(isRunning), ...standIns];
    if (first) return { pods: [first, ...others], container };
    if (all.length === 0) await this.workloads([service]);
    const what = `${index === undefined ? '' : `replica ${index} of `}the service ${printable(service)}`;
    throw new CliError(`${what} is not running; see skein ps --all`);
  }
}

async function open(
  name: string,
  flags: ProjectFlags,
  context: CliContext,
  connected?: Connected,
): Promise<DeployedProject> {
  const namespace = namespaceOf(flags, name);
  const { client: http } = connected ?? (await connect(flags, context));
  return new DeployedProject(http, new ProjectClient(http, context.clock, name, namespace));
}

export const openProject = (flags: ProjectFlags, context: CliContext): Promise<DeployedProject> =>
  open(flags.projectName ?? loadProject(flags, context, () => undefined).name, flags, context);

/** The project in the working directory, or of the flags; or why it cannot be read; or undefined if there is none. */
export function projectHere(context: CliContext, flags: ProjectFlags = {}): Project | CliError | undefined {
  try {
    return loadProject(flags, context, () => undefined);
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
    return error.cause instanceof NoProjectError ? undefined : error;
  }
}

/** The services of the project in the working directory; none if it cannot be read. */
export function servicesHere(context: CliContext): string[] {
  const project = projectHere(context);
  if (!project || project instanceof CliError) return [];
  const enabled = child(project.model, 'services')?.value ?? null;
  return [...(isEntries(enabled) ? enabled.keys() : []), ...project.disabled.keys()].sort();
}

function isPod(name: string, flags: ProjectFlags, { client, namespace }: Connected): Promise<boolean> {
  return client.get(PODS, flags.namespace ?? namespace, name).then(
    () => true,
    (error: unknown) => (isNotFound(error) || isForbidden(error) ? false : Promise.reject(error as Error)),
  );
}

/**
 * For `logs` and `exec`, which also take pods: the project if `name` means one of its services, or if there is no name.
 * Unless a flag names the project, a pod of that name comes first, as it always has.
 */
export async function projectMeant(
  name: string | undefined,
  flags: ProjectFlags,
  context: CliContext,
): Promise<DeployedProject | undefined> {
  if (namesProject(flags)) return openProject(flags, context);
  const project = name?.includes('/') ? undefined : projectHere(context);
  if (!project) return undefined;
  if (project instanceof CliError) {
    if (name === undefined) throw project;
    if (await isPod(name, flags, await connect(flags, context))) return undefined;
    context.stderr.write(
      `Warning: the Compose project here cannot be read, so no service is known: ${project.message}\n`,
    );
    return undefined;
  }
  if (name === undefined) return open(project.name, flags, context);
  if (child(child(project.model, 'services'), name) === undefined && !project.disabled.has(name)) return undefined;
  const connected = await connect(flags, context);
  return (await isPod(name, flags, connected)) ? undefined : open(project.name, flags, context, connected);
}
