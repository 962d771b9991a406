/** The store's records as the files of a backup, and back. */
import { OBJECTS_FILE, STORE_FILE } from '../../../api/backups/catalog.js';
import type { StoredObject } from '../../../api/backups/contents.js';
import { stringifyJson } from '../../../base/json.js';
import type { Bytes, FileContent } from '../../../platform/host/piped-command.js';
import { readBackup, writeBackup } from '../../../store/backup/backup-file.js';
import { parseKey } from '../../../store/object-store.js';
import { recordOf } from '../../../store/packed-record.js';
import type { ObjectRecord } from '../../../store/record.js';
import { takeBackup, type BackupDeps } from './store-backup.js';

/** None for a tombstone. */
export function storedIn({ key, value }: ObjectRecord): StoredObject[] {
  const { group, resource } = parseKey(key);
  return value ? [{ group, resource, object: value }] : [];
}

export async function captureStore(deps: BackupDeps, withKeys: boolean) {
  const { header, records } = await takeBackup(deps, withKeys);
  const objects = records.map(recordOf).flatMap(storedIn);
  const files: Record<string, FileContent> = {
    [STORE_FILE]: writeBackup(header, records),
    [OBJECTS_FILE]: listOf(objects),
  };
  return { objects, files };
}

/** A `List` with one object a line, for readers without skein. */
function* listOf(objects: readonly StoredObject[]): Generator<string> {
  yield '{"apiVersion":"v1","kind":"List","items":[\n';
  for (const [index, { object }] of objects.entries())
    yield `${stringifyJson(object)}${index < objects.length - 1 ? ',' : ''}\n`;
  yield ']}\n';
}

export async function readObjects(content: Bytes, wanted: (stored: StoredObject) => boolean): Promise<StoredObject[]> {
  const found: StoredObject[] = [];
  for await (const record of readBackup(content, () => undefined)) found.push(...storedIn(record).filter(wanted));
  return found;
}
