/**
 * The controller's side of an operation. Every step can be repeated, so another peer goes on from the progress that
 * was stored last. The order is a user's, and the session has only that user's rights.
 */
import type { ProjectOperation } from '../../../api/skein/projects.js';
import { serviceOf } from '../plans/changes.js';
import { removedBy } from '../plans/plan.js';
import { isWorkload } from '../project-client.js';
import type { Warning } from '../../warnings.js';
import { DeployError } from '../environment.js';
import { execute } from './execute.js';
import { forgetRecords } from '../versions/record-secrets.js';
import type { OperationSession } from '../session.js';
import { update } from './update.js';
import { deployAfterMerge } from './after-merge.js';
import type { Order, Work } from './order.js';
import { rewindData } from './rewinding.js';

/** The client decides about these warnings, and submits the operation again if it accepts them. */
export class Unaccepted extends DeployError {
  constructor(readonly risks: readonly Warning[]) {
    super('stopped because of a new warning');
  }
}

const ask = (risks: readonly Warning[]) =>
  risks.length > 0 ? Promise.reject(new Unaccepted(risks)) : Promise.resolve();

/** Whether it changes which versions or services are deployed. `start` removes a Job only to make it again. */
export function isDeployment({ command }: ProjectOperation, work: Work): boolean {
  if (work.type === 'plans') return ['down', 'rm'].includes(command) && work.plans.flatMap(removedBy).some(isWorkload);
  return work.type !== 'rewind' || work.version !== undefined;
}

/** Throws unless it succeeds. */
export async function perform(base: Omit<OperationSession, 'timeoutMs'>, order: Order): Promise<void> {
  const { work, timeoutMs, warnings } = order;
  const session = {
    ...base,
    timeoutMs,
    accepts: warnings === 'accepted',
    ...(warnings === 'asked' && { approve: ask }),
  };
  if (work.type === 'deploy') return update(session, work);
  if (work.type === 'rewind') return rewindData(session, work);
  if (work.type === 'merge') return deployAfterMerge(session, work);
  for (const plan of work.plans) await execute(session, plan, work.observed);
  if (work.removes) await forgetRecords(session.client);
  if (!isDeployment(session.operation, work)) return;
  const workloads = await session.client.workloads();
  session.journal.noteLeft(Object.fromEntries(workloads.map((one) => [serviceOf(one), undefined])));
}
