/**
 * Pod Security refuses pods, but not their workloads, so `up` would stop a service before it learns that the new one
 * cannot start. This asks the API server beforehand.
 */
import { ApiError } from '../../api/errors.js';
import { templateOf } from '../../compose/deploy/changes.js';
import { refuse } from '../../compose/deploy/environment.js';
import type { ProjectClient } from '../../compose/deploy/project-client.js';
import type { Translation } from '../../compose/translate/translate.js';

export async function checkPodSecurity(
  client: ProjectClient,
  { services }: Translation,
  advice: string,
): Promise<void> {
  for (const { name, workload } of services) {
    const { metadata, spec } = structuredClone(templateOf(workload)) ?? {};
    // The pods of a StatefulSet mount claims that its template does not list.
    for (const container of [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])]) container.volumeMounts = [];
    const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { ...metadata, name: 'check' }, spec };
    await client.validate(pod, client.namespace).catch((error: unknown) => {
      if (!(error instanceof ApiError) || error.code >= 429) throw error;
      // Only its text tells this refusal from that of a full quota, in which an update may make room.
      const start = error.message.indexOf('violates PodSecurity');
      if (start >= 0) refuse([`${name} ${error.message.slice(start)}; ${advice}`]);
    });
  }
}
