/**
 * Creates admitted objects, through admission and quotas as any write. Idempotent: an object that exists is not
 * replaced.
 */
import { ApiError, isAlreadyExists, isInvalid } from '../../../../api/errors.js';
import type { Stored } from '../../../../api/object.js';
import { PERSISTENTVOLUMECLAIMS, SERVICEACCOUNTS, SERVICES } from '../../../../api/resource.js';
import { requestOf } from '../../../../api/storage/claims.js';
import type { PersistentVolumeClaim, Service, ServiceAccount } from '../../../../api/types/core-v1.js';
import type { Client, WriteOptions } from '../../../../client/client.js';
import type { Arrival, Refusal } from './arrivals.js';
import type { Item } from './inventory.js';
import { identityOf, objectKey } from './kinds.js';

/** Creates the object without its owners, which the garbage collector would not find yet. */
export async function createItem(client: Client, { kind, object }: Item, options?: WriteOptions): Promise<Stored> {
  const { ownerReferences: _, ...metadata } = object.metadata;
  try {
    return await client.create(kind, { ...object, metadata }, options);
  } catch (error) {
    const spec = kind === SERVICES ? (object as Service).spec : undefined;
    if (!isInvalid(error) || spec?.type !== 'NodePort' || !Array.isArray(spec.ports)) throw error;
    // The Service's node ports may be taken in this cluster.
    const ports = spec.ports.map(({ nodePort: _port, ...port }) => port);
    return client.create(kind, { ...object, metadata, spec: { ...spec, ports } }, options);
  }
}

/** Claims and ServiceAccounts stay in a former home, so what may have changed meanwhile is copied onto them. */
async function refresh(client: Client, { kind, object }: Item): Promise<Stored> {
  const { namespace = '', name = '', labels, annotations } = object.metadata;
  const present = await client.get(kind, namespace, name);
  if (present.metadata.deletionTimestamp) throw new ApiError(409, 'Conflict', 'its predecessor is still being deleted');
  const patch = (changes: object) =>
    client.patch(kind, namespace, name, 'merge', {
      metadata: { ...(labels && { labels }), ...(annotations && { annotations }) },
      ...changes,
    });
  if (kind === SERVICEACCOUNTS) {
    const { imagePullSecrets = null, automountServiceAccountToken = null } = object as ServiceAccount;
    return patch({ imagePullSecrets, automountServiceAccountToken });
  }
  if (kind !== PERSISTENTVOLUMECLAIMS) return present;
  const claim = object as PersistentVolumeClaim;
  const hasGrown = requestOf(claim).compare(requestOf(present as PersistentVolumeClaim)) > 0;
  return patch(hasGrown ? { spec: { resources: claim.spec?.resources } } : {});
}

/** Resolves with what was refused. One object's failure does not keep the others from running. */
export async function restore(client: Client, arrivals: readonly Arrival[]): Promise<Refusal[]> {
  const refused: Refusal[] = [];
  const uids = new Map<string, string>();
  for (const arrival of arrivals) {
    try {
      const made = await createItem(client, arrival).catch((error: unknown) => {
        if (!isAlreadyExists(error)) throw error;
        return refresh(client, arrival);
      });
      uids.set(objectKey(arrival.object), made.metadata.uid);
    } catch (error) {
      // The cluster itself is in trouble: everything is tried again.
      if (error instanceof ApiError && error.code > 500) throw error;
      refused.push({ source: arrival.source, why: error instanceof ApiError ? error.message : 'it is malformed' });
    }
  }
  for (const { kind, object } of arrivals) {
    const { namespace = '', name = '', ownerReferences: owners = [] } = object.metadata;
    const ownerReferences = owners.flatMap((owner) => {
      const uid = uids.get(identityOf(String(owner.apiVersion), owner.kind, owner.name));
      return uid ? [{ ...owner, uid }] : [];
    });
    if (ownerReferences.length === 0 || !uids.has(objectKey(object))) continue;
    await client.patch(kind, namespace, name, 'merge', { metadata: { ownerReferences } }).catch((error: unknown) => {
      // The object also works without its owners.
      if (!(error instanceof ApiError) || error.code > 500) throw error;
    });
  }
  return refused;
}
