/**
 * The files of a volume as a tar archive, out of this machine and into it, for backups. On the node server:
 *
 * | request | answer |
 * |---|---|
 * | `GET /skein/v1/volume-archives/<volume>` | the archive, of one instant where the volume is on btrfs; 409 when this machine has neither the volume nor its final copy |
 * | `PUT /skein/v1/volume-archives/<volume>` | 204 when all of it is in the volume and on the disk; 409 when that has files already or is being loaded, or this machine has a copy of it; 422 for an unusable archive; 507 without room |
 * | `PUT /skein/v1/volume-archives/_trial` | the same, into a scratch volume that is erased again |
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { dirname, join } from 'node:path';
import { finished } from 'node:stream';
import type { Command } from '../../../host/command.js';
import type { Bytes } from '../../../host/piped-command.js';
import { renameForGood } from '../../../base/directories.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText, type Logger } from '../../../base/log.js';
import { KeyedMutex } from '../keyed-mutex.js';
import type { MachinePool } from '../pool/machine-pool.js';
import { PoolError } from '../pool/volume-pool.js';
import type { Trash } from '../trash/trash.js';
import { ArchiveError, Refusal } from './archive-error.js';
import { expectedVolume, type ExpectedVolumeDeps } from './expected-volume.js';
import { pack } from './pack.js';
import { ARCHIVES_PATH, HEADER, NO_ROOM, TRIAL, UNUSABLE, warningOf } from './protocol.js';
import { refuseUnlessEmpty, VolumeFiller } from './volume-filler.js';

export { ARCHIVES_PATH };

export interface VolumeArchivesDeps extends ExpectedVolumeDeps {
  readonly command: Command;
  readonly log: Logger;
  readonly pool: MachinePool;
  readonly trash: Pick<Trash, 'put' | 'eraseScratch'>;
  /** The volume as it is now, under a path that nobody writes to, for as long as `use` takes; the volume itself where there are no snapshots. */
  readonly frozen: <T>(volume: string, path: string, use: (path: string) => Promise<T>) => Promise<T>;
  /** The same for the final copy of a volume that nobody holds, or else, if asked, the newest copy. False if there is none here. */
  readonly frozenCopy: (volume: string, orOutdated: boolean, use: (path: string) => Promise<void>) => Promise<boolean>;
  /** Whether this machine has the volume itself, not what it kept from before another took it. */
  readonly has: (volume: string) => Promise<boolean>;
  /** Whether this machine has only a copy of the volume, from which pods can go on. */
  readonly isCopy: (volume: string) => Promise<boolean>;
  /** All files are on the disk under {@link loadingNameOf} the volume, and are about to get its name. */
  readonly unpacked: (volume: string) => Promise<void>;
  /** The volume has got its files out of an archive. */
  readonly loaded: (volume: string) => Promise<void>;
}

/** What a volume is called in the pool until all of an archive is in it. */
export const loadingNameOf = (volume: string): string => `loading-${volume}`;
const TRIAL_VOLUME = 'trial-restore';
/** A restore must fit onto a machine like the one that had the volume. */
const SPARED_BY_LOAD = [0.03, 1.25 * 2 ** 30] as const;
/** A trial must neither evict pods nor make the trash give up data. */
const SPARED_BY_TRIAL = [0.15, Infinity] as const;

/** Answers requests for {@link ARCHIVES_PATH}; false leaves others alone. Only for callers that may do everything on this node. */
export function archivesHandler(
  deps: VolumeArchivesDeps,
): (request: IncomingMessage, response: ServerResponse) => boolean {
  const archives = new VolumeArchives(deps);
  return (request, response) => {
    if (!request.url?.startsWith(ARCHIVES_PATH)) return false;
    const volume = request.url.slice(ARCHIVES_PATH.length);
    archives.answer(volume, request, response).catch((error: unknown) => {
      deps.log.warn('an archive of a volume failed', { volume, error: errorText(error) });
      if (response.headersSent) return void response.destroy();
      const text = errorText(error);
      response
        .writeHead(statusOf(error), { connection: 'close', 'content-length': Buffer.byteLength(text) })
        .write(text);
      // Closing with unread input would reset the connection, and the sender might never see the answer.
      finished(request.resume(), () => response.end());
    });
    return true;
  };
}

/** Erases the scratch volume of a trial that was under way when the agent ended. */
export function trialCleaner({ trash, log }: Pick<VolumeArchivesDeps, 'trash' | 'log'>): Service {
  let erasing = Promise.resolve();
  return {
    name: 'trial-cleaner',
    start() {
      erasing = trash.eraseScratch(TRIAL_VOLUME).catch((error: unknown) => {
        log.warn('failed to erase the volume of an interrupted trial restore', { error: errorText(error) });
      });
      return Promise.resolve();
    },
    stop: () => erasing,
  };
}

function statusOf(error: unknown): number {
  if (error instanceof Refusal) return 409;
  if (error instanceof ArchiveError) return UNUSABLE;
  return error instanceof PoolError && error.code === 'ERR_POOL_FULL' ? NO_ROOM : 500;
}

