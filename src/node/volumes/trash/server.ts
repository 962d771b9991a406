/**
 * The trash on the node server, for callers with the right to `nodes/proxy`. Errors are `Status` objects.
 *
 * | request | answer |
 * |---|---|
 * | `GET /skein/v1/volume-trash` | `{ items }` |
 * | `POST /skein/v1/volume-trash/<id>?namespace=&claim=` | the entry becomes the volume of a claim that waits here for it |
 * | `DELETE /skein/v1/volume-trash/<id>` | the entry is erased |
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { errorText, type Logger } from '../../../base/log.js';
import { ApiError, badRequest, methodNotAllowed } from '../../../api/errors.js';
import { storageClassOf } from '../../../api/quota/usage.js';
import { NODES, PERSISTENTVOLUMECLAIMS, STORAGECLASSES } from '../../../api/resource.js';
import { allowsNode, ANNOTATION, annotationOf, requestOf, SKEIN_DRIVER } from '../../../api/storage/claims.js';
import { isTrashId, TRASH_PATH, trashIdOf } from '../../../api/storage/trash.js';
import type { PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import type { StorageClass } from '../../../api/types/storage-v1.js';
import type { Client } from '../../../client/client.js';
import { nameFor, readParameters } from '../local/provisioner.js';
import type { TrashKeeper } from './keeper.js';
import type { Entry } from './purge-plan.js';

export interface TrashServerDeps {
  readonly client: Client;
  readonly log: Logger;
  readonly node: string;
  readonly keeper: Pick<TrashKeeper, 'list' | 'trash'>;
}

export function trashServer(deps: TrashServerDeps) {
  return async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    const send = (code: number, body: unknown) =>
      void response.writeHead(code, { 'content-type': 'application/json' }).end(JSON.stringify(body));
    try {
      send(200, await answer(deps, request.method, new URL(request.url ?? '', 'https://node')));
    } catch (error) {
      const failure = error instanceof ApiError ? error : new ApiError(500, 'InternalError', errorText(error));
      if (failure !== error) deps.log.warn('a request to the volume trash failed', { error: errorText(error) });
      send(failure.code, failure.toStatus());
    }
  };
}

async function answer(deps: TrashServerDeps, method: string | undefined, url: URL): Promise<unknown> {
  const { keeper, node } = deps;
  if (url.pathname === TRASH_PATH) {
    if (method !== 'GET') throw methodNotAllowed();
    return { items: await keeper.list() };
  }
  const id = url.pathname.slice(`${TRASH_PATH}/`.length);
  if (!url.pathname.startsWith(`${TRASH_PATH}/`) || !isTrashId(id)) throw badRequest('this is not the id of an entry');
  if (method !== 'POST' && method !== 'DELETE') throw methodNotAllowed();
  const entry = (await keeper.trash.list()).find((one) => one.id === id);
  const isDone = entry && (await (method === 'POST' ? restore(deps, entry, url) : keeper.trash.purge(id)));
  if (!isDone) throw new ApiError(404, 'NotFound', `the trash of node ${node} has no entry ${id}`);
  return { id };
}

/** Checks all that the provisioner will check, so that the data does not leave the trash for a claim that cannot be bound. */
async function restore({ client, keeper, node }: TrashServerDeps, entry: Entry, url: URL): Promise<boolean> {
  const [namespace, name] = [url.searchParams.get('namespace'), url.searchParams.get('claim')];
  if (!namespace || !name) throw badRequest('namespace and claim are required');
  const claim = await client.get<PersistentVolumeClaim>(PERSISTENTVOLUMECLAIMS, namespace, name);
  const isWaiting = !claim.spec?.volumeName && !claim.metadata.deletionTimestamp;
  if (!isWaiting || trashIdOf(claim) !== entry.id || annotationOf(claim, ANNOTATION.selectedNode) !== node)
    throw badRequest(`the claim ${namespace}/${name} does not wait for ${entry.id} on node ${node}`);
  const storageClass = await client.get<StorageClass>(STORAGECLASSES, '', storageClassOf(claim));
  const refuse = (why: string) => badRequest(`the storage class ${storageClass.metadata.name} ${why}`);
  if (storageClass.provisioner !== SKEIN_DRIVER) throw refuse(`is not provisioned by ${SKEIN_DRIVER}`);
  if (readParameters(storageClass).copies > 0 && entry.area === 'plain')
    throw refuse('keeps copies, but the data is a plain directory');
  if (!allowsNode(storageClass, (await client.get(NODES, '', node)).metadata.labels))
    throw refuse(`does not allow node ${node}`);
  return keeper.trash.restore(entry.id, nameFor(claim), requestOf(claim).value);
}
