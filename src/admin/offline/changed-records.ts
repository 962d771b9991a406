/** Changes the records of a backup on their way into a restored store. */
import type { Entry } from '../../api/backups/archive-files.js';
import { BACKUP_ANNOTATION } from '../../api/backups/resources.js';
import type { KubeObject } from '../../api/object.js';
import { applyMergePatch } from '../../api/patch/merge.js';
import { NODES } from '../../api/resource.js';
import { keyString } from '../../store/object-store.js';
import type { ObjectRecord } from '../../store/record.js';
import { NO_STAMP } from '../../store/stamp.js';

/** Builds the record as if the write of `model` had created the object. */
export function recordWith(
  { revision, version }: ObjectRecord,
  key: string,
  object: KubeObject,
  hasDocument: boolean,
): ObjectRecord {
  const value = { ...object, metadata: { ...object.metadata, resourceVersion: String(revision) } };
  const parts = { metadata: version, spec: version, status: version };
  const pending = hasDocument ? [{ stamp: version, value }] : [];
  return { key, revision, version, birth: version, buried: NO_STAMP, value, parts, document: undefined, pending };
}

export const withValue = (record: ObjectRecord, value: KubeObject): ObjectRecord =>
  recordWith(record, record.key, value, record.document !== undefined || record.pending.length > 0);

/** Tells each Node which of its paths the backup has, so that a new machine starts no pod on an empty one. */
export async function* withSavedPaths(
  records: AsyncIterable<ObjectRecord>,
  entries: readonly Entry[],
): AsyncGenerator<ObjectRecord> {
  const places = entries.flatMap(({ place }) => place ?? []);
  const byKey = Map.groupBy(places, ({ node }) => keyString({ ...NODES, namespace: '', name: node }));
  for await (const record of records) {
    const paths = byKey.get(record.key)?.map(({ path }) => path);
    const annotations = paths && { [BACKUP_ANNOTATION.savedPaths]: [...new Set(paths)].join('\n') };
    yield annotations && record.value
      ? withValue(record, applyMergePatch(record.value, { metadata: { annotations } }))
      : record;
  }
}
