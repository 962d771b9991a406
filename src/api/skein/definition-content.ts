/** Tells whether a CustomResourceDefinition that skein installed is still as skein wrote it. */
import { createHash } from 'node:crypto';
import { isRecord } from '../../base/is-record.js';

/**
 * The hash of the versions and schemas as skein wrote them. It no longer matches once a user has applied other ones.
 */
export const CONTENT_HASH = 'skein.dev/definition-content';

const withSortedKeys = (_: string, value: unknown) =>
  isRecord(value) ? Object.fromEntries(Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1))) : value;

export function contentHash(versions: readonly { readonly name: string; readonly schema?: unknown }[]): string {
  const content = JSON.stringify(
    versions.map(({ name, schema }) => [name, schema]),
    withSortedKeys,
  );
  return createHash('sha256').update(content).digest('hex').slice(0, 16);
}