function bytesIn({ headers }: IncomingMessage, name: string): number | undefined {
  const text = headers[name];
  if (text === undefined) return undefined;
  if (!/^\d{1,15}$/.test(String(text))) throw new Refusal(`the header ${name} is not a number of bytes`);
  return Number(text);
}

/** A failure must leave the connection open for the answer. */
const bodyOf = (request: IncomingMessage) => request.iterator({ destroyOnReturn: false }) as Bytes;

class VolumeArchives {
  private readonly loading = new Set<string>();
  private readonly trials = new KeyedMutex();
  private readonly filler: VolumeFiller;

  constructor(private readonly deps: VolumeArchivesDeps) {
    this.filler = new VolumeFiller(deps.command, deps.pool);
  }

  async answer(volume: string, request: IncomingMessage, response: ServerResponse): Promise<void> {
    if (request.method === 'GET') return this.save(volume, request, response);
    if (request.method !== 'PUT') return void response.writeHead(405).end();
    const notes = await (volume === TRIAL ? this.trials.take('', () => this.try(request)) : this.load(volume, request));
    if (notes.length > 0 && volume !== TRIAL)
      this.deps.log.warn('a loaded volume differs from its archive', { volume, notes });
    response.writeHead(204, notes.length > 0 ? { warning: warningOf(notes) } : {}).end();
  }

  private async save(volume: string, { headers }: IncomingMessage, response: ServerResponse): Promise<void> {
    const { pool, node, has, frozen, frozenCopy } = this.deps;
    const send = (still: string) => pack(still, response.writeHead(200, { 'content-type': 'application/x-tar' }));
    const path = await pool.find(volume);
    if (path !== undefined && (await has(volume))) return frozen(volume, path, send);
    if (!(await frozenCopy(volume, headers[HEADER.outdated] === 'true', send)))
      throw new Refusal(`node ${node} does not have the volume ${volume}`);
  }

  private async load(volume: string, request: IncomingMessage): Promise<string[]> {
    const { deps, loading } = this;
    if (await deps.isCopy(volume))
      throw new Refusal(`node ${deps.node} has a copy of the volume ${volume}: nothing was changed`);
    if (loading.has(volume)) throw new Refusal(`the volume ${volume} is being loaded already: nothing was changed`);
    loading.add(volume);
    try {
      const notes = await this.fill(volume, request);
      await deps.loaded(volume);
      return notes;
    } finally {
      loading.delete(volume);
    }
  }

  private async fill(volume: string, request: IncomingMessage): Promise<string[]> {
    const { pool, trash, node, has, unpacked } = this.deps;
    const expected = await expectedVolume(this.deps, volume);
    if (!expected) throw new Refusal(`the volume ${volume} does not belong on node ${node}`);
    const kept = await pool.find(volume);
    if (kept !== undefined) await refuseUnlessEmpty(volume, kept);
    const filling = { ...expected, archiveBytes: bytesIn(request, HEADER.archiveBytes), spared: SPARED_BY_LOAD };
    if (await has(volume)) return this.filler.fill({ ...filling, name: volume, isInUse: true }, bodyOf(request));
    // A volume that is not here yet gets its name when all files are in it: pods wait for that.
    const name = loadingNameOf(volume);
    await trash.put(volume, { cause: 'set-aside', reason: 'Overwritten', note: 'An archive was loaded in its place.' });
    return this.inScratch(name, expected, async (path) => {
      const notes = await this.filler.fill({ ...filling, name, isInUse: false }, bodyOf(request));
      await unpacked(volume);
      await renameForGood(path, join(dirname(path), volume));
      return notes;
    });
  }

  private try(request: IncomingMessage): Promise<string[]> {
    const [bytes = 0, archiveBytes] = [bytesIn(request, HEADER.volumeBytes), bytesIn(request, HEADER.archiveBytes)];
    const isDirectory = request.headers[HEADER.directory] === 'true';
    return this.inScratch(TRIAL_VOLUME, { bytes, isDirectory }, async (path) => {
      if ((archiveBytes ?? 0) > (await this.filler.roomAt(path, SPARED_BY_TRIAL)))
        throw new PoolError('ERR_POOL_FULL', 'not enough free space for a trial');
      const filling = { name: TRIAL_VOLUME, bytes, archiveBytes, isInUse: false, spared: SPARED_BY_TRIAL };
      return this.filler.fill(filling, bodyOf(request));
    });
  }

  /** Erases the volume afterwards, unless `use` has renamed it. */
  private async inScratch<T>(
    name: string,
    { bytes, isDirectory }: { readonly bytes: number; readonly isDirectory: boolean },
    use: (path: string) => Promise<T>,
  ): Promise<T> {
    const { pool, trash } = this.deps;
    await trash.eraseScratch(name);
    await pool.create(name, bytes, isDirectory);
    try {
      return await use((await pool.find(name)) ?? '');
    } finally {
      await trash.eraseScratch(name);
    }
  }
}
