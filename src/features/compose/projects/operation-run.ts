/** One controller's run of one operation, until its end or until the run is aborted. */
import type { Clock } from '../../../base/clock.js';
import type { Random } from '../../../base/random.js';
import { BACKUPRESTORES, isFinished } from '../../../api/backups/resources.js';
import type { Stored } from '../../../api/object.js';
import type { Outcome, Project, ProjectOperation } from '../../../api/skein/projects.js';
import type { Client } from '../../../client/client.js';
import { DeployError, ReportedError } from '../../../compose/deploy/environment.js';
import type { Order } from '../../../compose/deploy/operation/order.js';
import { isDeployment, perform, Unaccepted } from '../../../compose/deploy/operation/perform.js';
import { UNSETTLED } from '../../../compose/deploy/operation/rewinding.js';
import { ProjectClient } from '../../../compose/deploy/project-client.js';
import type { ConnectAs } from './own-api.js';
import { Journal } from './journal.js';
import { succeeding } from './merging.js';
import { readOrder, readRecords, unlessMissing, type OperationRecord, type StoredRecord } from './operation-record.js';

export interface RunDeps {
  readonly connectAs: ConnectAs;
  readonly client: Client;
  readonly clock: Clock;
  readonly random: Random;
}

export interface Run {
  readonly project: Stored<Project>;
  readonly operation: ProjectOperation;
  readonly stored: StoredRecord;
  /** Ends the run, and leaves the operation to the next. */
  readonly end: AbortController;
  readonly cancelled: AbortSignal;
}

/** A restore is the operation of the Projects that it has found, but this one may be newer. */
async function refuseBesideRestore(client: Client, namespace: string): Promise<void> {
  const restores = (await client.list(BACKUPRESTORES).catch(unlessMissing))?.items ?? [];
  const running = restores.find((one) => one.spec.namespace === namespace && one.status?.replaced && !isFinished(one));
  if (running)
    throw new DeployError(
      `the restore ${running.metadata.name} is replacing data in this namespace\nNothing was changed.`,
    );
}

/** The engine's waits end with the run. */
const endingWith = (clock: Clock, signal: AbortSignal): Clock =>
  Object.assign(Object.create(clock) as Clock, { sleep: (ms: number) => clock.sleep(ms, signal) });

/** Resolves with the record of the ended operation. Rejects if the run has ended first. */
export async function runOperation(deps: RunDeps, run: Run): Promise<OperationRecord> {
  const { project, operation, stored, end, cancelled } = run;
  const { namespace = '' } = project.metadata;
  const { runs, user } = stored.record;
  const journal = new Journal(deps, stored, end);
  const order = (await readOrder(deps.client, operation.id, stored.record)) as Order;
  const refusal = runs === 0 ? await refuseBesideRestore(deps.client, namespace).catch(asRefusal) : undefined;
  const http = await deps.connectAs(user);
  end.signal.addEventListener('abort', () => http.close(), { once: true });
  let unaccepted: unknown;
  const report = {
    ...journal.report,
    failure: (error: unknown) =>
      error instanceof Unaccepted ? void (unaccepted = error.risks) : journal.report.failure(error),
  };
  try {
    const deploys = isDeployment(operation, order.work);
    const first = runs === 0 && deploys && succeeding(project, await readRecords(deps.client, stored.record.place));
    await journal.save({ ...first, runs: runs + 1 });
    if (refusal) throw refusal;
    if (runs > 0) report.progress('The operation goes on after an interruption.\n');
    const clock = endingWith(deps.clock, end.signal);
    const client = new ProjectClient(http, clock, project.spec.name, namespace, () => journal.confirm());
    await perform(
      { clock, random: deps.random, client, report, journal, operation, cancelled, isResumed: runs > 0 },
      order,
    );
    await journal.save({ outcome: 'Succeeded', isRemoved: 'removes' in order.work && order.work.removes });
  } catch (error) {
    end.signal.throwIfAborted();
    if (!(error instanceof ReportedError)) report.failure(error);
    await journal.save({ outcome: cancelled.aborted ? 'Cancelled' : 'Failed', unaccepted });
  } finally {
    http.close();
  }
  return journal.current;
}

function asRefusal(error: unknown): DeployError {
  if (error instanceof DeployError) return error;
  throw error;
}

/** Ends an operation where it is, and says what it may have left. */
export async function abandon(
  deps: RunDeps,
  stored: StoredRecord,
  outcome: Outcome,
  why: string,
): Promise<OperationRecord> {
  const journal = new Journal(deps, stored, new AbortController());
  const isUnsettled = ['rewinding', 'returning'].includes(journal.progress.phase ?? '');
  const left = isUnsettled ? UNSETTLED : 'Nothing that it has done is taken back; see skein ps.';
  journal.report.failure(`${why}\n${stored.record.runs === 0 ? 'Nothing was changed.' : left}`);
  await journal.save({ outcome, left: undefined });
  return journal.current;
}
