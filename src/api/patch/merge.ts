/** JSON Merge Patch (RFC 7396). */
import { badRequest } from '../errors.js';
import { isRecord } from '../../base/is-record.js';

/** RFC 7396 §2 for any two values. Shares unchanged parts with both; changes neither. */
export function mergePatch(target: unknown, patch: unknown): unknown {
  if (!isRecord(patch)) return patch;
  const result: Record<string, unknown> = isRecord(target) ? { ...target } : {};
  for (const [key, value] of Object.entries(patch)) {
    if (key === '__proto__') continue;
    if (value === null) delete result[key];
    else result[key] = mergePatch(Object.hasOwn(result, key) ? result[key] : undefined, value);
  }
  return result;
}

/**
 * Applies a merge patch to an object. The result shares unchanged parts with `current`. Throws a 400 for a non-object.
 */
export function applyMergePatch<T extends object>(current: T, patch: unknown): T {
  if (!isRecord(patch)) throw badRequest('error decoding patch: json: cannot unmarshal non-object into Go value');
  return mergePatch(current, patch) as T;
}
