/**
 * The scale subresource of custom resources: an `autoscaling/v1 Scale` made of the fields that the definition names.
 */
import { internalError } from '../errors.js';
import type { KubeObject } from '../object.js';
import { scaleWith } from '../strategy/scale.js';
import type { CustomResourceSubresourceScale } from '../types/apiextensions-v1.js';
import type { Scale } from '../types/autoscaling-v1.js';
import { isRecord } from '../../base/is-record.js';

/** `.spec.replicas` -> `[spec, replicas]`. The definition's validation allows nothing but plain fields. */
export const fieldsOf = (path: string): string[] => path.replace(/^\./, '').split('.');

function at(object: unknown, path: string | undefined): unknown {
  if (!path) return undefined;
  let value = object;
  for (const name of fieldsOf(path)) value = isRecord(value) ? value[name] : undefined;
  return value;
}

/** Throws a 500 when the object has no replicas, as upstream does for a read. A write passes what to assume then. */
export function scaleOf(
  object: KubeObject,
  paths: CustomResourceSubresourceScale,
  absent?: number,
): Scale & KubeObject {
  const replicas = at(object, paths.specReplicasPath) ?? absent;
  const current = at(object, paths.statusReplicasPath);
  const selector = at(object, paths.labelSelectorPath);
  if (typeof replicas !== 'number') {
    throw internalError(new Error(`the spec replicas field "${paths.specReplicasPath}" does not exist`));
  }
  return scaleWith(
    object,
    replicas,
    typeof current === 'number' ? current : 0,
    typeof selector === 'string' ? selector : '',
  );
}

/** The object with the replicas of a Scale. */
export function scaled(object: KubeObject, scale: Scale, paths: CustomResourceSubresourceScale): KubeObject {
  return withField(object, fieldsOf(paths.specReplicasPath), scale.spec?.replicas ?? 0) as unknown as KubeObject;
}

function withField(value: unknown, [name = '', ...rest]: readonly string[], leaf: unknown): Record<string, unknown> {
  const record = isRecord(value) ? value : {};
  return { ...record, [name]: rest.length === 0 ? leaf : withField(record[name], rest, leaf) };
}
