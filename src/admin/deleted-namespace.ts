/**
 * `GET /skein/v1/deleted-namespaces/NAME`: the revision at which the namespace's last deletion began, and the names of
 * the objects that went with it. Their contents come from the history route, which authorizes each one.
 */
import type { DeletedNamespace } from '../api/backups/deleted-namespace.js';
import { ApiError } from '../api/errors.js';
import type { HistoryDeps } from './history-endpoint.js';

export async function answerDeletedNamespace(deps: HistoryDeps, name: string): Promise<DeletedNamespace> {
  await deps.fresh();
  const past = deps.past({ group: '', resource: 'namespaces', namespace: '', name });
  const end = past.changes.findLastIndex(({ kind }) => kind === 'deleted');
  const ended = past.changes[end];
  const began = past.changes
    .slice(0, Math.max(0, end))
    .findLast(({ fields }) => fields.some(({ path }) => path.join('.') === 'metadata.deletionTimestamp'));
  if (!ended || !began)
    throw new ApiError(404, 'NotFound', `this peer remembers no finished deletion of the namespace "${name}"`);
  return { revision: began.revision, objects: deps.deletedIn(name, began.revision, ended.revision) };
}
