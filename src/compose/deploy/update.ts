/**
 * Carries out the plan of `up` or `rollback` as a recorded deployment, and takes it back if it fails (ADR 85).
 *
 * | step | after an interruption, the next command |
 * |---|---|
 * | the new Secrets are created | uses or deletes them |
 * | the deployment is recorded, and the services are rolled out | continues it; a failure takes back both |
 * | it has failed, and is taken back | the same; the Git runner only finishes taking it back |
 * | it has succeeded, and what is obsolete is deleted | deletes the rest; a failure returns to this version |
 */
import type { Stored } from '../../api/object.js';
import { pointText } from '../../api/storage/points.js';
import { printable } from '../../base/printable.js';
import { reasonToStay } from './changed-data.js';
import { DeploymentRecord, readInterrupted, type DeploymentProgress, type Interrupted } from './deployment-record.js';
import { baselineOf, continues, deploymentOf, type Deployment } from './deployment.js';
import { DeployError, ReportedError } from './environment.js';
import { leftText } from './execute.js';
import { isHeld, isSuspended } from './lifecycle-plan.js';
import { restoreHomes } from './machines.js';
import { stillServing } from './new-code.js';
import type { Observed } from './observe.js';
import { EMPTY_PLAN, operationsOf, type Operation, type Plan } from './plan.js';
import { isWorkload } from './project-client.js';
import { Rollout } from './rollout.js';
import { endedBy, refusalsOf } from './rules.js';
import type { Session } from './session.js';
import { planUndo } from './undo-plan.js';
import { UpdatePoint } from './update-point.js';
import { hasVersions } from './versions.js';

const MAX_FAILURE_CHARS = 400;

/** Whether a plan that fails is taken back. */
export type Undo = 'never' | 'if-safe' | 'always';

export interface UpdateRequest extends Pick<Deployment, 'target' | 'inputs'> {
  readonly undo: Undo;
  /** Records the version, once the deployment has succeeded. */
  readonly recordVersion: () => Promise<void>;
}

/** Returns every workload, also after one that stays unhealthy, and reports the outcome. */
async function rollBack(session: Session, undo: Plan, baseline: Observed): Promise<void> {
  const { client, report } = session;
  const writer = new Rollout(session, undo, baseline);
  let isHealthy = true;
  report.progress('Rolling back.\n');
  await restoreHomes(client, baseline.machines.homes);
  await writer.perform(undo.before);
  for (const step of undo.steps) {
    await writer.perform(step.operations);
    if (isSuspended(step.workload) || isHeld(step.workload)) continue;
    try {
      await new Rollout(session, { ...EMPTY_PLAN, steps: [{ ...step, operations: [] }] }, baseline).run();
    } catch (error) {
      if (!(error instanceof DeployError)) throw error;
      isHealthy = false;
    }
  }
  await writer.perform(undo.after);
  report.warning(`The update was rolled back${isHealthy ? '' : ', but the earlier version is not healthy either'}.\n`);
}

/** A workload that the failed plan has not reached gets back the exposure that it had, so no rule asks about it. */
function refusalsToUndo(undo: Plan, baseline: Observed, now: readonly Stored[]): string[] {
  const ended = endedBy(undo);
  const existing = now.filter((one) => !isWorkload(one) || ended.includes(one));
  return refusalsOf(undo, { command: 'rollback', observed: { ...baseline, existing }, losses: [] });
}

/** The command that returns to the data from before the update, for a project that was not rolled back. */
function wayBack({ point }: DeploymentProgress): string {
  if (!point) return '';
  const commands = point.version
    ? 'skein rollback --data'
    : `skein rewind --to ${pointText(point.atMs)} and skein rollback`;
  return `To return to the earlier version with its data from before this update, run ${commands}\n`;
}

/** For `--rollback`, which takes an update back whatever it has done to the data. */
function noteData({ report }: Session, { point }: DeploymentProgress): void {
  if (point)
    report.warning(`If the update has changed data, return that too with skein rewind --to ${pointText(point.atMs)}\n`);
}

interface Failed {
  readonly deployment: Deployment;
  readonly baseline: Observed;
  /** The deployment writes to a project that had workloads. */
  readonly isUpdate: boolean;
  readonly error: unknown;
}

