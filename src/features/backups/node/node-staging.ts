/** The client of the `staging` methods, for the data of a backup. */
import { Readable } from 'node:stream';
import { BackupError, type Successor } from '../../../api/backups/resources.js';
import { isRecord } from '../../../base/is-record.js';
import { isTrashRecord } from '../../../api/storage/trash.js';
import { NodeCallError, type NodeCalls } from '../../../client/node-calls/calls.js';
import type { Bytes } from '../../../platform/host/piped-command.js';
import type { Staging } from '../controllers/actions.js';

const MAX_NOTES = 3;
const MAX_NOTE_LENGTH = 500;
const CODES: Readonly<Record<string, BackupError['code']>> = {
  ERR_POOL_FULL: 'ERR_NO_ROOM',
  ERR_VOLUME_REFUSED: 'ERR_PATH_REFUSED',
};

function asBackupError(error: unknown): never {
  if (!(error instanceof NodeCallError)) throw error;
  throw new BackupError(error.message, CODES[error.code]);
}

const bounded = (notes: readonly string[]) => notes.slice(0, MAX_NOTES).map((note) => note.slice(0, MAX_NOTE_LENGTH));

/** Resolves with the node's notes when all files are on its disk. */
export async function stageArchive(
  calls: NodeCalls,
  { node = '', name, path, part, volumeBytes, isDirectory }: Successor,
  signal: AbortSignal,
  content: Bytes,
): Promise<string[]> {
  const parameters = { name, path, archiveBytes: part.bytes, volumeBytes, isDirectory };
  const options = { data: Readable.from(content, { objectMode: false }), signal };
  return bounded(await calls.call(node, 'staging.unpack', parameters, options).catch(asBackupError));
}

export const nodeStaging = (calls: NodeCalls, signal: AbortSignal): Staging => ({
  room: (node, wanted) => calls.call(node, 'staging.room', wanted, { signal }).catch(asBackupError),
  has: ({ node = '', name, path }) => calls.call(node, 'staging.has', { name, path }, { signal }).catch(asBackupError),
  async swap({ node = '', name, path }, volume) {
    const answer = await calls.call(node, 'staging.swap', { name, path, volume }, { signal }).catch(asBackupError);
    return answer.isDone ? bounded(answer.notes) : undefined;
  },
  async discard({ node = '', name, path }) {
    await calls.call(node, 'staging.discard', { name, path }, { signal }).catch(asBackupError);
  },
  async purge(node, volume) {
    const answer = await calls.call(node, 'trash.list', {}, { signal });
    const items: unknown[] = isRecord(answer) && Array.isArray(answer['items']) ? answer['items'] : [];
    for (const { id } of items.filter(isTrashRecord).filter((one) => one.volume === volume && one.cause === 'deleted'))
      await calls.call(node, 'trash.purge', { id }, { signal });
  },
});
