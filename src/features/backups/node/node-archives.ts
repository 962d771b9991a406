/** A volume's files from and to the node that has it. The node sees only its own volume, and nothing of the target. */
import { Readable } from 'node:stream';
import { BackupError, type SavedPath } from '../../../api/backups/resources.js';
import { NodeCallError, type NodeCalls } from '../../../client/node-calls/calls.js';
import type { Bytes } from '../../../platform/host/piped-command.js';
import { MAX_BYTES, notesIn, TRIAL } from '../../../volumes/archives/protocol.js';
import { checkedArchive } from '../../../volumes/archives/unpack-plan.js';

const MAX_NOTES_LENGTH = 500;

function asBackupError(error: unknown): never {
  if (!(error instanceof NodeCallError)) throw error;
  if (error.code === 'ERR_UNUSABLE_ARCHIVE') throw new BackupError(error.message, error.code);
  throw new BackupError(error.message, error.code === 'ERR_POOL_FULL' ? 'ERR_NO_ROOM' : 'ERR_BACKUP');
}

function asPathError(error: unknown): never {
  if (!(error instanceof NodeCallError)) throw error;
  if (error.code === 'ERR_NO_DATA') throw new BackupError(error.message, error.code);
  const isFinal = error.code === 'ERR_VOLUME_REFUSED' || error.code === 'ERR_UNUSABLE_ARCHIVE';
  throw new BackupError(error.message, isFinal ? 'ERR_PATH_REFUSED' : 'ERR_BACKUP');
}

export async function withPathArchive<T>(
  calls: NodeCalls,
  { node, path }: Pick<SavedPath, 'node' | 'path'>,
  signal: AbortSignal,
  use: (content: Bytes) => Promise<T>,
): Promise<T> {
  const { content } = await calls.call(node, 'archives.savePath', { path }, { signal }).catch(asPathError);
  try {
    return await use(checkedArchive(content));
  } finally {
    content.destroy();
  }
}

/** Resolves with the node's notes when all files are on its disk. */
export async function sendPathArchive(
  calls: NodeCalls,
  { node, path, bytes }: SavedPath,
  replace: boolean,
  signal: AbortSignal,
  content: Bytes,
): Promise<string[]> {
  const options = { data: Readable.from(content, { objectMode: false }), signal };
  const parameters = { path, replace, archiveBytes: bytes };
  const notes = await calls.call(node, 'archives.loadPath', parameters, options).catch(asPathError);
  return notes.slice(0, 2).map((note) => note.slice(0, MAX_NOTES_LENGTH));
}

export interface VolumePlace {
  readonly node: string;
  readonly volume: string;
}

export interface ArchiveSource extends VolumePlace {
  readonly maxBytes?: number | undefined;
  /** Whether a copy that may lack the last writes will do. */
  readonly orOutdated?: boolean | undefined;
}

/** The archive fails when it grows beyond `maxBytes`, or if a restore would refuse it. */
export async function withArchive<T>(
  calls: NodeCalls,
  { node, volume, maxBytes = Infinity, orOutdated = false }: ArchiveSource,
  signal: AbortSignal,
  use: (content: Bytes) => Promise<T>,
): Promise<T> {
  const parameters = { volume, orOutdated: String(orOutdated) };
  const { content } = await calls.call(node, 'archives.save', parameters, { signal }).catch(asBackupError);
  try {
    return await use(checkedArchive(limited(content, maxBytes)));
  } finally {
    content.destroy();
  }
}

async function* limited(content: Bytes, maxBytes: number): Bytes {
  let bytes = 0;
  for await (const chunk of content) {
    if ((bytes += chunk.length) > maxBytes) throw new BackupError('its archive is far larger than the volume');
    yield chunk;
  }
}

export interface ArchiveDestination {
  readonly node: string;
  /** The name of a volume, or what a scratch volume for a trial must be like. */
  readonly volume: string | { readonly bytes: number; readonly isDirectory: boolean };
  readonly archiveBytes: number;
}

/** Resolves when all files are on the node's disk, with how they differ from the archive if they do. */
export async function sendArchive(
  calls: NodeCalls,
  { node, volume, archiveBytes }: ArchiveDestination,
  signal: AbortSignal,
  content: Bytes,
): Promise<string | undefined> {
  const place =
    typeof volume === 'string'
      ? { volume }
      : {
          volume: TRIAL,
          volumeBytes: String(Math.min(Math.ceil(volume.bytes), MAX_BYTES)),
          isDirectory: String(volume.isDirectory),
        };
  const parameters = { ...place, archiveBytes: String(archiveBytes) };
  const options = { data: Readable.from(content, { objectMode: false }), signal };
  const { warning } = await calls.call(node, 'archives.load', parameters, options).catch(asBackupError);
  return notesIn(warning)?.slice(0, MAX_NOTES_LENGTH);
}
