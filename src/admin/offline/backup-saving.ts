/** Saves a backup as it arrives from a peer, and reads it back from disk. */
import { createReadStream } from 'node:fs';
import { link, open, rm, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { syncDirectory } from '../../base/directories.js';
import { BackupUnreadable, readBackup, type BackupHeader } from '../../store/backup/backup-file.js';
import type { ObjectRecord } from '../../store/record.js';
import { BundleWriter, membersOf, readMember } from './backup-bundle.js';
import { openSealed, sealed } from './sealed-file.js';

const OBJECTS = 'objects';

export interface BackupSummary {
  readonly header: BackupHeader;
  readonly records: number;
  readonly bytes: number;
}

/**
 * Writes the stream to `file` (0600), and checks what it has written. There is either a whole backup under that name
 * afterwards, forced to the medium, or none; one that exists is not overwritten (`EEXIST`). Encrypted with a
 * passphrase. Memory for one section.
 * @param addMore makes the file a bundle, and adds its other members.
 */
export async function saveBackup(
  file: string,
  source: AsyncIterable<Uint8Array>,
  passphrase?: string,
  addMore?: (bundle: Pick<BundleWriter, 'add'>) => Promise<void>,
): Promise<BackupSummary> {
  const partial = `${file}.partial`;
  await rm(partial, { force: true });
  const handle = await open(partial, 'ax', 0o600);
  try {
    if (addMore) {
      const bundle = new BundleWriter(handle, passphrase);
      await bundle.add({ name: OBJECTS }, source);
      await addMore(bundle);
      await bundle.finish();
    } else for await (const chunk of sealed(source, passphrase)) await handle.writeFile(chunk);
    const summary = await checkBackup(partial, passphrase);
    await handle.sync();
    // Unlike a rename, this fails if another process created the file in the meantime.
    await link(partial, file);
    await syncDirectory(dirname(file));
    return summary;
  } finally {
    await handle.close();
    await rm(partial, { force: true });
  }
}

async function* objectsIn(file: string, passphrase: string | undefined): AsyncGenerator<Uint8Array> {
  const members = await membersOf(file, passphrase);
  if (!members) return yield* openSealed(createReadStream(file), passphrase);
  const objects = members.find(({ name }) => name === OBJECTS);
  if (!objects) throw new BackupUnreadable('the backup has no objects');
  yield* readMember(file, objects, passphrase);
}

/** Reads the objects of a backup to their end. Throws `BackupUnreadable` unless they are whole. */
export async function checkBackup(file: string, passphrase?: string): Promise<BackupSummary> {
  let header: BackupHeader | undefined;
  let records = 0;
  for await (const record of readBackup(objectsIn(file, passphrase), (read) => (header = read)))
    if (record.value) records += 1;
  return { header: header as BackupHeader, records, bytes: (await stat(file)).size };
}

/** The records of a backup that was checked. */
export const recordsIn = (file: string, passphrase?: string): AsyncGenerator<ObjectRecord> =>
  readBackup(objectsIn(file, passphrase), () => undefined);
