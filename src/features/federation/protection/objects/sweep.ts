/**
 * Removes a namespace's objects from a cluster that is no longer its home, after they were saved. Claims and
 * ServiceAccounts stay: the first hold the data, and tokens depend on the second. So does everything that is neither
 * saved nor made by a controller, unless it runs pods.
 */
import { ApiError, isConflict, isNotFound } from '../../../../api/errors.js';
import type { KubeObject, Stored } from '../../../../api/object.js';
import { PERSISTENTVOLUMECLAIMS, SERVICEACCOUNTS, STATEFULSETS } from '../../../../api/resource.js';
import type { Client } from '../../../../client/client.js';
import {
  isClusterBound,
  isDerived,
  isFinished,
  isLocal,
  takeInventory,
  type Inventory,
  type Item,
} from './inventory.js';
import { displayName, identityOf, isCustom, isWorkload, objectKey } from './kinds.js';

function removable(inventory: Inventory, saved: ReadonlySet<string>): Item<Stored>[] {
  return inventory.items.filter((item) => {
    const { kind, object } = item;
    if (kind === PERSISTENTVOLUMECLAIMS || kind === SERVICEACCOUNTS || isLocal(item) || isClusterBound(item))
      return false;
    if (saved.has(identityOf(`${kind.group}/`, kind.kind, object.metadata.name))) return true;
    return !isFinished(item) && (isWorkload(kind) || isDerived(item, inventory));
  });
}

async function remove(client: Client, { kind, object }: Item<Stored>, claimOwners: ReadonlySet<string>): Promise<void> {
  const { namespace = '', name, uid, finalizers = [], deletionTimestamp } = object.metadata;
  // An operator would treat the deletion as the user's intent, and delete what the object represents, which the new
  // home still uses.
  if (isCustom(kind) && finalizers.some((one) => one !== 'orphan')) {
    const metadata = { uid, finalizers: finalizers.filter((one) => one === 'orphan') };
    await client.patch(kind, namespace, name, 'merge', { metadata });
  }
  if (deletionTimestamp) return;
  const mayOwnData = kind === STATEFULSETS || isCustom(kind) || claimOwners.has(uid);
  await client.delete(kind, namespace, name, {
    propagationPolicy: mayOwnData ? 'Orphan' : 'Background',
    preconditions: { uid },
  });
}

/** Runs one pass. Resolves with what remains, or undefined when nothing does. */
export async function sweep(
  client: Client,
  namespace: string,
  saved: readonly KubeObject[],
): Promise<string | undefined> {
  const inventory = await takeInventory(client, namespace);
  // The claim of an ephemeral volume is deleted with its pod.
  const claims = inventory.items.filter((item) => item.kind === PERSISTENTVOLUMECLAIMS && !isDerived(item, inventory));
  const claimOwners = new Set(
    claims.flatMap(({ object }) => object.metadata.ownerReferences ?? []).map(({ uid }) => uid),
  );
  const items = removable(inventory, new Set(saved.map(objectKey)));
  const running = items.filter(({ kind }) => isCustom(kind) || isWorkload(kind));
  // Pods shut down with their Services, Secrets and NetworkPolicies in place.
  const batch = running.length > 0 ? running : items;
  // An object whose deletion is refused, by a webhook for instance, must not keep the others running.
  const failures: unknown[] = [];
  for (const item of batch) {
    await remove(client, item, claimOwners).catch((error: unknown) => {
      if (!(error instanceof ApiError) || error.code > 500) throw error;
      if (!isNotFound(error) && !isConflict(error)) failures.push(error);
    });
  }
  if (failures.length > 0) throw failures[0];
  const last = batch.at(-1);
  return last && `waiting for ${displayName({ ...last.object, kind: last.kind.kind })} to be deleted`;
}
