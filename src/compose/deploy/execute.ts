/** The last two steps of every command: its plan is checked against the rules, and carried out. */
import type { Stored } from '../../api/object.js';
import { pointText } from '../../api/storage/points.js';
import type { Pod } from '../../api/types/core-v1.js';
import { printable } from '../../base/printable.js';
import { hasFinished, serviceOf } from './changes.js';
import { lossesOf, trashText, withTrashNodes } from './container-data.js';
import { DeployError, refuse, ReportedError } from './environment.js';
import { isHeld, isSuspended } from './lifecycle-plan.js';
import { restoreHomes } from './machines.js';
import type { Observed } from './observe.js';
import { originOf } from './origins.js';
import { EMPTY_PLAN, operationsOf, type Plan } from './plan.js';
import { isWorkload } from './project-client.js';
import { Rollout } from './rollout.js';
import { endedBy, reasonsToStay, refusalsOf, type Intent } from './rules.js';
import type { Session } from './session.js';
import { planUndo } from './undo-plan.js';
import type { UpdatePoint } from './update-point.js';
import { hasVersions } from './versions.js';

/**
 * Throws the refusals, or prints the warnings and returns what containers will lose. A dry run reads no image, so it
 * cannot tell what they hold.
 */
export async function check(session: Session, plan: Plan, observed: Observed, intent: Intent, isDryRun = false) {
  const mayLose = isDryRun || intent.discardContainerData || intent.volumes;
  const losses = mayLose ? [] : await lossesOf(session.client, endedBy(plan), intent.whole?.services ?? [], session);
  refuse(
    refusalsOf(plan, {
      ...intent,
      observed: losses.length > 0 ? await withTrashNodes(session, observed) : observed,
      losses,
    }),
  );
  const moved = operationsOf(plan).flatMap((one) =>
    one.type === 'restore-claim' ? [serviceOf(one.move.workload)] : [],
  );
  const trashed = losses.filter(({ service }) => !moved.includes(service));
  for (const line of [...trashed.map(trashText), ...plan.warnings]) session.report.warning(`${printable(line)}\n`);
  return trashed;
}

/** Workloads without an origin are of a release that recorded no versions, so they may well have run. */
function wasFailing({ existing, machines }: Observed): boolean {
  const workloads = existing.filter(isWorkload);
  const services = new Set(workloads.map(serviceOf));
  const isUp = ({ status }: Pod) =>
    status?.phase === 'Succeeded' || status?.conditions?.some((one) => one.type === 'Ready' && one.status === 'True');
  return workloads.every(originOf) && machines.pods.some((pod) => services.has(serviceOf(pod)) && !isUp(pod));
}

/** Whether a plan that fails is taken back. */
export type Undo = 'never' | 'if-safe' | 'always';

/** Returns every workload, also after one that stays unhealthy. Resolves with whether all are healthy again. */
async function rollBack(session: Session, undo: Plan, observed: Observed): Promise<boolean> {
  const writer = new Rollout(session, undo, observed);
  let isHealthy = true;
  await restoreHomes(session.client, observed.machines.homes);
  await writer.perform(undo.before);
  for (const step of undo.steps) {
    await writer.perform(step.operations);
    if (isSuspended(step.workload) || isHeld(step.workload)) continue;
    try {
      await new Rollout(session, { ...EMPTY_PLAN, steps: [{ ...step, operations: [] }] }, observed).run();
    } catch (error) {
      if (!(error instanceof DeployError)) throw error;
      isHealthy = false;
    }
  }
  await writer.perform(undo.after);
  return isHealthy;
}

/** A workload that the failed plan has not reached gets back the exposure that it had, so no rule asks about it. */
function refusalsToUndo(undo: Plan, observed: Observed, now: readonly Stored[]): string[] {
  const ended = endedBy(undo);
  const existing = now.filter((one) => !isWorkload(one) || ended.includes(one));
  return refusalsOf(undo, { command: 'rollback', observed: { ...observed, existing }, losses: [] });
}

/** The command that returns to the data from before the update, for a project that was not rolled back. */
function wayBack(point: UpdatePoint | undefined): string {
  if (point?.atMs === undefined) return '';
  const commands = point.version
    ? 'skein rollback --data'
    : `skein rewind --to ${pointText(point.atMs)} and skein rollback`;
  return `To return to the earlier version with its data from before this update, run ${commands}\n`;
}

async function afterFailure(session: Session, plan: Plan, observed: Observed, undo: Undo, point?: UpdatePoint) {
  const { client, report } = session;
  const isUpdate = observed.existing.some(isWorkload) && operationsOf(plan).some(({ type }) => type === 'apply');
  const hasNeverRun = isUpdate && undo === 'if-safe' && wasFailing(observed) && !(await hasVersions(client));
  if (!isUpdate || hasNeverRun || undo === 'never')
    return report.warning(
      `The project is left as it is; see skein get pods -n ${client.namespace}.\n${isUpdate ? wayBack(point) : ''}`,
    );
  const now = await client.objects();
  const back = planUndo(plan, observed.existing, now);
  const reasons = [
    ...(undo === 'if-safe' ? reasonsToStay(plan, observed, await client.pods()) : []),
    ...refusalsToUndo(back, observed, now),
  ];
  if (reasons.length > 0) {
    const advice = 'Run skein up to go on, or skein rollback if the earlier version can read the data';
    return report.warning(
      `The update is not rolled back: ${printable(reasons.join('; '))}. ${advice}.\n${wayBack(point)}`,
    );
  }
  const known = new Set(observed.existing.map(({ metadata }) => metadata.uid));
  for (const job of now.filter((one) => hasFinished(one) && !known.has(one.metadata.uid)))
    report.warning(`Warning about data: ${serviceOf(job)} has run, and what it has changed is not rolled back\n`);
  // A migration that fails at once, or that goes over the network, is not noticed.
  if (point?.atMs !== undefined)
    report.warning(`If the update has changed data, return that too with skein rewind --to ${pointText(point.atMs)}\n`);
  report.progress('Rolling back.\n');
  const isHealthy = await rollBack(session, back, observed);
  report.warning(`The update was rolled back${isHealthy ? '' : ', but the earlier version is not healthy either'}.\n`);
}

export async function execute(
  session: Session,
  plan: Plan,
  observed: Observed,
  undo: Undo = 'never',
  point?: UpdatePoint,
): Promise<void> {
  const rollout = new Rollout(session, plan, observed, point);
  try {
    await rollout.run();
  } catch (error) {
    if (plan.steps.length === 0) throw error;
    session.report.failure(error);
    await afterFailure(session, plan, observed, undo, point);
    throw new ReportedError();
  }
  await rollout.perform(plan.after);
}
