/** A volume's files from and to the node that has it. The node sees only its own volume, and nothing of the target. */
import { once } from 'node:events';
import type { ClientRequest, IncomingMessage } from 'node:http';
import { request as httpsRequest, type RequestOptions } from 'node:https';
import { pipeline } from 'node:stream/promises';
import { BackupError } from '../../api/backups/resources.js';
import type { Bytes } from '../../host/piped-command.js';
import {
  ARCHIVES_PATH,
  HEADER,
  MAX_BYTES,
  NO_ROOM,
  notesIn,
  TRIAL,
  UNUSABLE,
} from '../../node/volumes/archives/protocol.js';
import { checkedArchive } from '../../node/volumes/archives/unpack-plan.js';

/** How to reach a node's kubelet port; undefined when no address is known. */
export type KubeletOf = (node: string) => RequestOptions | undefined;

/** Longer than restic retries a target that does not answer, during which nothing flows. */
const SILENCE_MS = 20 * 60_000;
const MAX_ANSWER_LENGTH = 500;

export function requestTo(kubeletOf: KubeletOf, node: string, options: RequestOptions): ClientRequest {
  const server = kubeletOf(node);
  if (!server) throw new BackupError(`no address is known for node ${node}`);
  const request = httpsRequest({ ...server, agent: false, timeout: SILENCE_MS, ...options });
  request.on('timeout', () => request.destroy(new BackupError(`node ${node} does not answer`)));
  // After the response has begun, its reader sees the failure.
  return request.on('error', () => undefined);
}

export const responseTo = async (request: ClientRequest): Promise<IncomingMessage> =>
  ((await once(request, 'response')) as [IncomingMessage])[0];

async function refusalOf(node: string, response: IncomingMessage): Promise<BackupError> {
  let text = '';
  for await (const chunk of response) if ((text += String(chunk)).length > MAX_ANSWER_LENGTH) break;
  const message = `node ${node} answers ${response.statusCode}: ${text.trim().slice(0, MAX_ANSWER_LENGTH)}`;
  if (response.statusCode === UNUSABLE) return new BackupError(message, 'ERR_UNUSABLE_ARCHIVE');
  return new BackupError(message, response.statusCode === NO_ROOM ? 'ERR_NO_ROOM' : 'ERR_BACKUP');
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

/** The archive is of one instant where the volume is on btrfs. It fails when it grows beyond `maxBytes`, or if a restore would refuse it. */
export async function withArchive<T>(
  kubeletOf: KubeletOf,
  { node, volume, maxBytes = Infinity, orOutdated = false }: ArchiveSource,
  signal: AbortSignal,
  use: (content: Bytes) => Promise<T>,
): Promise<T> {
  const headers = { [HEADER.outdated]: String(orOutdated) };
  const request = requestTo(kubeletOf, node, { path: ARCHIVES_PATH + volume, headers, signal });
  try {
    const response = await responseTo(request.end());
    if (response.statusCode !== 200) throw await refusalOf(node, response);
    return await use(checkedArchive(limited(response, maxBytes)));
  } finally {
    request.destroy();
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
  kubeletOf: KubeletOf,
  { node, volume, archiveBytes }: ArchiveDestination,
  signal: AbortSignal,
  content: Bytes,
): Promise<string | undefined> {
  const isTrial = typeof volume !== 'string';
  const headers = {
    [HEADER.archiveBytes]: archiveBytes,
    ...(isTrial && {
      [HEADER.volumeBytes]: Math.min(Math.ceil(volume.bytes), MAX_BYTES),
      [HEADER.directory]: String(volume.isDirectory),
    }),
  };
  const path = ARCHIVES_PATH + (isTrial ? TRIAL : volume);
  const request = requestTo(kubeletOf, node, { method: 'PUT', path, headers, signal });
  try {
    const answered = responseTo(request);
    const sent = pipeline(content, request);
    const response = await Promise.race([answered, sent.then(() => answered)]);
    if (response.statusCode !== 204) throw await refusalOf(node, response);
    // A node of an earlier release may have stopped reading at the archive's end mark.
    await sent.catch(() => undefined);
    return notesIn(response.headers.warning)?.slice(0, MAX_ANSWER_LENGTH);
  } finally {
    request.destroy();
  }
}
