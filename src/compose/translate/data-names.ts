/**
 * Names of a project's Secrets. New content gets a new name, which replaces the pods; the old pods,
 * which a rollback returns to, keep theirs. The name is random: pods show it, and a hash of the content would let their
 * readers test guesses of a password.
 */
import type { Stored } from '../../api/object.js';
import type { Secret } from '../../api/types/core-v1.js';
import { safeSuffix, type Random } from '../../base/random.js';
import { compareText } from '../../base/text-order.js';

/** The values are in Base64. */
export type Data = Record<string, string>;
export type DataNames = (prefix: string, data: Data) => string;

const SUFFIX_LENGTH = 10;

const keyOf = (prefix: string, data: Data = {}) =>
  JSON.stringify([prefix, Object.entries(data).sort(([a], [b]) => compareText(a, b))]);

/** Content that one of the `live` objects has keeps that object's name. */
export function dataNames(live: readonly Stored[], random: Random): DataNames {
  const names = new Map<string, string>();
  for (const object of live) {
    const { name } = object.metadata;
    if (object.kind === 'Secret') names.set(keyOf(name.slice(0, name.lastIndexOf('-')), (object as Secret).data), name);
  }
  return (prefix, data) => {
    const key = keyOf(prefix, data);
    const name = names.get(key) ?? `${prefix}-${safeSuffix(random, SUFFIX_LENGTH)}`;
    names.set(key, name);
    return name;
  };
}