async function afterFailure(session: Session, record: DeploymentRecord, failed: Failed, undo: Undo): Promise<void> {
  const { client, report } = session;
  const { deployment, baseline, isUpdate, error } = failed;
  const hasNeverRun = isUpdate && undo === 'if-safe' && deployment.wasFailing && !(await hasVersions(client));
  if (!isUpdate || hasNeverRun || undo === 'never')
    return report.warning(leftText(client) + (isUpdate ? wayBack(record.progress) : ''));
  const failedState = await client.objects();
  const undoFrom = (now: readonly Stored[]) => planUndo(deployment.entries, baseline.existing, now);
  const [refusal] = refusalsToUndo(undoFrom(failedState), baseline, failedState);
  const facts = { deployment, baseline, progress: record.progress };
  const reason = refusal ?? (undo === 'if-safe' ? await reasonToStay(session, facts, failedState) : undefined);
  if (reason !== undefined) {
    const serving = stillServing(baseline.existing, failedState, await client.pods());
    const left = serving.length > 0 ? ` The earlier version of ${serving.join(', ')} still serves.` : '';
    const advice = 'Run skein up to go on, or skein rollback if the earlier version can read the data';
    return report.warning(
      `The update is not rolled back: ${printable(reason)}.${left} ${advice}.\n${wayBack(record.progress)}`,
    );
  }
  if (undo === 'always') noteData(session, record.progress);
  const failure =
    error instanceof DeployError ? error.message.split('\n', 1)[0]?.slice(0, MAX_FAILURE_CHARS) : undefined;
  await record.advance({ phase: 'undoing', failure });
  await rollBack(session, undoFrom(await client.objects()), baseline);
}

/** The interrupted deployment that `plan` continues, if there is one. */
async function continued({ client, report }: Session, plan: Plan, observed: Observed) {
  const begun = await readInterrupted(client, observed);
  if (!begun || begun.progress.phase === 'committed' || !continues(plan, begun, observed)) return undefined;
  report.progress('Continuing the deployment that was interrupted.\n');
  return begun;
}

const createsSecret = (one: Operation) => one.type === 'apply' && one.object.kind === 'Secret';

export async function update(session: Session, plan: Plan, observed: Observed, request: UpdateRequest): Promise<void> {
  const { undo, target, inputs } = request;
  const operations = operationsOf(plan);
  const begun = await continued(session, plan, observed);
  const deployment = { ...deploymentOf(plan, observed, begun), target, inputs };
  const record = new DeploymentRecord(session, { phase: 'applying', point: begun?.progress.point });
  const point = await UpdatePoint.of(session, plan, observed, async (taken) => {
    // Without a version, the data may be that of the interrupted deployment, whose own point is the way back.
    if (taken.version !== '' || !record.progress.point) await record.advance({ point: taken });
  });
  const rest = { ...plan, before: plan.before.filter((one) => !createsSecret(one)) };
  const rollout = new Rollout(session, rest, observed, point);
  const needsRecord = deployment.entries.length > 0 || target !== undefined;
  try {
    // No pod uses them yet. They come first, so that the record cannot take their place in a quota.
    await rollout.perform(plan.before.filter(createsSecret));
    await (needsRecord ? record.open(deployment) : record.close());
    await rollout.run();
  } catch (error) {
    if (plan.steps.length === 0) throw error;
    session.report.failure(error);
    const baseline = baselineOf(deployment, observed);
    const writes = begun !== undefined || operations.some(({ type }) => type === 'apply');
    const failed = { deployment, baseline, isUpdate: writes && baseline.existing.some(isWorkload), error };
    await afterFailure(session, record, failed, undo);
    await record.close();
    throw new ReportedError();
  }
  // The files tell the next `up` what is left to do. Only the record tells that to the next `rollback`.
  await (target ? record.advance({ phase: 'committed' }) : record.close());
  await rollout.perform(plan.after);
  await request.recordVersion();
  if (target) await record.close();
}

/** Goes on with taking back a deployment that has failed, and throws that failure again. */
export async function finishUndo(session: Session, begun: Interrupted, observed: Observed): Promise<never> {
  const baseline = baselineOf(begun, observed);
  session.report.failure(new DeployError(printable(begun.progress.failure ?? '')));
  await rollBack(session, planUndo(begun.entries, baseline.existing, observed.existing), baseline);
  await new DeploymentRecord(session, begun.progress).close();
  throw new ReportedError();
}
