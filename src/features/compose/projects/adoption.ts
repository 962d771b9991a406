/** Gives a status to a Project that a migration or a restore has made. One that is made for an operation gets that. */
import type { Clock } from '../../../base/clock.js';
import { rfc3339 } from '../../../base/rfc3339.js';
import type { KubeObject, Stored } from '../../../api/object.js';
import { PROJECT_LABEL } from '../../../api/skein/compose-labels.js';
import { adoptedStatus, PROJECTS, type Project } from '../../../api/skein/projects.js';
import type { Client } from '../../../client/client.js';
import { recordSecrets, recordsOf } from '../../../compose/deploy/versions/record-secrets.js';
import { WORKLOADS } from '../../../compose/translate/kinds.js';
import { secretsIn } from './history-call.js';

/** A restore may create the workloads this long after their Project. */
const RESTORE_MS = 10 * 60_000;
const LOOK_MS = 5_000;

export async function adopt({ client, clock }: { client: Client; clock: Clock }, project: Stored<Project>) {
  const { namespace = '', name, creationTimestamp } = project.metadata;
  const selection = { namespace, labelSelector: `${PROJECT_LABEL}=${name}` };
  const lists = await Promise.all(WORKLOADS.map((kind) => client.list<KubeObject>(kind, selection)));
  const isYoung = clock.nowMs() - Date.parse(creationTimestamp ?? '') < RESTORE_MS;
  if (lists.every(({ items }) => items.length === 0)) return isYoung ? { requeueAfterMs: LOOK_MS } : undefined;
  const [last] = recordsOf('version', await recordSecrets(secretsIn(client, namespace, project.spec.name)));
  await client.updateStatus(PROJECTS, { ...project, status: adoptedStatus(last?.number, rfc3339(clock.nowMs())) });
  return undefined;
}
