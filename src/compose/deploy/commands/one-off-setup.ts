/**
 * Provides what a one-off container needs, as `up` would: its image, its volumes, and the services that it depends on.
 * Nothing that is deployed already is replaced.
 */
import { printable } from '../../../base/printable.js';
import type { Warn } from '../../problems.js';
import type { ClaimPlan } from '../../translate/claims.js';
import { dataNames } from '../../translate/data-names.js';
import { objectName } from '../../translate/names.js';
import type { ServicePlan, Translation } from '../../translate/translate.js';
import { isRisk, Warnings } from '../../warnings.js';
import { announce } from './acceptance.js';
import { admissions } from '../plans/admission.js';
import { changesText, planChanges, serviceOf } from '../plans/changes.js';
import { DeployError, refuse } from '../environment.js';
import { check } from '../operation/execute.js';
import { joining } from '../observation/exposure.js';
import { refuseUnfinished } from '../observation/import-marks.js';
import { awaitsUp } from '../images/kept-images.js';
import { isSuspended, planStart } from '../plans/lifecycle-plan.js';
import { observe, type Observed } from '../observation/observe.js';
import { dependenciesOf, oneOffVolumes } from './one-off.js';
import { withOrigins } from '../plans/origins.js';
import { isWorkload } from '../project-client.js';
import { isAbout, partOf, resolveImages, type Images, type Source } from '../images/resolve.js';
import { isLeftOut, sharingTexts } from '../observation/restored-copy.js';
import { planUpdate } from '../plans/update-plan.js';
import type { Session } from '../session.js';
import { operate } from '../operation/submit.js';

export interface SetupRequest {
  readonly key: string;
  /** Whether to start the dependencies. */
  readonly deps: boolean;
  readonly build?: boolean;
  /** `always` asks the registry for the service's tag again. */
  readonly pull?: string | undefined;
}

export interface Setup {
  readonly translation: Translation;
  readonly service: ServicePlan;
  /** The claims that were created. */
  readonly claims: readonly ClaimPlan[];
}

/** The service, and those of its dependencies that have to be started. */
function neededIn(translation: Translation, { key, deps }: SetupRequest, { existing }: Observed) {
  const service = translation.services.find(({ name }) => name === key);
  // A pod of its own would bypass the other's network, which is often a VPN.
  if (!service) throw new DeployError(printable(`${key} has the network of another service; use skein exec`));
  refuse(sharingTexts([service]));
  const liveOf = ({ workload }: ServicePlan) =>
    existing.filter((one) => isWorkload(one) && serviceOf(one) === serviceOf(workload));
  const dependencies = deps ? dependenciesOf(service, translation).filter((one) => !isLeftOut(one)) : [];
  const absent = dependencies.filter((one) => liveOf(one).length === 0);
  return { service, absent, all: [...absent, service], stopped: dependencies.flatMap(liveOf).filter(isSuspended) };
}

function lackOf({ random }: Session, source: Source, request: SetupRequest, observed: Observed, images: Images) {
  refuseUnfinished(observed.claims);
  const found: Parameters<Warn>[] = [];
  const options = { ...observed, ...images, dataNames: dataNames([], random) };
  const translation = withOrigins(
    source.translate(options, (...warning) => void found.push(warning)),
    source.project,
  );
  const { service, absent, all, stopped } = neededIn(translation, request, observed);
  const started = partOf(translation, absent);
  const own = oneOffVolumes(service)
    .map(({ persistentVolumeClaim }) => persistentVolumeClaim?.claimName)
    .filter((name) => !observed.claims.some(({ metadata }) => metadata.name === name));
  const claims = translation.claims.filter(
    (one) => started.claims.includes(one) || own.includes(one.object.metadata.name),
  );
  const isHoused = (name: string) =>
    observed.machines.homes.some((home) => objectName(home.service) === objectName(name));
  const homes = partOf(translation, all).homes.filter((home) => !isHoused(home.service));
  const warnings = new Warnings();
  const others = translation.services.filter((one) => !all.includes(one));
  for (const [at, text, subject] of found)
    if (isAbout(all, subject?.key) || (subject && isRisk(subject) && !isAbout(others, subject.key)))
      warnings.add(at, text, subject);
  const isComplete = [absent, claims, homes, stopped, joining(translation)].every(({ length }) => length === 0);
  return {
    setup: { translation, service, claims },
    part: { ...started, claims, homes },
    stopped,
    warnings,
    isComplete,
  };
}

/** Takes the lock only if something is missing, so that a command can be run while `up` waits for a service. */
export async function setUp(session: Session, source: Source, request: SetupRequest): Promise<Setup> {
  const first = await observe(session.client);
  refuseUnfinished(first.claims);
  const choose = (translation: Translation) => neededIn(translation, request, first).all;
  choose(source.translate(first));
  if (!(await session.client.hasNamespace())) await session.client.createNamespace();
  const build = request.build ? 'always' : 'missing';
  // A migration that is run between `pull` and `up` is meant for the new image.
  const pulls = ({ name, images }: ServicePlan) =>
    (request.pull === 'always' && name === request.key) ||
    images.some(({ reference }) => awaitsUp(reference, first.existing));
  const images = await resolveImages(session, source, first, { choose, build, pulls });
  const lack = lackOf(session, source, request, first, images);
  if (lack.isComplete) {
    await announce(session, lack.warnings.all().filter(isRisk));
    return lack.setup;
  }
  let result = lack.setup;
  await operate(session, 'run', async () => {
    const { client, report } = session;
    const observed = await observe(client);
    const { setup, part, stopped, warnings } = lackOf(session, source, request, observed, images);
    const disabled = new Set(observed.existing.map(serviceOf));
    const { translation, policies: extra } = admissions(part, observed.existing, []);
    const changes = await planChanges(client, translation, observed.existing, {
      disabled,
      scratch: client.namespace,
      extra,
    });
    const plan = { ...planUpdate({ translation, changes }, observed), warnings: warnings.all() };
    await check(session, plan, observed, { command: 'run', project: source.project, whole: setup.translation });
    if (changes.changed.size > 0) report.progress(changesText(changes, observed.existing));
    result = setup;
    return { type: 'plans', plans: [planStart({ workloads: stopped, named: [] }, []), plan], observed };
  });
  return result;
}
