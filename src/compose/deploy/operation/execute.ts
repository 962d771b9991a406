/** A command checks its plan against the rules, and the controller carries it out. */
import { announce } from '../commands/acceptance.js';
import { copyWarnings, lossesOf } from '../observation/container-data.js';
import { refuse, ReportedError } from '../environment.js';
import type { Observed } from '../observation/observe.js';
import type { Plan } from '../plans/plan.js';
import type { ProjectClient } from '../project-client.js';
import { Rollout } from './rollout.js';
import { endedBy, refusalsOf, type Intent } from '../plans/rules.js';
import type { Session } from '../session.js';
import { errorText } from '../../../base/log.js';

/**
 * Throws the refusals, prints the warnings, and rejects unless their risks are accepted. A dry run reads no image, so
 * it cannot tell what containers hold.
 */
export async function check(session: Session, plan: Plan, observed: Observed, intent: Intent, isDryRun = false) {
  const mayDiscard = intent.discardContainerData || intent.volumes;
  const ended = mayDiscard ? [] : endedBy(plan);
  const losses = isDryRun ? [] : await lossesOf(session, ended);
  refuse(refusalsOf(plan, { ...intent, observed, losses }));
  const copies = ended.flatMap((one) => copyWarnings(one, observed.machines.pods));
  await announce(session, [...copies, ...plan.warnings], isDryRun);
}

export const leftText = ({ namespace }: ProjectClient): string =>
  `The project is left as it is; see skein get pods -n ${namespace}.\n`;

/** A failure is not taken back. `update.ts` carries out the plans for which it is. */
export async function execute(
  session: Session,
  plan: Plan,
  observed: Observed,
  onFailure?: (text: string) => Promise<void>,
): Promise<void> {
  const rollout = new Rollout(session, plan, observed);
  try {
    await rollout.run();
  } catch (error) {
    session.report.failure(error);
    session.report.warning(leftText(session.client));
    await onFailure?.(errorText(error));
    throw new ReportedError();
  } finally {
    await rollout.perform(plan.lastly ?? []);
  }
  await rollout.perform(plan.after);
}
