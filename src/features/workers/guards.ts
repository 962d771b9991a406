/** What a worker may read and write. These rules are loaded on every peer, whether or not the cluster has workers. */
import type { ApiPipeline } from '../../control/apiserver/pipeline.js';
import type { WorkerGuards } from '../../security/admission/worker-guards.js';
import { Assignments } from './access/assignments.js';
import type { ScopeSources } from './access/scope.js';
import { WorkerAuthorizer } from './access/worker-authorizer.js';
import { workerRestriction, isLeftToWorkerRestriction } from './access/worker-restriction.js';

export const workerGuards: WorkerGuards = {
  authorizer: (lookup, pods) => new WorkerAuthorizer({ lookup, pods, assignments: new Assignments() }),
  admission: workerRestriction,
  takesOver: isLeftToWorkerRestriction,
};

/**
 * Returns the sources that determine a worker's objects. Throws if the API was created without {@link workerGuards}.
 */
export function workerScopesOf({ workerAuthorizer }: Pick<ApiPipeline, 'workerAuthorizer'>): ScopeSources {
  if (!(workerAuthorizer instanceof WorkerAuthorizer))
    throw new Error('the API was made without the guards of workers');
  return workerAuthorizer.sources;
}
