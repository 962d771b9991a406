/** The writes of work that takes hours, during which the object may change. */
import { conflict } from '../../../api/errors.js';
import type { Stored } from '../../../api/object.js';
import type { ResourceRef } from '../../../api/resource.js';
import { sameJson } from '../../../base/same-json.js';
import type { Client } from '../../../client/client.js';

/**
 * Replaces the given fields of the status; undefined removes one. Throws if the object was deleted, or replaced by
 * another.
 */
export async function writeStatus(
  client: Client,
  resource: ResourceRef,
  { metadata }: Stored,
  fields: object,
): Promise<void> {
  const { name, uid } = metadata;
  const current = await client.get(resource, '', name);
  if (current.metadata.uid !== uid) throw conflict(resource, name, 'it was replaced');
  const entries = Object.entries({ ...(current.status as object | undefined), ...fields });
  const status = Object.fromEntries(entries.filter(([, value]) => value !== undefined));
  if (sameJson(status, current.status ?? {})) return;
  // Unlike an update, this does not conflict with a change of the spec.
  const patch = [{ op: 'add', path: '/status', value: status }];
  await client.patch(resource, '', name, 'json', patch, { subresource: 'status' });
}

export async function setFinalizer(
  client: Client,
  resource: ResourceRef,
  { metadata: { name, uid } }: Stored,
  finalizer: string,
  isSet: boolean,
): Promise<void> {
  const { metadata } = await client.get(resource, '', name);
  if (metadata.uid !== uid) throw conflict(resource, name, 'it was replaced');
  const finalizers = [...(metadata.finalizers ?? []).filter((one) => one !== finalizer), ...(isSet ? [finalizer] : [])];
  const { resourceVersion } = metadata;
  await client.patch(resource, '', name, 'merge', { metadata: { resourceVersion, finalizers } });
}
