/**
 * Makes a project what one side of a partition has left, after both have deployed or removed it. It starts no service
 * that is stopped, repeats no Job of a version that has failed, and deletes no volume.
 */
import { planReturn } from '../commands/rollback.js';
import { DeployError, refuse } from '../environment.js';
import { missingClaims, observeSettled } from '../observation/observe.js';
import { serviceOf } from '../plans/changes.js';
import { isOff, leftStopped } from '../plans/lifecycle-plan.js';
import type { OperationSession } from '../session.js';
import { digestOfRecord } from '../versions/record-secrets.js';
import { hasWorked, originOfEntry } from '../versions/version-entry.js';
import { readHistory, recordVersion, versionIn } from '../versions/versions.js';
import { check, execute } from './execute.js';
import type { MergeWork } from './order.js';
import { update } from './update.js';

export async function deployAfterMerge(session: OperationSession, { services: left }: MergeWork): Promise<void> {
  const { client, report } = session;
  report.progress('Both sides of a partition have changed this project.\n');
  session.journal.noteLeft(left);
  const digests = new Set(Object.values(left).filter(Boolean));
  const entries = (await readHistory(client)).filter((one) => digests.delete(digestOfRecord(one)));
  if (digests.size > 0) throw new DeployError('the version that has won is no longer recorded; run skein up');
  const services = entries.flatMap((entry) => {
    const digest = digestOfRecord(entry);
    return versionIn(entry, client.project).services.filter(
      ({ workload }) => left[serviceOf(workload)] === digest && (hasWorked(entry) || workload.kind !== 'Job'),
    );
  });
  const others = Object.keys(left).filter((name) => !services.some(({ workload }) => serviceOf(workload) === name));
  const observed = await observeSettled(session);
  const { plan: whole, translation } = await planReturn(session, { services, others, time: '' }, observed, []);
  refuse((await missingClaims(client, translation)).map((name) => `the volume ${name} has been deleted`));
  await check(session, { ...whole, warnings: [] }, observed, { command: 'rollback' });
  const [[entry], failed] = [entries, entries.find((one) => !hasWorked(one))];
  const stopped = new Set(observed.existing.filter(isOff).map(serviceOf));
  // A service may never get healthy without another that is stopped or has failed.
  const isUnwatched = stopped.size > 0 || failed !== undefined;
  const steps = whole.steps.map((one) => ({
    ...(stopped.has(serviceOf(one.workload)) ? leftStopped(one) : one),
    isUnwatched,
  }));
  const plan = { ...whole, steps };
  if (!entry) return execute(session, plan, observed);
  const { commit, subject } = entry;
  const change = { services: translation.services, rewritten: [], commit, subject, of: originOfEntry(entry) };
  // There is no whole version to return to.
  if (!failed) return update(session, { type: 'deploy', plan, observed, undo: 'never', ...change });
  await execute(session, plan, observed);
  const failure = `version ${failed.number} has won the merge, and had failed; run skein up or skein rollback`;
  await recordVersion(session, change, { outcome: 'Failed', failure, point: failed.point });
  throw new DeployError(failure);
}
