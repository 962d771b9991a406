/** `rollback`: deploys a recorded version in place of the files. Data stays as it is. */
import type { Stored } from '../../api/object.js';
import type { Pod } from '../../api/types/core-v1.js';
import { printable } from '../../base/printable.js';
import { objectsOf, type Translation } from '../translate/translate.js';
import { changesText, claimsOf, planChanges } from './changes.js';
import { DeployError, refuse } from './environment.js';
import { check, execute } from './execute.js';
import { republishedHosts } from './exposure.js';
import { refuseUnfinished } from './import-marks.js';
import { inspectImages, planInspections } from './inspection.js';
import { withLock } from './lock.js';
import { missingClaims, observe } from './observe.js';
import type { ProjectClient } from './project-client.js';
import { differs, staleHomes, translationOf, withoutRiskyJobs } from './rollback-plan.js';
import { endedBy } from './rules.js';
import { planUpdate } from './update-plan.js';
import { readVersions, recordVersion, type Version } from './versions.js';
import type { Session } from './session.js';

export interface RollbackRequest {
  readonly dryRun?: true;
  readonly rerun?: readonly string[];
  readonly discardContainerData?: true;
}

const changesFor = (client: ProjectClient, { others }: Version, to: Translation, existing: readonly Stored[]) =>
  planChanges(client, to, existing, { disabled: new Set(others), scratch: client.namespace });

/** After an `up` that did not finish, the previous successful one is the last that was recorded. */
async function chooseVersion(client: ProjectClient, existing: readonly Stored[]) {
  const [last, previous] = await readVersions(client);
  const isLast = last !== undefined && differs(await changesFor(client, last, translationOf(last), existing));
  const version = isLast ? last : previous;
  if (version) return { version, isLast };
  const where = `the project ${printable(client.project)} in the namespace ${client.namespace}`;
  throw new DeployError(`no earlier version of ${where} is recorded; run skein up with the earlier files`);
}

/** Pulls the images before anything stops. One without a digest can only be compared with the one that ran. */
async function movedImages(
  session: Session,
  { version, translation, pods }: { version: Version; translation: Translation; pods: readonly Pod[] },
): Promise<string[]> {
  const inspections = planInspections(translation, new Map(), pods, false);
  const found = await inspectImages(session.client, inspections, new Map(), session.timeoutMs, session);
  return inspections.flatMap(({ wish: { service, reference } }) => {
    const ran = version.services.find(({ imageIds }) => Object.hasOwn(imageIds, service))?.imageIds[service];
    const now = found.get(service)?.id;
    if (reference.includes('@') || ran === undefined || now === undefined || now === ran) return [];
    return [`${service}: ${reference} now names another image; tag ${ran}, which is in no registry, as that again`];
  });
}

async function returnToVersion(session: Session, request: RollbackRequest): Promise<void> {
  const { client, report } = session;
  const observed = await observe(client);
  const { existing, machines, claims } = observed;
  refuseUnfinished(claims);
  const { version: whole, isLast } = await chooseVersion(client, existing);
  const { rerun = [] } = request;
  const jobs = whole.services.filter(({ workload }) => workload.kind === 'Job').map(({ name }) => name);
  refuse(rerun.filter((name) => !jobs.includes(name)).map((name) => `--rerun: that version has no Job ${name}`));
  const { version, leftOut } = withoutRiskyJobs(whole, existing, rerun);
  const translation = translationOf(version, existing);
  const changes = await changesFor(client, version, translation, existing);
  const why = isLast ? 'The project has changed since its last successful up. ' : '';
  report.progress(`${why}Returning to the version of ${printable(version.time)}.\n`);
  const plan = planUpdate({ translation, changes }, observed);
  const leaving = endedBy(plan);
  const deleted = (await missingClaims(client, translation)).map(
    (name) => `that version needs the volume ${name}, which has been deleted; restore it first`,
  );
  refuse([...deleted, ...staleHomes(translation, leaving, machines)]);
  if (!request.dryRun) refuse(await movedImages(session, { version, translation, pods: machines.pods }));
  await check(session, plan, observed, { ...request, command: 'rollback' }, request.dryRun);
  report.progress(changesText(changes, existing));
  for (const name of leftOut.map(printable))
    report.warning(`Warning: ${name} is not run again, because it may overwrite data; --rerun ${name} runs it\n`);
  const used = translation.services.flatMap(({ workload }) => claimsOf(workload));
  for (const name of new Set(leaving.flatMap(claimsOf).filter((one) => !used.includes(one))))
    report.warning(`Warning about data: that version does not mount the volume ${printable(name)}; it is kept\n`);
  for (const host of republishedHosts(existing, objectsOf(translation)).map(printable))
    report.warning(
      `Warning: an Ingress serves ${host} again, without a proxy's passwords and allow lists; see skein up --routes\n`,
    );
  report.progress('Data in volumes is not rolled back.\n');
  if (request.dryRun) return;
  await execute(session, plan, observed, 'always');
  await recordVersion(client, translation.services, session, { replacesLast: isLast });
  report.progress(
    `Project ${printable(client.project)} is rolled back. Its files are unchanged, and the next skein up deploys them.\n`,
  );
}

export const rollback = (session: Session, request: RollbackRequest): Promise<void> =>
  request.dryRun
    ? returnToVersion(session, request)
    : withLock(session, 'rollback', (held) => returnToVersion(held, request));
