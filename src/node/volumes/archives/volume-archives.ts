/**
 * The files of a volume as a tar archive, out of this machine and into it, for backups. On the node server:
 *
 * | request | answer |
 * |---|---|
 * | `GET /skein/v1/volume-archives/<volume>` | the archive, of one instant where the volume is on btrfs; 409 when another machine has the volume |
 * | `PUT /skein/v1/volume-archives/<volume>` | 204 when all of it is in the volume and on the disk; 409 when that has files already or is being loaded, or this machine has a copy of it; 507 without room |
 */
import { spawn } from 'node:child_process';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { readdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import type { Command } from '../../../host/command.js';
import { renameForGood } from '../../../base/directories.js';
import { errorText, type Logger } from '../../../base/log.js';
import { feed } from '../feed.js';
import { emptyTree } from '../mounts.js';
import { PoolError, type VolumePool } from '../pool/volume-pool.js';
import { writeBack } from '../write-back.js';
import { expectedVolume, type ExpectedVolumeDeps } from './expected-volume.js';

export const ARCHIVES_PATH = '/skein/v1/volume-archives/';

export interface VolumeArchivesDeps extends ExpectedVolumeDeps {
  readonly command: Command;
  readonly log: Logger;
  readonly pool: VolumePool;
  /** The volume as it is now, under a path that nobody writes to, for as long as `use` takes; the volume itself where there are no snapshots. */
  readonly frozen: <T>(volume: string, path: string, use: (path: string) => Promise<T>) => Promise<T>;
  /** Whether this machine has the volume itself, not what it kept from before another took it. */
  readonly has: (volume: string) => Promise<boolean>;
  /** Whether this machine has only a copy of the volume, from which pods can go on. */
  readonly isCopy: (volume: string) => Promise<boolean>;
  /** All files are on the disk under {@link loadingNameOf} the volume, and are about to get its name. */
  readonly unpacked: (volume: string) => Promise<void>;
  /** The volume has got its files out of an archive. */
  readonly loaded: (volume: string) => Promise<void>;
}

class Refusal extends Error {}

/** What a volume is called in the pool until all of an archive is in it. */
export const loadingNameOf = (volume: string): string => `loading-${volume}`;

const TAR = ['--numeric-owner', '--xattrs', '--acls', '--file=-'];
/** Files that were only read give the same bytes again, which a backup then does not store twice. */
const STABLE = ['--sort=name', '--sparse', '--pax-option=exthdr.name=%d/PaxHeaders/%f,delete=atime,delete=ctime'];

/** Answers requests for {@link ARCHIVES_PATH}; false leaves others alone. Only for callers that may do everything on this node. */
export function archivesHandler(
  deps: VolumeArchivesDeps,
): (request: IncomingMessage, response: ServerResponse) => boolean {
  const loading = new Set<string>();
  return (request, response) => {
    if (!request.url?.startsWith(ARCHIVES_PATH)) return false;
    const volume = request.url.slice(ARCHIVES_PATH.length);
    answer(deps, loading, volume, request, response).catch((error: unknown) => {
      deps.log.warn('an archive of a volume failed', { volume, error: errorText(error) });
      if (response.headersSent) response.destroy();
      else response.writeHead(statusOf(error), { connection: 'close' }).end(errorText(error));
    });
    return true;
  };
}

function statusOf(error: unknown): number {
  if (error instanceof Refusal) return 409;
  return error instanceof PoolError && error.code === 'ERR_POOL_FULL' ? 507 : 500;
}

async function answer(
  deps: VolumeArchivesDeps,
  loading: Set<string>,
  volume: string,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  if (request.method === 'GET') return save(deps, volume, response);
  if (request.method !== 'PUT') return void response.writeHead(405).end();
  if (await deps.isCopy(volume))
    throw new Refusal(`node ${deps.node} has a copy of the volume ${volume}: nothing was changed`);
  if (loading.has(volume)) throw new Refusal(`the volume ${volume} is being loaded already: nothing was changed`);
  loading.add(volume);
  try {
    await load(deps, volume, request);
    await deps.loaded(volume);
  } finally {
    loading.delete(volume);
  }
  response.writeHead(204).end();
}

async function save({ pool, node, has, frozen }: VolumeArchivesDeps, volume: string, response: ServerResponse) {
  const path = await pool.find(volume);
  if (path === undefined || !(await has(volume))) throw new Refusal(`node ${node} does not have the volume ${volume}`);
  await frozen(volume, path, async (still) => {
    response.writeHead(200, { 'content-type': 'application/x-tar' });
    await tar(['--create', ...TAR, ...STABLE, '--one-file-system', `--directory=${still}`, '.'], undefined, response);
  });
}

async function load(deps: VolumeArchivesDeps, volume: string, content: Readable): Promise<void> {
  const { command, pool, node, has, unpacked } = deps;
  const expected = await expectedVolume(deps, volume);
  if (!expected) throw new Refusal(`the volume ${volume} does not belong on node ${node}`);
  const kept = await pool.find(volume);
  if (kept !== undefined && (await readdir(kept)).length > 0)
    throw new Refusal(`the volume ${volume} has files: nothing was changed`);
  // A volume that is not here yet gets its name when all files are in it: pods wait for that.
  const isNew = !(await has(volume));
  const name = isNew ? loadingNameOf(volume) : volume;
  if (isNew && kept !== undefined) await pool.remove(volume);
  if (isNew) await pool.remove(name);
  await pool.create(name, expected.bytes, expected.isDirectory);
  const path = (await pool.find(name)) ?? '';
  try {
    await tar(
      ['--extract', ...TAR, '--same-owner', '--preserve-permissions', `--directory=${path}`],
      content,
      undefined,
    );
    await writeBack(command, path);
    if (!isNew) return;
    await unpacked(volume);
    await renameForGood(path, join(dirname(path), volume));
  } catch (error) {
    // Half of the files would be taken for all of them. A volume that was here stays: pods have it already.
    await (isNew ? pool.remove(name) : emptyTree(path));
    throw error;
  }
}

async function tar(args: readonly string[], input: Readable | undefined, output: ServerResponse | undefined) {
  const child = spawn('tar', args, { stdio: [input ? 'pipe' : 'ignore', output ? 'pipe' : 'ignore', 'pipe'] });
  let said = '';
  child.stderr?.on('data', (text: Buffer) => (said = (said + text.toString()).slice(-500)));
  const ended = new Promise<number | null>((resolve, reject) => child.on('error', reject).on('close', resolve));
  ended.catch(() => undefined);
  try {
    if (input && child.stdin) await feed(input, child.stdin, ended);
    // The end is told only when it is known to be one.
    if (output && child.stdout) await pipeline(child.stdout, output, { end: false });
  } catch (error) {
    child.kill('SIGKILL');
    if (said === '') throw error;
  }
  const code = await ended;
  // 1: files changed while they were read, which only happens without snapshots.
  if (code !== 0 && !(code === 1 && output)) throw new Error(`tar ended with ${code}: ${said.trim()}`);
  output?.end();
}
