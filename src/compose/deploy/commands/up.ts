/** `up`: observe, resolve the images, plan, and submit. A dry run ends after the plan. */
import type { Stored } from '../../../api/object.js';
import { INGRESSES } from '../../../api/resource.js';
import type { ProjectOperation } from '../../../api/skein/projects.js';
import type { PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import { rfc3339Micro } from '../../../base/clock.js';
import { printable } from '../../../base/printable.js';
import { generalDifferences } from '../../general-differences.js';
import { type Warn } from '../../problems.js';
import { child } from '../../read/tree.js';
import type { ClaimPlan } from '../../translate/claims.js';
import { dataNames } from '../../translate/data-names.js';
import { objectName, ORIGIN_ANNOTATION } from '../../translate/names.js';
import type { ServicePlan, Translation } from '../../translate/translate.js';
import { difference, type Warnings } from '../../warnings.js';
import { admissions, isPolicy } from '../plans/admission.js';
import { checkPorts } from './blocked-ports.js';
import { changesText, containersOf, hasCompleted, planChanges, serviceOf } from '../plans/changes.js';
import { missingClaimText, unmetNeeds } from './checks.js';
import { editsOf, withDeployedJob } from '../plans/edits.js';
import { refuse, ReportedError } from '../environment.js';
import { check, execute } from '../operation/execute.js';
import { refuseUnfinished } from '../observation/import-marks.js';
import { hasExpired, isReceiver } from '../images/inspection.js';
import { PULLED } from '../images/kept-images.js';
import { isHeld, isSuspended, planStart, scaling } from '../plans/lifecycle-plan.js';
import { missingClaims, observe, observeSettled, type Observed } from '../observation/observe.js';
import { dependenciesOf } from './one-off.js';
import { withOrigins, servicesIn, type Origin } from '../plans/origins.js';
import { finishedOneOffs, foreignWorkloads, orphanWarning, volumesIn } from '../plans/orphans.js';
import { annotation, EMPTY_PLAN, removal, type Plan } from '../plans/plan.js';
import { isClaim, isWorkload } from '../project-client.js';
import {
  deployedImages,
  isAbout,
  partOf,
  resolveImages,
  servicesNamed,
  type Images,
  type Source,
} from '../images/resolve.js';
import { isLeftOut, leftOutText, sharingTexts } from '../observation/restored-copy.js';
import { summaryOf, urlsOf } from './summary.js';
import { planUpdate } from '../plans/update-plan.js';
import type { Session } from '../session.js';
import type { DeployWork, Undo } from '../operation/order.js';
import { follow, operate, untilIdle } from '../operation/submit.js';

const FRESH_MS = 1_000;

export interface Importer {
  /** The checks that need not wait for builds and pulls. */
  prepare(draft: Translation): Promise<void>;
  run(translated: (claims: PersistentVolumeClaim[]) => Translation, images: Images['knownImages']): Promise<void>;
}

export interface UpRequest {
  /** None means all. */
  readonly services: readonly string[];
  readonly deps: boolean;
  readonly recreate: 'changed' | 'always' | 'never';
  readonly undo: Undo;
  /** Those from reading the files; the translation adds its own. */
  readonly warnings: Warnings;
  readonly isolate?: boolean | undefined;
  readonly build?: boolean | undefined;
  readonly pull?: boolean | undefined;
  readonly removeOrphans?: boolean | undefined;
  readonly discardContainerData?: boolean | undefined;
  /** The NetworkPolicies of the other services are not taken from the files either. */
  readonly keepsOthers?: boolean;
  readonly isDryRun?: boolean;
  /** The caller waits for containers to exit. Those that have finished run again, and an exit is no failure. */
  readonly isAttached?: boolean;
  /** When a runner that was interrupted began with this commit. If its deployment has failed, it is not tried again. */
  readonly resumesMs?: number | undefined;
  /** That of the commit. */
  readonly subject?: string;
  readonly importer?: ((session: Session) => Importer) | undefined;
  /** Names what Docker on the user's machine has in place of these new claims. */
  readonly dockerData?: (claims: readonly ClaimPlan[]) => Promise<string[]>;
}

const deployedAs = ({ workload }: ServicePlan, existing: readonly Stored[]) =>
  existing.filter((one) => isWorkload(one) && serviceOf(one) === serviceOf(workload));

type Choice = Pick<UpRequest, 'services' | 'deps'>;

function wantedIn(whole: Translation, { services, deps }: Choice): ServicePlan[] {
  const named = servicesNamed(whole, services);
  const implied = deps && services.length > 0 ? named.flatMap((one) => dependenciesOf(one, whole)) : [];
  return whole.services.filter((one) => named.includes(one) || implied.includes(one));
}

/** Throws if a restored copy cannot run a service that the user has named. */
export function neededIn(whole: Translation, choice: Choice): ServicePlan[] {
  const named = choice.services.length > 0 ? servicesNamed(whole, choice.services) : [];
  refuse(sharingTexts(named));
  return wantedIn(whole, choice).filter((one) => named.includes(one) || !isLeftOut(one));
}

const chosenIn = (whole: Translation, request: UpRequest, { existing }: Observed) =>
  neededIn(whole, request).filter((one) => request.recreate !== 'never' || deployedAs(one, existing).length === 0);

/** Which services are deployed, and which are left alone. Pure. */
function scopeOf({ project }: Source, whole: Translation, request: UpRequest, observed: Observed) {
  const { existing } = observed;
  const isRerun = (one: ServicePlan) =>
    (request.services.length > 0 || request.isAttached === true) &&
    deployedAs(one, existing).some((live) => hasCompleted(live) || (one.shared !== undefined && isHeld(live)));
  const recreated = servicesNamed(whole, request.services)
    .filter((one) => request.recreate === 'always' || isRerun(one))
    .map(({ name }) => name);
  const chosen = chosenIn(whole, request, observed).map((one) =>
    recreated.includes(one.name) ? one : withDeployedJob(one, existing),
  );
  const translation = partOf(whole, chosen);
  const others = whole.services.filter(({ name }) => !translation.services.some((one) => one.name === name));
  const foreign = request.removeOrphans ? [] : foreignWorkloads(project, existing);
  const written = servicesIn(project);
  const orphans =
    request.services.length > 0 && !request.removeOrphans
      ? existing.map(serviceOf).filter((one) => !written.has(one))
      : [];
  const containers = [...foreign, ...others.map(({ workload }) => workload)].flatMap(containersOf);
  const disabled = new Set([
    ...Array.from(project.disabled.keys(), objectName),
    ...containers.map(({ name }) => name),
    ...orphans,
  ]);
  const isEdited = (service: ServicePlan) =>
    deployedAs(service, existing).some((live) => editsOf(service, live, existing).has('definition'));
  // The others must admit the services that are deployed now, but their own edits wait for their `up`.
  const translated = others
    .filter((one) => !request.keepsOthers && !isEdited(one) && deployedAs(one, existing).length > 0)
    .flatMap(({ objects }) => objects.filter(isPolicy));
  const staying = existing.filter((one) => disabled.has(serviceOf(one)));
  return { ...admissions(translation, staying, translated), recreated, foreign, disabled };
}

async function warnOfVolumes(
  { client }: Session,
  { project }: Source,
  request: UpRequest,
  part: Translation,
  { claims }: Observed,
) {
  const at = child(project.model, 'volumes')?.at ?? project.model.at;
  const warn = (text: string) => request.warnings.add(at, text, { kind: 'data' });
  for (const name of await missingClaims(client, part)) warn(missingClaimText(name, client.namespace));
  const added = part.claims.filter(
    ({ object }) => !claims.some(({ metadata }) => metadata.name === object.metadata.name),
  );
  const left = added.length > 0 ? ((await request.dockerData?.(added)) ?? []) : [];
  if (left.length > 0)
    warn(
      `the new volumes start empty, although Docker has ${left.join(', ')}; to copy that data, run skein up --import`,
    );
}

async function planUp(session: Session, source: Source, request: UpRequest, observed: Observed, images: Images) {
  const { client, clock, random } = session;
  const { project } = source;
  const { existing } = observed;
  const { warnings } = request;
  const found: Parameters<Warn>[] = [];
  const options = { ...observed, ...images, dataNames: dataNames(existing, random) };
  const whole = withOrigins(
    source.translate(options, (...warning) => void found.push(warning)),
    project,
  );
  const chosen = chosenIn(whole, request, observed);
  const unchosen = whole.services.filter((one) => !chosen.includes(one));
  for (const warning of found) if (!isAbout(unchosen, warning[2]?.key)) warnings.add(...warning);
  const { translation, recreated, foreign, disabled, policies } = scopeOf(source, whole, request, observed);
  await warnOfVolumes(session, source, request, translation, options);
  const scratch = request.isDryRun && !(await client.hasNamespace()) ? 'default' : client.namespace;
  const changes = await planChanges(client, translation, existing, { disabled, scratch, extra: policies });
  const time = rfc3339Micro(clock.nowMs());
  const planned = planUpdate(
    { translation, changes, recreated: { services: recreated, time }, isOpened: request.isolate === false },
    observed,
  );
  const external = volumesIn(project).flatMap(({ claim, isExternal }) =>
    existing.filter((one) => isExternal && isClaim(one) && one.metadata.name === claim),
  );
  const mark = JSON.stringify({ directory: project.directory, isExternal: true } satisfies Origin);
  const staying = translation.services
    .flatMap((one) => deployedAs(one, existing))
    .filter((one) => !changes.obsolete.includes(one));
  const needed = neededIn(whole, request);
  const leftOut = wantedIn(whole, request).filter((one) => !needed.includes(one));
  const stopped = needed.flatMap((one) => (chosen.includes(one) ? [] : deployedAs(one, existing))).filter(isSuspended);
  const scaled = needed.flatMap((one) => (chosen.includes(one) ? [] : scaling(one, deployedAs(one, existing))));
  const plan: Plan = {
    ...planned,
    before: [...external.flatMap((one) => annotation(one, ORIGIN_ANNOTATION, mark)), ...planned.before],
    steps: [...planStart({ workloads: stopped, named: [] }, []).steps, ...scaled, ...planned.steps].map((step) =>
      request.isAttached ? { ...step, isAttached: true } : step,
    ),
    after: [
      ...staying.flatMap((one) => annotation(one, PULLED, null)),
      ...planned.after,
      ...removal(request.removeOrphans ? finishedOneOffs(observed.machines.pods) : []),
    ],
    warnings: [
      ...warnings.all(),
      ...foreign.map(orphanWarning),
      ...leftOut.map(leftOutText).map(difference),
      ...(existing.some(isWorkload) ? [] : [generalDifferences(whole)]),
      ...planned.warnings,
    ],
  };
  return { plan, whole, translation, changes, policies, rerun: recreated };
}

/** Plans with images that are resolved, and reports the plan. */
export async function planDeployment(
  session: Session,
  source: Source,
  request: UpRequest,
  observed: Observed,
  images: Images,
) {
  const { report } = session;
  const { plan, whole, translation, changes, policies, rerun } = await planUp(
    session,
    source,
    request,
    observed,
    images,
  );
  const intent = {
    command: 'up',
    project: source.project,
    whole,
    rerun,
    discardContainerData: request.discardContainerData,
  };
  await check(session, plan, observed, intent, request.isDryRun);
  const recreated = plan.steps.flatMap(({ start, workload }) => (start === 'restarted' ? [workload] : []));
  report.progress(changesText(changes, observed.existing, recreated));
  const [{ undo, subject }, { services }, commit] = [request, translation, source.project.commit?.id];
  const work: DeployWork = { type: 'deploy', plan, observed, undo, services, rewritten: policies, commit, subject };
  return { whole, work };
}

/** A deployment of the same commit that has failed while its runner was away is not tried again. */
async function repeatFailure(session: Session, { project }: Source, last: ProjectOperation, sinceMs: number) {
  // Its time is rounded down.
  const isEarlier = Date.parse(last.startedAt) + 1_000 < sinceMs;
  if (last.outcome === 'Succeeded' || last.inputs !== project.commit?.inputs || isEarlier) return;
  await follow(session, last.id);
  throw new ReportedError();
}

/** Resolves with the URLs of the services that it has brought up. */
export async function up(session: Session, source: Source, request: UpRequest): Promise<string[]> {
  const { client, clock, report } = session;
  if (request.isDryRun) {
    const seen = await observe(client);
    const images = deployedImages(source.translate(seen), seen.existing);
    await planDeployment(session, source, request, seen, { ...images, isDryRun: true });
    return [];
  }
  const last = await untilIdle(session);
  if (last && request.resumesMs) await repeatFailure(session, source, last, request.resumesMs);
  const [observed, hasNamespace] = await Promise.all([observeSettled(session), client.hasNamespace()]);
  const seenMs = clock.monotonicMs();
  // Nothing is created for files that cannot be deployed, not even the namespace.
  if (!request.importer) refuseUnfinished(observed.claims);
  const draft = source.translate(observed);
  const chosen = partOf(draft, chosenIn(draft, request, observed));
  const missing = await missingClaims(client, chosen);
  refuse([...unmetNeeds(chosen, observed), ...missing.map((name) => missingClaimText(name, client.namespace))]);
  await request.importer?.(session).prepare(draft);
  if (!hasNamespace) await client.createNamespace();
  // Interrupted commands have left these, and those of an import hold its claims.
  for (const pod of observed.machines.pods)
    if (isReceiver(pod) || hasExpired(pod, clock.nowMs())) await client.discard(pod);
  const images = await resolveImages(session, source, observed, {
    choose: (translation) => chosenIn(translation, request, observed),
    build: request.build === false ? 'never' : 'always',
    pulls: (one) =>
      request.pull ?? deployedAs(one, observed.existing).some(({ metadata }) => metadata.annotations?.[PULLED]),
  });
  await request
    .importer?.(session)
    .run((claims) => source.translate({ ...observed, ...images, claims }), images.knownImages);
  let whole = draft;
  // Builds and pulls take minutes, in which pods move and Jobs end.
  const isFresh = !client.hasWritten && !request.importer && clock.monotonicMs() - seenMs < FRESH_MS;
  const plan = async (isFirst: boolean) => {
    const seen = isFresh && isFirst ? observed : await observe(client);
    const planned = await planDeployment(session, source, request, seen, images);
    whole = planned.whole;
    return planned.work;
  };
  await operate(session, 'up', plan, source.project.commit?.inputs, isFresh ? (last?.id ?? '') : undefined);
  const part = partOf(whole, neededIn(whole, request));
  const [running, ingresses, pods] = await Promise.all([client.running(), client.objects([INGRESSES]), client.pods()]);
  const live = [...running, ...ingresses];
  await checkPorts(session, observed.existing, live, pods);
  report.progress(`Project ${client.project} is up in the namespace ${client.namespace}.\n`);
  for (const line of summaryOf(part, live, pods, observed)) report.progress(`    ${printable(line)}\n`);
  return part.services.flatMap((service) => urlsOf(service, live));
}

/** Pulls the images on the services' machines, and replaces no container. */
export async function pull(session: Session, source: Source, names: readonly string[]): Promise<void> {
  if (!(await session.client.hasNamespace())) await session.client.createNamespace();
  const observed = await observe(session.client);
  const draft = source.translate(observed);
  const isBuilt = (reference: string) =>
    draft.builds.some(({ service }) =>
      reference.endsWith(`/${session.client.namespace}/${objectName(service)}:latest`),
    );
  const services = servicesNamed(draft, names).map((one) => ({
    ...one,
    images: one.images.filter(({ reference }) => !isBuilt(reference)),
  }));
  const before = deployedImages(draft, observed.existing).knownImages;
  const { knownImages } = await resolveImages(session, source, observed, {
    choose: () => services,
    build: 'never',
    pulls: () => true,
  });
  const after = services
    .filter(({ images }) => images.some(({ service }) => knownImages.get(service)?.id !== before.get(service)?.id))
    .flatMap((one) => deployedAs(one, observed.existing))
    .flatMap((one) => [
      ...annotation(one, PULLED, 'true'),
      { type: 'say', text: `${serviceOf(one)}: has a new image, which skein up deploys` } as const,
    ]);
  await execute(session, { ...EMPTY_PLAN, after }, observed);
}
