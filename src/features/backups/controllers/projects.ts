/**
 * A restore that replaces data is the operation of every Compose project in its namespace, because another would start
 * what it stops, or rewind its volumes. The controller of projects ends that operation when the restore ends.
 */
import { rfc3339 } from '../../../base/clock.js';
import type { BackupRestore } from '../../../api/backups/resources.js';
import { isConflict, isNotFound } from '../../../api/errors.js';
import type { Stored } from '../../../api/object.js';
import { PROJECTS, restoreId, statusWith } from '../../../api/skein/projects.js';
import type { BackupControllerDeps } from './object-controller.js';

/** Resolves with what the restore has to wait for. Restores do not wait for each other. */
export async function holdProjects(
  { client, clock }: Pick<BackupControllerDeps, 'client' | 'clock'>,
  { metadata, spec }: Stored<BackupRestore>,
): Promise<string | undefined> {
  const listed = await client.list(PROJECTS, { namespace: spec.namespace ?? '' }).catch((error: unknown) => {
    if (!isNotFound(error)) throw error;
  });
  const startedAt = rfc3339(clock.nowMs());
  const operation = { id: restoreId(metadata.uid), command: 'restore', user: metadata.name, startedAt } as const;
  let awaited: string | undefined;
  for (const project of spec.namespace ? (listed?.items ?? []) : []) {
    const { phase, operation: other } = project.status ?? {};
    if (phase === 'Busy') {
      if (other?.command !== 'restore')
        awaited = `waiting for skein ${other?.command} of the project ${project.metadata.name}`;
      continue;
    }
    try {
      await client.updateStatus(PROJECTS, { ...project, status: statusWith(project.status, operation, startedAt) });
    } catch (error) {
      if (!isConflict(error) && !isNotFound(error)) throw error;
      awaited = `waiting for the project ${project.metadata.name}`;
    }
  }
  return awaited;
}
