/**
 * Drops the fields of features that are off, as upstream does, so that a manifest for a later release works as far as
 * it can. Objects that use a feature already keep its fields, and may change them. The gates are in
 * `features/gates.ts`.
 */
import { gatedFieldsOf } from '../features/gated-fields.js';
import type { KubeObject } from '../object.js';
import type { ResourceInfo } from '../schema/registry.js';

/** Drops them from a decoded object, in place. `old`: what it replaces. */
export function dropDisabledFields(info: ResourceInfo, object: KubeObject, old?: KubeObject): void {
  if (info.custom) return;
  const present = gatedFieldsOf(info.schema, object);
  if (present.length === 0) return;
  const inUse = new Set(gatedFieldsOf(info.schema, old).map(({ feature }) => feature));
  for (const { holder, name, feature, isStatus } of present) {
    // No user loses anything with a status.
    if (!inUse.has(feature) || (isStatus && !Object.isFrozen(holder))) delete holder[name];
  }
}
