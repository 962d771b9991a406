/** `rollback`: deploys a recorded version in place of the files. With `--data`, it rewinds the volumes first. */
import type { Stored } from '../../api/object.js';
import type { Pod } from '../../api/types/core-v1.js';
import { printable } from '../../base/printable.js';
import { objectsOf, type Translation } from '../translate/translate.js';
import { aboutExposure, difference } from '../warnings.js';
import { changesText, claimsOf, planChanges } from './changes.js';
import { readInterrupted, type Interrupted } from './deployment-record.js';
import { DeployError, refuse } from './environment.js';
import { check, execute } from './execute.js';
import { republishedHosts } from './exposure.js';
import { refuseUnfinished } from './import-marks.js';
import { inspectImages, planInspections } from './inspection.js';
import { withLock } from './lock.js';
import { missingClaims, observe, type Observed } from './observe.js';
import type { ProjectClient } from './project-client.js';
import { forgetRecords } from './record-secrets.js';
import { readRewind, unfinishedText, type RewindRecord } from './rewind-record.js';
import { startUsers } from './rewind-users.js';
import { finishRewind, planRewind, QUESTION, resumed, rewindVolumes, type Consent } from './rewind.js';
import { differs, staleHomes, translationOf, withoutRiskyJobs } from './rollback-plan.js';
import { endedBy } from './rules.js';
import { planUpdate } from './update-plan.js';
import { update } from './update.js';
import { readVersions, recordVersion, type Version } from './versions.js';
import type { Session } from './session.js';

export interface RollbackRequest {
  readonly dryRun?: true;
  readonly rerun?: readonly string[];
  readonly discardContainerData?: true;
  /** Present if the data returns too. It rejects unless the user agrees. */
  readonly approveData?: Consent['approve'] | undefined;
}

const changesFor = (client: ProjectClient, { others }: Version, to: Translation, existing: readonly Stored[]) =>
  planChanges(client, to, existing, { disabled: new Set(others), scratch: client.namespace });

/**
 * An interrupted `rollback` keeps its version. After an `up` that did not finish, or a change by other means, the
 * previous successful one is the last that was recorded.
 */
async function chooseVersion(client: ProjectClient, existing: readonly Stored[], interrupted: Interrupted | undefined) {
  const [last, previous] = await readVersions(client);
  const target = interrupted?.target;
  const isLast =
    target?.isLast ??
    (last !== undefined &&
      (interrupted !== undefined || differs(await changesFor(client, last, translationOf(last), existing))));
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

async function planReturn({ client }: Session, whole: Version, observed: Observed, rerun: readonly string[]) {
  const { existing } = observed;
  const jobs = whole.services.filter(({ workload }) => workload.kind === 'Job').map(({ name }) => name);
  refuse(rerun.filter((name) => !jobs.includes(name)).map((name) => `--rerun: that version has no Job ${name}`));
  const { version, leftOut } = withoutRiskyJobs(whole, existing, rerun);
  const translation = translationOf(version, existing);
  const changes = await changesFor(client, version, translation, existing);
  return { version, leftOut, translation, changes, plan: planUpdate({ translation, changes }, observed) };
}

/** An interrupted command may have deployed a part of its version, so the project no longer tells which that is. */
async function versionOf(client: ProjectClient, { time, isLast }: NonNullable<RewindRecord['version']>) {
  const version = (await readVersions(client)).find((one) => one.time === time);
  if (version) return { version, isLast };
  throw new DeployError('the version of the interrupted rollback is no longer recorded; run skein rewind --undo');
}

/** The earlier version starts only on its own data, and a failure is not taken back: that would mix them again. */
async function returnWithData(session: Session, whole: Version, chosen: RewindRecord, rerun: readonly string[]) {
  const { client } = session;
  const record = await rewindVolumes(session, chosen);
  const isLast = record.version?.isLast === true;
  async function start(): Promise<void> {
    await forgetRecords(client, 'deployment');
    const observed = await observe(client);
    const { plan, translation } = await planReturn(session, whole, observed, rerun);
    await execute(session, plan, observed);
    await recordVersion(client, translation.services, session, { replacesLast: isLast });
    await startUsers(session, record);
    session.report.progress(doneText(client));
  }
  const both = record.mark !== '' && !isLast ? ', or skein rollback --data again for that data and its version' : '';
  await finishRewind(session, start, `To get back the data that was replaced, run skein rewind --undo${both}.`);
}

const doneText = ({ project }: ProjectClient) =>
  `Project ${printable(project)} is rolled back. Its files are unchanged, and the next skein up deploys them.\n`;

async function returnToVersion(session: Session, request: RollbackRequest): Promise<void> {
  const { client, report } = session;
  const { approveData } = request;
  const observed = await observe(client);
  const { existing, machines, claims } = observed;
  refuseUnfinished(claims);
  const begun = await readRewind(client);
  if (begun && !(approveData && begun.version)) refuse([unfinishedText(begun)]);
  // Only recording its version again removes the one that an interrupted command was returning to.
  if (begun?.isRewound && !(await readVersions(client)).some(({ time }) => time === begun.version?.time))
    return request.dryRun
      ? undefined
      : finishRewind(session, () => startUsers(session, begun), doneText(client).trimEnd());
  const found = begun ? undefined : await readInterrupted(client, observed);
  if (found?.isRecorded && !approveData) {
    report.progress('Finishing the rollback that was interrupted.\n');
    if (request.dryRun) return;
    await forgetRecords(client, 'deployment');
    return report.progress(doneText(client));
  }
  const interrupted = found?.isRecorded ? undefined : found;
  const { version: whole, isLast } = await (begun?.version
    ? versionOf(client, begun.version)
    : chooseVersion(client, existing, interrupted));
  const rerun = [...(request.rerun ?? []), ...(interrupted?.target?.jobs ?? [])];
  const { version, leftOut, translation, changes, plan } = await planReturn(session, whole, observed, rerun);
  const why = isLast ? 'The project has changed since its last successful up. ' : '';
  report.progress(`${why}Returning to the version of ${printable(version.time)}.\n`);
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
  if (approveData) {
    const moment = { type: 'version', version: whole } as const;
    const planned = begun
      ? resumed(session, begun)
      : await planRewind(session, observed, { volumes: [] }, () => moment);
    if (request.dryRun) return;
    await approveData(QUESTION);
    return returnWithData(session, whole, { ...planned, version: { time: whole.time, isLast } }, rerun);
  }
  report.progress('Data in volumes is not rolled back.\n');
  if (request.dryRun) return;
  const jobs = version.services.filter(({ workload }) => workload.kind === 'Job').map(({ name }) => name);
  const runs = (name: string) =>
    plan.steps.some((one) => one.name === name && one.operations.some(({ type }) => type === 'apply'));
  await update(session, plan, observed, {
    undo: 'always',
    target: { isLast, jobs: jobs.filter(runs) },
    recordVersion: () => recordVersion(client, translation.services, session, { replacesLast: isLast }),
  });
  report.progress(doneText(client));
}

export const rollback = (session: Session, request: RollbackRequest): Promise<void> =>
  request.dryRun
    ? returnToVersion(session, request)
    : withLock(session, 'rollback', (held) => returnToVersion(held, request));
