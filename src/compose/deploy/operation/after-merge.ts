/** Gives a project one version again, after both sides of a partition have deployed it. */
import { planReturn } from '../commands/rollback.js';
import { DeployError } from '../environment.js';
import { observe } from '../observation/observe.js';
import { isSuspended } from '../plans/lifecycle-plan.js';
import { isWorkload } from '../project-client.js';
import type { OperationSession } from '../session.js';
import { digestOfRecord } from '../versions/record-secrets.js';
import { originOfEntry } from '../versions/version-entry.js';
import { readHistory, versionIn } from '../versions/versions.js';
import { check } from './execute.js';
import type { MergeWork } from './order.js';
import { update } from './update.js';

export async function deployAfterMerge(session: OperationSession, { digest }: MergeWork): Promise<void> {
  const { client, report } = session;
  report.progress('Both sides of a partition have deployed this project.\n');
  const entry = (await readHistory(client)).find((one) => digestOfRecord(one) === digest);
  if (!entry) throw new DeployError('the version that has won is no longer recorded; run skein up');
  const observed = await observe(client);
  if (observed.existing.some((one) => isWorkload(one) && isSuspended(one)))
    throw new DeployError('some of its services are stopped, and a deployment would start them; run skein up');
  const { plan, translation } = await planReturn(session, versionIn(entry, client.project), observed, []);
  await check(session, { ...plan, warnings: [] }, observed, { command: 'rollback' });
  const change = { services: translation.services, rewritten: [], commit: entry.commit, of: originOfEntry(entry) };
  // There is no whole version to return to.
  await update(session, { type: 'deploy', plan, observed, undo: 'never', ...change });
}
