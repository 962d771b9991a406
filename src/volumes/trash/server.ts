/** The `trash` methods, by which an administrator lists, restores and erases the entries of this node's trash. */
import { ApiError, badRequest } from '../../api/errors.js';
import { storageClassOf } from '../../api/quota/usage.js';
import { NODES, PERSISTENTVOLUMECLAIMS, STORAGECLASSES } from '../../api/resource.js';
import { allowsNode, ANNOTATION, annotationOf, requestOf, SKEIN_DRIVER } from '../../api/storage/claims.js';
import { isTrashId, trashIdOf } from '../../api/storage/trash.js';
import type { Client } from '../../client/client.js';
import { nameFor, readParameters } from '../local/provisioner.js';
import type { NodeHandlers, ParametersOf } from '../../client/node-calls/calls.js';
import type { TrashKeeper } from './keeper.js';
import type { Entry } from './purge-plan.js';

export interface TrashServerDeps {
  readonly client: Client;
  readonly node: string;
  readonly keeper: Pick<TrashKeeper, 'list' | 'entries' | 'restore' | 'purge'>;
}

export function trashHandlers(deps: TrashServerDeps): NodeHandlers {
  const { keeper, node } = deps;
  async function change(id: string, act: (entry: Entry) => Promise<boolean>) {
    if (!isTrashId(id)) throw badRequest('this is not the id of an entry');
    const entry = (await keeper.entries()).find((one) => one.id === id);
    if (!entry || !(await act(entry)))
      throw new ApiError(404, 'NotFound', `the trash of node ${node} has no entry ${id}`);
    return { id };
  }
  return {
    'trash.list': async () => ({ items: await keeper.list() }),
    'trash.restore': (target) => change(target.id, (entry) => restore(deps, entry, target)),
    'trash.purge': ({ id }) => change(id, () => keeper.purge(id)),
  };
}

/**
 * Checks all that the provisioner will check, so that the data does not leave the trash for a claim that cannot be
 * bound.
 */
async function restore(
  { client, keeper, node }: TrashServerDeps,
  entry: Entry,
  { namespace, claim: name }: ParametersOf<'trash.restore'>,
): Promise<boolean> {
  if (!namespace || !name) throw badRequest('namespace and claim are required');
  const claim = await client.get(PERSISTENTVOLUMECLAIMS, namespace, name);
  const isWaiting = !claim.spec?.volumeName && !claim.metadata.deletionTimestamp;
  if (!isWaiting || trashIdOf(claim) !== entry.id || annotationOf(claim, ANNOTATION.selectedNode) !== node)
    throw badRequest(`the claim ${namespace}/${name} does not wait for ${entry.id} on node ${node}`);
  const storageClass = await client.get(STORAGECLASSES, '', storageClassOf(claim));
  const refuse = (why: string) => badRequest(`the storage class ${storageClass.metadata.name} ${why}`);
  if (storageClass.provisioner !== SKEIN_DRIVER) throw refuse(`is not provisioned by ${SKEIN_DRIVER}`);
  if (readParameters(storageClass).copies > 0 && entry.area === 'plain')
    throw refuse('keeps copies, but the data is a plain directory');
  if (!allowsNode(storageClass, (await client.get(NODES, '', node)).metadata.labels))
    throw refuse(`does not allow node ${node}`);
  return keeper.restore(entry.id, nameFor(claim), requestOf(claim).value);
}
