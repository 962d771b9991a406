/**
 * Provides what a one-off container needs, as `up` would: its image, its volumes, and the services that it depends on.
 * Nothing that is deployed already is replaced.
 */
import { systemRandom } from '../../../base/random.js';
import type { Warn } from '../../../compose/problems.js';
import type { Project } from '../../../compose/read/project.js';
import type { ClaimPlan } from '../../../compose/translate/claims.js';
import { dataNames } from '../../../compose/translate/data-names.js';
import { recordedImages } from '../../../compose/translate/images.js';
import { objectName } from '../../../compose/translate/names.js';
import {
  translate,
  type ServicePlan,
  type TranslateOptions,
  type Translation,
} from '../../../compose/translate/translate.js';
import { Warnings } from '../../../compose/warnings.js';
import type { CliContext } from '../../context.js';
import { CliError } from '../../failure.js';
import { printable } from '../../printers/printable.js';
import { changesText, claimsOf, containersOf, planChanges, serviceOf } from '../../../compose/deploy/changes.js';
import { deployedImages, rollOut } from '../../../compose/deploy/deployment.js';
import { refuseUnfinished } from '../../../compose/deploy/import-marks.js';
import { inspectImages, planInspections } from '../../../compose/deploy/inspection.js';
import { recordHomes } from '../../../compose/deploy/machines.js';
import { isWorkload } from '../../../compose/deploy/project-client.js';
import { diskFiles, explained, printWarnings } from '../project.js';
import { predecessorsOf } from '../../../compose/deploy/rollout.js';
import type { DeployedProject } from './deployed.js';
import { dependenciesOf, oneOffVolumes } from '../../../compose/deploy/one-off.js';
import { observe } from '../../../compose/deploy/observe.js';
import { environmentOf } from '../environment.js';

export interface SetupOptions {
  /** Whether to start the dependencies. */
  readonly deps: boolean;
  readonly build?: boolean;
  readonly storageClass: string;
  readonly timeoutMs: number;
}

export interface Setup {
  readonly translation: Translation;
  readonly service: ServicePlan;
  /** The claims that were created. */
  readonly claims: readonly ClaimPlan[];
}

type State = Awaited<ReturnType<typeof observe>>;

/** The service, and those of its dependencies that have to be started. */
function neededIn(translation: Translation, key: string, { existing }: State, withDependencies: boolean) {
  const service = translation.services.find(({ name }) => name === key);
  // A pod of its own would bypass the other's network, which is often a VPN.
  if (!service) throw new CliError(printable(`${key} has the network of another service; use skein exec`));
  const isDeployed = ({ workload }: ServicePlan) =>
    existing.some((one) => isWorkload(one) && serviceOf(one) === serviceOf(workload));
  const absent = withDependencies ? dependenciesOf(service, translation).filter((one) => !isDeployed(one)) : [];
  return { service, absent, all: [...absent, service] };
}

async function translateWithImages(
  { client, http }: DeployedProject,
  { project, key, state, warn }: { project: Project; key: string; state: State; warn: Warn },
  { deps, build, storageClass, timeoutMs }: SetupOptions,
  context: CliContext,
): Promise<Translation> {
  const common = { ...state, namespace: client.namespace, storageClass };
  const translated = (options: Partial<TranslateOptions>, onWarning: Warn = () => undefined) =>
    explained(() => translate(project, diskFiles, { ...common, ...options }, onWarning));
  const draft = translated({});
  const wishes = neededIn(draft, key, state, deps).all.flatMap(({ images }) => images);
  if (!(await client.hasNamespace())) await client.createNamespace();
  const images = deployedImages(draft, state.existing);
  const builds = draft.builds.filter(
    ({ service }) =>
      (build === true || !images.has(service)) &&
      wishes.some(({ reference }) => reference.endsWith(`/${client.namespace}/${objectName(service)}:latest`)),
  );
  const { buildImages } = await import('../images.js');
  for (const [service, image] of await buildImages(builds, http.connection, client.namespace, context))
    images.set(service, image);
  const services = neededIn(translated({ images }), key, state, deps).all;
  let knownImages = recordedImages(state.existing);
  const inspections = planInspections({ ...draft, services }, knownImages, state.machines.pods, false);
  if (inspections.length > 0)
    knownImages = await inspectImages(client, inspections, knownImages, timeoutMs, environmentOf(context));
  // The images of the other services are not read, which only a dry run tolerates.
  const isDryRun = wishes.every(({ service }) => knownImages.get(service)?.settings);
  return translated({ images, knownImages, isDryRun, dataNames: dataNames([], systemRandom) }, warn);
}

/** Throws if a service that is to start would take over from one that runs: only `up` stops that first. */
function refuseTakeovers(absent: readonly ServicePlan[], translation: Translation, { existing }: State): void {
  const changes = { changed: new Map(), obsolete: existing };
  for (const { name, workload } of absent) {
    const [other] = predecessorsOf(workload, { translation, changes, existing });
    if (!other) continue;
    const text = `${name} is not deployed, and would take over from ${serviceOf(other)}; run skein up first, or give --no-deps`;
    throw new CliError(printable(text));
  }
}

export async function setUp(
  deployed: DeployedProject,
  project: Project,
  key: string,
  options: SetupOptions,
  context: CliContext,
): Promise<Setup> {
  const { client } = deployed;
  const state = await observe(client);
  const { existing, machines } = state;
  refuseUnfinished(state.claims);
  const found: Parameters<Warn>[] = [];
  const warn: Warn = (...warning) => void found.push(warning);
  const translation = await translateWithImages(deployed, { project, key, state, warn }, options, context);
  const { service, absent, all } = neededIn(translation, key, state, options.deps);
  refuseTakeovers(absent, translation, state);

  const own = oneOffVolumes(service).map(({ persistentVolumeClaim }) => persistentVolumeClaim?.claimName);
  const claims = translation.claims.filter(
    ({
      object: {
        metadata: { name = '' },
      },
    }) =>
      absent.some(({ workload }) => claimsOf(workload).includes(name)) ||
      (own.includes(name) && !state.claims.some(({ metadata }) => metadata.name === name)),
  );
  const isNeeded = (name: string) =>
    all.some(({ workload }) => containersOf(workload).some((one) => one.name === objectName(name)));
  const isHoused = (name: string) => machines.homes.some((home) => objectName(home.service) === objectName(name));
  const homes = translation.homes.filter((home) => isNeeded(home.service) && !isHoused(home.service));
  if (homes.length > 0) await recordHomes(client, machines, homes);
  // What `up` has said about a deployed service is not repeated at every run.
  if (absent.length > 0 || claims.length > 0 || homes.length > 0) {
    const warnings = new Warnings();
    for (const warning of found) {
      const subject = warning[2]?.key ?? '';
      if (all.some(({ name }) => `${subject}.`.startsWith(`services.${name}.`))) warnings.add(...warning);
    }
    printWarnings(warnings, context);
  }
  if (absent.length > 0 || claims.length > 0) {
    const services = absent.map((one) => ({
      ...one,
      dependencies: one.dependencies.filter((other) => absent.some(({ name }) => name === other.service)),
    }));
    const part = { ...translation, claims, services };
    const disabled = new Set(existing.map(serviceOf));
    const changes = await planChanges(client, part, existing, { disabled, scratch: client.namespace });
    context.stdout.write(changesText(changes, existing));
    const plan = { translation: part, changes, existing, timeoutMs: options.timeoutMs };
    await rollOut(client, plan, machines.homes, { rollback: false }, environmentOf(context));
  }
  return { translation, service, claims };
}
