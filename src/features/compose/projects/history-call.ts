/** A project's history for a user who may not read the Secrets that hold it, since it has none of their contents. */
import { isForbidden } from '../../../api/errors.js';
import { SECRETS } from '../../../api/resource.js';
import type { ProjectHistory } from '../../../api/skein/project-commands.js';
import type { Client } from '../../../client/client.js';
import { ProjectClient, unless } from '../../../compose/deploy/project-client.js';
import { historyOf } from '../../../compose/deploy/versions/history.js';
import type { Records } from '../../../compose/deploy/versions/record-secrets.js';
import { readHistory } from '../../../compose/deploy/versions/versions.js';
import { find, type RoutedCaller } from './operation-calls.js';

export const secretsIn = (client: Client, namespace: string, project: string): Records => ({
  project,
  secrets: async (labelSelector) => (await client.list(SECRETS, { namespace, labelSelector })).items,
});

export async function history(caller: RoutedCaller): Promise<ProjectHistory> {
  const { client, clock, namespace, project, user } = caller;
  const http = await caller.connectAs(user);
  const points = await new ProjectClient(http, clock, project, namespace)
    .points()
    .catch(unless(isForbidden))
    .finally(() => http.close());
  const { versions, ...rest } = historyOf(project, await readHistory(secretsIn(client, namespace, project)), points);
  // A merge may leave the version of the side that has lost to a removal.
  const isRemoved = (await find(caller))?.status?.phase === 'Removed';
  const shown = versions.map((one) => ({
    ...one,
    isDeployed: one.isDeployed && !isRemoved,
    failure: caller.mayReadSecrets ? one.failure : undefined,
    changes: caller.mayReadSecrets ? one.changes : undefined,
  }));
  return { ...rest, versions: shown };
}
