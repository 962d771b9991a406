/** The last two steps of every command: its plan is checked against the rules, and carried out. */
import { aboutData, difference } from '../warnings.js';
import { announce } from './acceptance.js';
import { serviceOf } from './changes.js';
import { copyWarnings, lossesOf, trashNotice, withTrashNodes } from './container-data.js';
import { refuse, ReportedError } from './environment.js';
import type { Observed } from './observe.js';
import { operationsOf, type Plan } from './plan.js';
import type { ProjectClient } from './project-client.js';
import { Rollout } from './rollout.js';
import { endedBy, refusalsOf, type Intent } from './rules.js';
import type { Session } from './session.js';

/**
 * Throws the refusals, prints the warnings, and rejects unless their risks are accepted. A dry run reads no image, so
 * it cannot tell what containers hold.
 */
export async function check(session: Session, plan: Plan, observed: Observed, intent: Intent, isDryRun = false) {
  const mayDiscard = intent.discardContainerData || intent.volumes;
  const mayLose = isDryRun || mayDiscard;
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
  // Docker does not use the anonymous volumes again after `down` either.
  const notices = trashed.map(trashNotice).map(intent.command === 'down' ? difference : aboutData);
  const copies = mayDiscard ? [] : endedBy(plan).flatMap((one) => copyWarnings(one, observed.machines.pods));
  await announce(session, [...notices, ...copies, ...plan.warnings], isDryRun);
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
