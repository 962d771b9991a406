/**
 * Carries out the plan of `up` or `rollback`, takes it back if it fails, and records the version (ADR 85).
 *
 * | phase | another peer goes on with |
 * |---|---|
 * | none | the plan from its start, without a second point |
 * | `undoing` | taking it back |
 * | `committed` | deleting what is obsolete |
 */
import type { Stored } from '../../../api/object.js';
import { pointText } from '../../../api/storage/points.js';
import { printable } from '../../../base/printable.js';
import { reasonToStay } from './changed-data.js';
import { deploymentOf } from '../plans/deployment.js';
import { DeployError, ReportedError } from '../environment.js';
import { leftText } from './execute.js';
import { isHeld, isSuspended } from '../plans/lifecycle-plan.js';
import { restoreHomes } from '../observation/machines.js';
import { stillServing } from './new-code.js';
import type { Observed } from '../observation/observe.js';
import { EMPTY_PLAN, operationsOf, type Plan } from '../plans/plan.js';
import { isWorkload } from '../project-client.js';
import { Rollout } from './rollout.js';
import { endedBy, refusalsOf } from '../plans/rules.js';
import type { OperationSession, Progress, Session } from '../session.js';
import { planUndo } from '../plans/undo-plan.js';
import { UpdatePoint } from './update-point.js';
import { readHistory, recordVersion } from '../versions/versions.js';
import { errorText } from '../../../base/log.js';
import type { DeployWork } from './order.js';
import { hasWorked } from '../versions/version-entry.js';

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
function wayBack({ point }: Progress): string {
  if (!point) return '';
  const commands = point.version
    ? 'skein rollback --data'
    : `skein rewind --to ${pointText(point.atMs)} and skein rollback`;
  return `To return to the earlier version with its data from before this update, run ${commands}\n`;
}

/** For `--rollback`, which takes an update back whatever it has done to the data. */
function noteData({ report }: Session, { point }: Progress): void {
  if (point)
    report.warning(`If the update has changed data, return that too with skein rewind --to ${pointText(point.atMs)}\n`);
}

const undoOf = ({ plan, observed }: DeployWork, now: readonly Stored[]) =>
  planUndo(deploymentOf(plan, observed).entries, observed.existing, now);

/** Says why if it is not. */
async function isToBeUndone(session: OperationSession, work: DeployWork): Promise<boolean> {
  const { client, report, journal } = session;
  const { plan, observed: baseline, undo } = work;
  const deployment = deploymentOf(plan, baseline);
  const isUpdate = writesIn(plan) && baseline.existing.some(isWorkload);
  const hasNeverRun =
    isUpdate && undo === 'if-safe' && deployment.wasFailing && !(await readHistory(client)).some(hasWorked);
  if (!isUpdate || hasNeverRun || undo === 'never') {
    report.warning(leftText(client) + (isUpdate ? wayBack(journal.progress) : ''));
    return false;
  }
  const failedState = await client.objects();
  const [refusal] = refusalsToUndo(undoOf(work, failedState), baseline, failedState);
  const facts = { deployment, baseline, progress: journal.progress };
  const reason = refusal ?? (undo === 'if-safe' ? await reasonToStay(session, facts, failedState) : undefined);
  if (reason === undefined) {
    if (undo === 'always') noteData(session, journal.progress);
    return true;
  }
  const serving = stillServing(baseline.existing, failedState, await client.pods());
  const left = serving.length > 0 ? ` The earlier version of ${serving.join(', ')} still serves.` : '';
  const advice = 'Run skein up to go on, or skein rollback if the earlier version can read the data';
  report.warning(
    `The update is not rolled back: ${printable(reason)}.${left} ${advice}.\n${wayBack(journal.progress)}`,
  );
  return false;
}

const writesIn = (plan: Plan) => operationsOf(plan).some(({ type }) => type === 'apply');

async function rollOut(session: OperationSession, { plan, observed }: DeployWork): Promise<void> {
  const point = await UpdatePoint.of(session, plan, observed);
  await new Rollout(session, plan, observed, point).run();
}

/** Throws unless it succeeds. A cancellation counts as a failure. */
export async function update(cancellable: OperationSession, work: DeployWork): Promise<void> {
  const session = { ...cancellable, cancelled: undefined };
  const { client, report, journal } = session;
  const { plan, observed } = work;
  const record = (outcome: 'Deployed' | 'Failed' | 'Undone', failure?: string) =>
    recordVersion(session, work, { outcome, failure, point: journal.progress.point });
  if (journal.progress.phase === undefined) {
    try {
      await rollOut(cancellable, work);
      await journal.advance({ phase: 'committed' });
    } catch (error) {
      report.failure(error);
      if (!(await isToBeUndone(session, work))) {
        if (writesIn(plan)) await record('Failed', errorText(error));
        throw new ReportedError();
      }
      await journal.advance({ phase: 'undoing', failure: errorText(error) });
    }
  }
  if (journal.progress.phase === 'undoing') {
    await rollBack(session, undoOf(work, await client.objects()), observed);
    await record('Undone', journal.progress.failure);
    throw new ReportedError();
  }
  await new Rollout(session, plan, observed).perform(plan.after);
  await record('Deployed');
}
