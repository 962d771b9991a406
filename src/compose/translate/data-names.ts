/**
 * Names of a project's ConfigMaps and Secrets. New content gets a new name, which replaces the pods; the old pods,
 * which a rollback returns to, keep theirs. The name is random: pods show it, and a hash of the content would let their
 * readers test guesses of a password.
 */
import type { Stored } from '../../api/object.js';
import type { ConfigMap } from '../../api/types/core-v1.js';
import { safeSuffix, type Random } from '../../base/random.js';
import { compareText } from '../../base/text-order.js';

export type Data = Pick<ConfigMap, 'data' | 'binaryData'>;
export type DataNames = (kind: 'ConfigMap' | 'Secret', prefix: string, content: Data) => string;

const SUFFIX_LENGTH = 10;

const sorted = (data: Data['data'] = {}) => Object.entries(data).sort(([a], [b]) => compareText(a, b));
const keyOf = (kind: string | undefined, prefix: string, { data, binaryData }: Data) =>
  JSON.stringify([kind, prefix, sorted(data), sorted(binaryData)]);

/** Content that one of the `live` objects has keeps that object's name. */
export function dataNames(live: readonly Stored[], random: Random): DataNames {
  const names = new Map<string, string>();
  for (const { kind, metadata, ...content } of live) {
    const { name } = metadata;
    if (kind === 'ConfigMap' || kind === 'Secret')
      names.set(keyOf(kind, name.slice(0, name.lastIndexOf('-')), content as Data), name);
  }
  return (kind, prefix, content) => {
    const key = keyOf(kind, prefix, content);
    const name = names.get(key) ?? `${prefix}-${safeSuffix(random, SUFFIX_LENGTH)}`;
    names.set(key, name);
    return name;
  };
}
