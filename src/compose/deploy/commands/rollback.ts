/** `rollback`: deploys a recorded version in place of the files. With `--data`, it rewinds the volumes first. */
import type { Stored } from '../../../api/object.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { printable } from '../../../base/printable.js';
import { objectsOf, type Translation } from '../../translate/translate.js';
import { aboutExposure, difference } from '../../warnings.js';
import { changesText, claimsOf, planChanges } from '../plans/changes.js';
import { DeployError, refuse } from '../environment.js';
import { check } from '../operation/execute.js';
import { republishedHosts } from '../observation/exposure.js';
import { refuseUnfinished } from '../observation/import-marks.js';
import { inspectImages, planInspections } from '../images/inspection.js';
import { missingClaims, observe, type Observed } from '../observation/observe.js';
import type { ProjectClient } from '../project-client.js';
import { digestOfRecord } from '../versions/record-secrets.js';
import { planRewind, QUESTION, type Consent } from './rewind.js';
import { differs, staleHomes, translationOf, withoutRiskyJobs } from '../plans/rollback-plan.js';
import { endedBy } from '../plans/rules.js';
import { planUpdate } from '../plans/update-plan.js';
import { readHistory, versionIn, type Version } from '../versions/versions.js';
import type { Session } from '../session.js';
import { versionMark } from '../../../api/storage/points.js';
import type { Work } from '../operation/order.js';
import { operate } from '../operation/submit.js';
import { chooseVersion, endOf } from '../versions/version-choice.js';
import { hasWorked, originOfEntry } from '../versions/version-entry.js';

export interface RollbackRequest {
  /** The number of a version. */
  readonly to?: number | undefined;
  readonly dryRun?: true;
  readonly rerun?: readonly string[];
  readonly discardContainerData?: true;
  /** Present if the data returns too. It rejects unless the user agrees. */
  readonly approveData?: Consent['approve'] | undefined;
}

const changesFor = (client: ProjectClient, { others }: Version, to: Translation, existing: readonly Stored[]) =>
  planChanges(client, to, existing, { disabled: new Set(others), scratch: client.namespace });

async function choose(client: ProjectClient, { existing }: Observed, { to, approveData }: RollbackRequest) {
  const history = await readHistory(client);
  const good = history.find(hasWorked);
  const last = good && to === undefined ? versionIn(good, client.project) : undefined;
  const isEdited = last !== undefined && differs(await changesFor(client, last, translationOf(last), existing));
  const entry = chooseVersion(history, { to, withData: approveData !== undefined, isEdited });
  const where = `the project ${printable(client.project)} in the namespace ${client.namespace}`;
  if (!entry) throw new DeployError(`no earlier version of ${where} is recorded; run skein up with the earlier files`);
  const end = endOf(history, entry, versionMark(entry.time));
  if (approveData && !end)
    refuse([`no point has the data as version ${entry.number} left it; see skein history and skein volume points`]);
  const isLast = to === undefined && entry === good;
  return { entry, end, isEdited: isLast && isEdited, isRunning: isLast && !isEdited };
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

export async function planReturn({ client }: Session, whole: Version, observed: Observed, rerun: readonly string[]) {
  const { existing } = observed;
  const jobs = whole.services.filter(({ workload }) => workload.kind === 'Job').map(({ name }) => name);
  refuse(rerun.filter((name) => !jobs.includes(name)).map((name) => `--rerun: that version has no Job ${name}`));
  const { version, leftOut } = withoutRiskyJobs(whole, existing, rerun);
  const translation = translationOf(version, existing);
  const changes = await changesFor(client, version, translation, existing);
  return { version, leftOut, translation, changes, plan: planUpdate({ translation, changes }, observed) };
}

export const rolledBackText = ({ project }: ProjectClient): string =>
  `Project ${printable(project)} is rolled back. Its files are unchanged, and the next skein up deploys them.\n`;

/** Reports what the rollback would do, or throws its refusals. Undefined if there is nothing to do. */
async function planRollback(session: Session, request: RollbackRequest): Promise<Work | undefined> {
  const { client, report } = session;
  const { approveData, rerun = [] } = request;
  const observed = await observe(client);
  const { existing, machines, claims } = observed;
  refuseUnfinished(claims);
  const { entry, end, isEdited, isRunning } = await choose(client, observed, request);
  if (isRunning && !approveData) {
    report.progress(
      `Version ${entry.number}, the last that worked, is deployed already. For an earlier one, give --to.\n`,
    );
    return undefined;
  }
  const whole = versionIn(entry, client.project);
  const { version, leftOut, translation, changes, plan } = await planReturn(session, whole, observed, rerun);
  const why = isEdited ? 'The project has changed since its last successful up. ' : '';
  report.progress(`${why}Returning to version ${entry.number} of ${printable(version.time)}.\n`);
  const leaving = endedBy(plan);
  const deleted = (await missingClaims(client, translation)).map(
    (name) => `that version needs the volume ${name}, which has been deleted; restore it first`,
  );
  refuse([...deleted, ...staleHomes(translation, leaving, machines)]);
  if (!request.dryRun) refuse(await movedImages(session, { version, translation, pods: machines.pods }));
  const used = translation.services.flatMap(({ workload }) => claimsOf(workload));
  const unmounted = new Set(leaving.flatMap(claimsOf).filter((one) => !used.includes(one)));
  const warnings = [
    ...plan.warnings,
    ...leftOut.map((name) =>
      difference(`${name} is not run again, because it may overwrite data; --rerun ${name} runs it`),
    ),
    ...Array.from(unmounted, (name) => difference(`that version does not mount the volume ${name}; it is kept`)),
    ...republishedHosts(existing, objectsOf(translation)).map((host) =>
      aboutExposure(
        `an Ingress serves ${host} again, without a proxy's passwords and allow lists; see skein up --routes`,
      ),
    ),
  ];
  await check(session, { ...plan, warnings }, observed, { ...request, command: 'rollback' }, request.dryRun);
  report.progress(changesText(changes, existing));
  if (approveData && end) {
    const planned = await planRewind(session, observed, { volumes: [] }, () => end);
    if (!request.dryRun) await approveData(QUESTION);
    return { ...planned, version: { digest: digestOfRecord(entry), rerun } };
  }
  report.progress('Data in volumes is not rolled back.\n');
  const change = {
    services: translation.services,
    rewritten: [],
    commit: entry.commit,
    subject: entry.subject,
    of: originOfEntry(entry),
  };
  const done = { type: 'say', text: rolledBackText(client).trimEnd() } as const;
  return { type: 'deploy', plan: { ...plan, after: [...plan.after, done] }, observed, undo: 'always', ...change };
}

export async function rollback(session: Session, request: RollbackRequest): Promise<void> {
  if (request.dryRun) await planRollback(session, request);
  else await operate(session, 'rollback', () => planRollback(session, request));
}
