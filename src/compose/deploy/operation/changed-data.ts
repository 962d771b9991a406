/**
 * Whether a failed update may be taken back without the user's word. The earlier version must not start on data that
 * the new one has changed, and new code reaches all of the project's data, if only over the network. So the volumes are
 * compared with the point from before the update, and what cannot be compared counts as changed.
 */
import type { Stored } from '../../../api/object.js';
import { errorText } from '../../../base/log.js';
import { claimsOf } from '../plans/changes.js';
import type { Progress } from '../session.js';
import type { Deployment } from '../plans/deployment.js';
import { isSuspended, resumption, suspension } from '../plans/lifecycle-plan.js';
import { dataOf, hasData, newCodeIn } from './new-code.js';
import type { Observed } from '../observation/observe.js';
import { EMPTY_PLAN } from '../plans/plan.js';
import { isWorkload } from '../project-client.js';
import { Rollout } from './rollout.js';
import type { Session } from '../session.js';

/** What has happened to the data that the earlier version writes to, unless that is as it was. */
async function changeText({ client }: Session, { point }: Progress, before: readonly Stored[]) {
  const claims = new Set(before.filter(isWorkload).flatMap(claimsOf));
  const stores = dataOf(before);
  const unknown = stores.filter((one) => !point || !claims.has(one));
  if (unknown.length > 0) return `${unknown.join(', ')} has no point to compare with`;
  if (!point || stores.length === 0) return undefined;
  try {
    const { changed } = await client.data<{ changed: string[] }>('changed', { claims: stores, atMs: point.atMs });
    return changed.length > 0 ? `the volume ${changed.join(', ')} has changed since the update began` : undefined;
  } catch (error) {
    return `the data cannot be compared: ${errorText(error)}`;
  }
}

/** If there is no reason, the new code that writes to a volume has been stopped. */
export async function reasonToStay(
  session: Session,
  { deployment, baseline, progress }: { deployment: Deployment; baseline: Observed; progress: Progress },
  now: readonly Stored[],
): Promise<string | undefined> {
  const started = newCodeIn(deployment.rollouts, baseline.existing, now, await session.client.pods());
  const migrating = started.find(({ isMigrating }) => isMigrating);
  if (migrating) return `${migrating.name} is still running, and may be migrating data`;
  if (started.length === 0) return undefined;
  const hasRun = `the new version of ${started.map(({ name }) => name).join(', ')} has run`;
  if (!hasData(baseline.existing))
    return started.some(({ live }) => live.kind === 'Job')
      ? `${hasRun}, and may have migrated data outside the project`
      : undefined;
  let change = await changeText(session, progress, baseline.existing);
  // A container that is being restarted may write at any moment, so only a look after its end counts.
  const workloads = started
    .map(({ live }) => live)
    .filter((one) => one.kind !== 'Deployment' && !isSuspended(one) && suspension(one).length > 0);
  if (change === undefined && workloads.length > 0) {
    const writer = new Rollout(session, EMPTY_PLAN, baseline);
    await writer.perform([...workloads.flatMap(suspension), { type: 'await-stop', workloads }]);
    change = await changeText(session, progress, baseline.existing);
    if (change !== undefined)
      await writer.perform(workloads.map((one) => resumption(one, (one.spec as { replicas?: number }).replicas)));
  }
  return change && `${hasRun}, and ${change}`;
}
