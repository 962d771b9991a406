/** Applies what a mutation of an admission policy evaluates to. Arguments are not changed. */
import { isRecord } from '../../base/is-record.js';
import { appliedFields, TypedValueError } from '../apply/applied-fields.js';
import { mergeValues } from '../apply/merging.js';
import { at, typeOfNode, type OwnedType } from '../apply/owned-type.js';
import { applyDefaults } from '../defaults/defaults.js';
import { ApiError } from '../errors.js';
import type { KubeObject } from '../object.js';
import { decodeObject } from '../schema/decode.js';
import type { KindInfo, ResourceInfo } from '../schema/registry.js';
import type { Mutation } from '../types/admissionregistration-v1.js';
import { applyJsonPatch, FailedTest } from './json.js';

/** A mutation that cannot be made. The policy's `failurePolicy` decides what becomes of the request. */
export class MutationError extends Error {
  readonly code = 'ERR_MUTATION';
}

/** Decoded and defaulted. A JSON patch whose `test` fails changes nothing. Throws a {@link MutationError}. */
export function patchedByPolicy(
  kind: KindInfo,
  object: KubeObject,
  patchType: Mutation['patchType'],
  patch: unknown,
): KubeObject {
  try {
    const patched = patchType === 'JSONPatch' ? applyJsonPatch(object, patch) : merged(kind, object, patch);
    // Custom resources are pruned instead.
    const mode = (kind as Partial<ResourceInfo>).custom ? 'Ignore' : 'Strict';
    const decoded = applyDefaults(kind, decodeObject(kind, structuredClone(patched), mode).object);
    const { name, namespace } = decoded.metadata;
    if (name === object.metadata.name && namespace === object.metadata.namespace) return decoded;
    throw new MutationError('the name and the namespace of an object cannot be changed');
  } catch (error) {
    if (!(error instanceof ApiError || error instanceof TypedValueError)) throw error;
    const { cause } = error;
    if (cause instanceof FailedTest) return object;
    const why =
      error instanceof ApiError && error.code === 422 && cause instanceof Error ? cause.message : error.message;
    throw new MutationError(`${patchType === 'JSONPatch' ? 'JSON Patch' : 'error applying patch'}: ${why}`, {
      cause: error,
    });
  }
}

/** Merges as server-side apply does, without tracking owners. */
function merged(kind: KindInfo, object: KubeObject, configuration: unknown): unknown {
  if (!isRecord(configuration)) throw new MutationError('an ApplyConfiguration must evaluate to an Object');
  const type = typeOfNode(kind.schema);
  // This is called for its checks of types, keys and duplicates.
  appliedFields(type, configuration);
  const atomics = atomicsIn(type, configuration, '');
  if (atomics.length > 0) {
    throw new MutationError(
      `invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: ${atomics.join(', ')}`,
    );
  }
  return mergeValues(type, object, configuration);
}

/** Paths at which the configuration would replace a whole list or map, and with it what it does not mention. */
function atomicsIn(type: OwnedType | undefined, value: unknown, path: string): string[] {
  if (type?.kind === 'leaf') return (type.of === 'list' || type.of === 'map') && value !== null ? [path] : [];
  if (type?.kind === 'struct' && isRecord(value)) {
    return Object.keys(value).flatMap((name) => atomicsIn(type.field(name)?.type, at(value, name), `${path}.${name}`));
  }
  if (type?.kind !== 'keyed' || !Array.isArray(value)) return [];
  return value.flatMap((item, i) => atomicsIn(type.items, item, `${path}[${i}]`));
}
