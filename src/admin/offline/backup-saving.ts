/** Saves a backup as it arrives from a peer, and reads it back from disk. */
import { createReadStream } from 'node:fs';
import { link, open, rm, type FileHandle } from 'node:fs/promises';
import { dirname } from 'node:path';
import { syncDirectory } from '../../base/directories.js';
import { readBackup, type BackupHeader } from '../../store/backup/backup-file.js';
import type { ObjectRecord } from '../../store/record.js';
import { FileSealer, openSealed } from './sealed-file.js';

export interface BackupSummary {
  readonly header: BackupHeader;
  readonly records: number;
  readonly bytes: number;
}

/**
 * Writes the stream to `file` (0600), checking it on the way. There is either a whole backup under that name
 * afterwards, forced to the medium, or none; one that exists is not overwritten (`EEXIST`). Encrypted with a
 * passphrase. Memory for one section.
 */
export async function saveBackup(
  file: string,
  source: AsyncIterable<Uint8Array>,
  passphrase?: string,
): Promise<BackupSummary> {
  const partial = `${file}.partial`;
  const sealer = passphrase === undefined ? undefined : await FileSealer.create(passphrase);
  await rm(partial, { force: true });
  const handle = await open(partial, 'wx', 0o600);
  try {
    const summary = await summaryOf((count) => copied(source, handle, sealer, count));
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

/** Reads a backup to its end without doing anything. Throws `BackupUnreadable` unless it is whole. */
export const checkBackup = (file: string, passphrase?: string): Promise<BackupSummary> =>
  summaryOf((count) => openSealed(counted(createReadStream(file), count), passphrase));

/** The records of a backup that was checked. */
export const recordsIn = (file: string, passphrase?: string): AsyncGenerator<ObjectRecord> =>
  readBackup(openSealed(createReadStream(file), passphrase), () => undefined);

async function summaryOf(
  sourceOf: (count: (bytes: number) => void) => AsyncIterable<Uint8Array>,
): Promise<BackupSummary> {
  let header: BackupHeader | undefined;
  let records = 0;
  let bytes = 0;
  const source = sourceOf((more) => (bytes += more));
  for await (const record of readBackup(source, (read) => (header = read))) if (record.value) records += 1;
  return { header: header as BackupHeader, records, bytes };
}

async function* copied(
  source: AsyncIterable<Uint8Array>,
  file: FileHandle,
  sealer: FileSealer | undefined,
  count: (bytes: number) => void,
) {
  const write = async (bytes: Uint8Array) => {
    await file.writeFile(bytes);
    count(bytes.length);
  };
  if (sealer) await write(sealer.head);
  for await (const chunk of source) {
    await write(sealer ? sealer.add(chunk) : chunk);
    yield chunk;
  }
  if (sealer) await write(sealer.end());
}

async function* counted(source: AsyncIterable<Uint8Array>, count: (bytes: number) => void) {
  for await (const chunk of source) {
    count(chunk.length);
    yield chunk;
  }
}
