/**
 * The reply to a `deletecollection` lists the deleted objects, and replies are logged. So that deleting does not
 * replicate and store every object once more, the sequencer leaves out what the asking peer already has. Pure.
 */
import type { KubeObject } from '../../../api/object.js';

/** Keeps what a removal can change. Unlike a whole object, the result has no `kind`. */
export function abridged({ metadata }: KubeObject): KubeObject {
  const { annotations: _annotations, managedFields: _managedFields, ...rest } = metadata;
  return { metadata: rest };
}

/**
 * Restores abridged items from the objects as they were before the deletion. An item that only a merge during the
 * request brought stays abridged, and gets `type`.
 */
export function completed(
  items: readonly KubeObject[],
  before: readonly KubeObject[],
  type: Pick<KubeObject, 'apiVersion' | 'kind'>,
): KubeObject[] {
  const byUid = new Map(before.map((object) => [object.metadata.uid, object]));
  return items.map((item) => {
    if (item.kind !== undefined) return item;
    const whole = byUid.get(item.metadata.uid);
    return whole ? { ...whole, metadata: { ...whole.metadata, ...item.metadata } } : { ...type, ...item };
  });
}
