/** The client's side of an operation: it waits for its turn, plans, submits the plan, and follows it (ADR 85). */
import { safeSuffix } from '../../../base/random.js';
import { printable } from '../../../base/printable.js';
import {
  operationText,
  type Followed,
  type OperationName,
  type ProjectOperation,
  type ProjectState,
  type Submission,
} from '../../../api/skein/projects.js';
import type { Warning } from '../../warnings.js';
import { DeployError, ReportedError, type Report } from '../environment.js';
import { withStopTime } from '../plans/stop-time.js';
import type { Session } from '../session.js';
import { compact, type Order, type Work } from './order.js';

/** Others may be first this often before a command gives up. */
const MAX_PLANS = 5;

const SILENT: Report = { progress: () => undefined, warning: () => undefined, failure: () => undefined };

function timed(work: Work, seconds: number | undefined): Work {
  if (work.type === 'plans') return { ...work, plans: work.plans.map((plan) => withStopTime(plan, seconds)) };
  return work.type === 'deploy' ? { ...work, plan: withStopTime(work.plan, seconds) } : work;
}

/** Passes the operation's output on, and resolves with its end. */
export async function follow({ client, report }: Session, id: string, output = report): Promise<Followed> {
  for (let from = 0, wasStalled = false; ;) {
    const followed = await client.operation<Followed>('follow', { id, from });
    for (const { type, text } of followed.lines) {
      // Another user's files may have made the text.
      const safe = text.split('\n').map(printable).join('\n');
      if (type === 'failure') output.failure(new DeployError(safe));
      else output[type](safe);
    }
    if (followed.outcome) return followed;
    if (followed.isStalled && !wasStalled)
      report.warning('The operation waits for the cluster; see skein status. skein cancel --force gives it up.\n');
    [from, wasStalled] = [followed.next, followed.isStalled === true];
  }
}

/** Resolves with the last operation, once none runs. */
export async function untilIdle(session: Session): Promise<ProjectOperation | undefined> {
  for (;;) {
    const { operation } = await session.client.operation<ProjectState>('state');
    if (!operation || operation.outcome) return operation;
    session.report.warning(`Waiting for ${printable(operationText(operation))}, which skein cancel ends.\n`);
    await follow(session, operation.id, SILENT);
  }
}

/**
 * `plan` reports what it will do, and resolves with nothing if there is no work. It is called again if another
 * operation came between it and the submission, so the user is asked again. Throws unless the operation succeeds.
 */
export async function operate(
  session: Session,
  command: OperationName,
  plan: (isFirst: boolean) => Promise<Work | undefined>,
  inputs?: string,
  /** The id of the last operation, if the first plan is made from what was seen after it. */
  seenAfter?: string,
): Promise<void> {
  const { client, random, report, timeoutMs, approve } = session;
  let warnings: Order['warnings'] = approve ? 'asked' : session.accepts ? 'accepted' : 'recorded';
  for (let plans = 1; plans <= MAX_PLANS; plans++) {
    const after = (plans === 1 ? seenAfter : undefined) ?? (await untilIdle(session))?.id ?? '';
    if (session.after !== undefined && session.after !== after)
      throw new DeployError('the project has changed since this was confirmed; look at it again\nNothing was changed.');
    const work = await plan(plans === 1);
    if (!work) return;
    const id = safeSuffix(random, 16);
    const order: Order = { work: compact(timed(work, session.stopSeconds)), timeoutMs, warnings };
    const submission: Submission = { id, command, inputs, after, replacesData: work.type === 'rewind', order };
    using _ = session.whileOperating?.();
    if (!(await client.operation<{ isAccepted: boolean }>('submit', submission)).isAccepted) {
      report.warning('Another operation has come first, so the plan is made again.\n');
      continue;
    }
    const { outcome, unaccepted } = await follow(session, id);
    if (outcome === 'Succeeded') return;
    if (!approve || !unaccepted) throw new ReportedError();
    await approve(unaccepted as Warning[]);
    warnings = 'accepted';
  }
  throw new DeployError('other operations on this project keep coming first; try again');
}

/** Resolves with the operation that was running, after its end. */
export async function cancel(session: Session, force: boolean): Promise<ProjectOperation | undefined> {
  const { client, report } = session;
  const { operation } = await client.operation<ProjectState>('state');
  if (!operation || operation.outcome) return undefined;
  report.progress(`Cancelling ${printable(operationText(operation))}.\n`);
  await client.operation('cancel', { id: operation.id, force });
  return { ...operation, outcome: (await follow(session, operation.id)).outcome };
}
