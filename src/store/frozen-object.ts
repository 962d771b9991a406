/** Freezes objects on their way into the store: readers share them. */
import { RecentMap } from '../base/recent-map.js';
import type { KubeObject } from '../api/object.js';

/** Freezes a JSON value deeply and returns it; already frozen branches are not entered. */
export function deepFreeze<T>(value: T): T {
  if (typeof value === 'object' && value !== null && !Object.isFrozen(value)) {
    Object.freeze(value);
    for (const key in value) if (typeof value[key] === 'object') deepFreeze(value[key]);
  }
  return value;
}

/** Freezes an object that belongs to the caller, deeply, and returns it. */
export function freezeObject(object: KubeObject): KubeObject {
  const { managedFields } = object.metadata;
  if (managedFields && !Object.isFrozen(managedFields)) {
    for (const entry of managedFields) {
      if (entry.fieldsV1 && !Object.isFrozen(entry)) entry.fieldsV1 = sharedFields(entry.fieldsV1);
    }
  }
  return deepFreeze(object);
}

type Fields = Record<string, unknown>;

/** Sets of fields by their JSON. */
const known = new RecentMap<string, Fields>('managed_fields', 2_048);

/**
 * The one set of owned fields for all objects that have the same: what was made from one template has, and as thousands
 * of small objects it takes more memory than everything else of a pod.
 */
function sharedFields(fields: Fields): Fields {
  if (Object.isFrozen(fields)) return fields;
  const text = JSON.stringify(fields);
  const shared = known.get(text) ?? deepFreeze(fields);
  known.set(text, shared, text.length);
  return shared;
}
