/** The last two steps of every command: its plan is checked against the rules, and carried out. */
import type { Pod } from '../../api/types/core-v1.js';
import { printable } from '../../base/printable.js';
import { hasFinished, serviceOf } from './changes.js';
import { lossesOf, trashText, withTrashNodes } from './container-data.js';
import { refuse, ReportedError } from './environment.js';
import { restoreHomes } from './machines.js';
import type { Observed } from './observe.js';
import { originOf } from './origins.js';
import { operationsOf, type Plan } from './plan.js';
import { isWorkload } from './project-client.js';
import { Rollout } from './rollout.js';
import { endedBy, reasonsToStay, refusalsOf, type Intent } from './rules.js';
import type { Session } from './session.js';
import { hasVersions } from './versions.js';

/** Throws the refusals, or prints the warnings. A dry run reads no image, so it cannot tell what containers hold. */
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
  const trashed = losses.filter(({ service }) => !moved.includes(service)).map(trashText);
  for (const line of [...trashed, ...plan.warnings]) session.report.warning(`${printable(line)}\n`);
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

export async function execute(session: Session, plan: Plan, observed: Observed, undo: Undo = 'never'): Promise<void> {
  const { client, report } = session;
  const rollout = new Rollout(session, plan, observed);
  try {
    await rollout.run();
  } catch (error) {
    if (plan.steps.length === 0) throw error;
    report.failure(error);
    const isUpdate = observed.existing.some(isWorkload) && operationsOf(plan).some(({ type }) => type === 'apply');
    const hasNeverRun = isUpdate && undo === 'if-safe' && wasFailing(observed) && !(await hasVersions(client));
    const reasons =
      isUpdate && !hasNeverRun && undo === 'if-safe' ? reasonsToStay(plan, observed, await client.pods()) : [];
    if (reasons.length > 0) {
      const advice = 'Run skein up to go on, or skein rollback if the earlier version can read the data';
      report.warning(`The update is not rolled back: ${printable(reasons.join('; '))}. ${advice}.\n`);
    } else if (!isUpdate || hasNeverRun || undo === 'never') {
      report.warning(`The project is left as it is; see skein get pods -n ${client.namespace}.\n`);
    } else {
      const known = new Set(observed.existing.map(({ metadata }) => metadata.uid));
      for (const job of (await client.running()).filter((one) => hasFinished(one) && !known.has(one.metadata.uid)))
        report.warning(`Warning about data: ${serviceOf(job)} has run, and what it has changed is not rolled back\n`);
      report.progress('Rolling back.\n');
      await restoreHomes(client, observed.machines.homes);
      const isHealthy = await rollout.rollBack();
      report.warning(
        `The update was rolled back${isHealthy ? '' : ', but the earlier version is not healthy either'}.\n`,
      );
    }
    throw new ReportedError();
  }
  await rollout.perform(plan.after);
}
