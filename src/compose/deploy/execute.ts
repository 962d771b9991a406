/** The last two steps of every command: its plan is checked against the rules, and carried out. */
import { printable } from '../../base/printable.js';
import { serviceOf } from './changes.js';
import { lossesOf, trashText, withTrashNodes } from './container-data.js';
import { refuse, ReportedError } from './environment.js';
import type { Observed } from './observe.js';
import { operationsOf, type Plan } from './plan.js';
import type { ProjectClient } from './project-client.js';
import { Rollout } from './rollout.js';
import { endedBy, refusalsOf, type Intent } from './rules.js';
import type { Session } from './session.js';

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

export const leftText = ({ namespace }: ProjectClient): string =>
  `The project is left as it is; see skein get pods -n ${namespace}.\n`;

/** A failure is not taken back. `update.ts` carries out the plans for which it is. */
export async function execute(session: Session, plan: Plan, observed: Observed): Promise<void> {
  const rollout = new Rollout(session, plan, observed);
  try {
    await rollout.run();
  } catch (error) {
    if (plan.steps.length === 0) throw error;
    session.report.failure(error);
    session.report.warning(leftText(session.client));
    throw new ReportedError();
  }
  await rollout.perform(plan.after);
}
