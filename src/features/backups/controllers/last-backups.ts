/**
 * Finds the backups that retention must spare because they are the last with the data of a claim that still exists,
 * whatever kept the claim out of newer ones: a failure, the annotation to skip it, or the loss of its volume.
 */
import { volumeFile, type Manifest, type StoredBackup } from '../../../api/backups/catalog.js';
import type { Stored } from '../../../api/object.js';
import { isUsable } from './retention.js';

/** Resolves with undefined if it cannot be read. */
export type ManifestOf = (backup: StoredBackup) => Promise<Manifest | undefined>;

/**
 * Returns the `expired` backups to keep, each with its claims as `namespace/name`. `own` is sorted newest first. A
 * manifest is read only if its backup has a part of a claim that has not been found yet: usually just the newest.
 */
export async function lastBackups(
  own: readonly StoredBackup[],
  expired: ReadonlySet<StoredBackup>,
  claims: readonly Stored[],
  manifestOf: ManifestOf,
): Promise<Map<StoredBackup, string[]>> {
  const atRisk = new Set([...expired].flatMap(({ files }) => files));
  const named = claims.map(
    ({ metadata: { namespace = '', name } }) => [volumeFile(namespace, name), `${namespace}/${name}`] as const,
  );
  const wanted = new Map(named.filter(([file]) => atRisk.has(file)));
  /** Found in a backup that may be outdated as a whole, like one out of a minority. The next usable one is kept too. */
  const doubtful = new Set<string>();
  const spared = new Map<StoredBackup, string[]>();
  for (const backup of own) {
    const files = backup.files.filter((file) => wanted.has(file) && (isUsable(backup) || !doubtful.has(file)));
    if (backup.manifest === undefined || files.length === 0) continue;
    const manifest = await manifestOf(backup);
    // restic 0.14 reports only the beginning of an id.
    const isThere = (snapshot: string) => backup.parts.some((id) => id.startsWith(snapshot));
    const whole = new Set(manifest?.volumes.filter(({ snapshot }) => isThere(snapshot)).map(({ file }) => file));
    const had = manifest ? files.filter((file) => whole.has(file)) : files;
    if (had.length > 0 && expired.has(backup))
      spared.set(
        backup,
        had.map((file) => wanted.get(file) ?? ''),
      );
    for (const file of manifest ? had : []) {
      if (isUsable(backup)) wanted.delete(file);
      else doubtful.add(file);
    }
  }
  return spared;
}
