/**
 * The `archives` methods: the files of a volume as a tar archive, out of this machine and into it, for backups.
 *
 * An archive is of one instant unless its note says otherwise. Saving is refused when this machine has neither the
 * volume nor its final copy. Loading is refused when the volume has files already or is being loaded, or when this
 * machine has a copy of it.
 */
import { dirname, join } from 'node:path';
import { PassThrough, type Readable } from 'node:stream';
import type { Command } from '../../platform/host/command.js';
import type { Bytes } from '../../platform/host/piped-command.js';
import { renameForGood } from '../../base/directories.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import type { MachinePool } from '../pool/machine-pool.js';
import { PoolError } from '../pool/volume-pool.js';
import type { Trash } from '../trash/trash.js';
import type { NodeHandlers, ParametersOf } from '../../client/node-calls/calls.js';
import { NESTED_TEXT } from '../../api/storage/claims.js';
import { bytesText } from '../../base/bytes-text.js';
import { Refusal } from './archive-error.js';
import { DirectorySaver, INSTANT_VOLUME, type DirectorySaverDeps } from './directory-saver.js';
import { expectedVolume, type ExpectedVolume, type ExpectedVolumeDeps } from './expected-volume.js';
import { HostDirectories } from './host-directories.js';
import { pack } from './pack.js';
import { TRIAL, warningOf } from './protocol.js';
import { refuseUnlessEmpty, SPARED_BY_LOAD, VolumeFiller } from './volume-filler.js';

export interface VolumeArchivesDeps extends ExpectedVolumeDeps, Pick<DirectorySaverDeps, 'clock' | 'whileFrozen'> {
  readonly command: Command;
  readonly log: Logger;
  readonly pool: MachinePool;
  readonly trash: Pick<Trash, 'put' | 'eraseScratch' | 'keepDuring' | 'usedBytes'>;
  /**
   * Provides the volume's current content under a path that nothing writes to, for the duration of `use`; without
   * snapshots, it provides the volume itself.
   */
  readonly frozen: <T>(volume: string, path: string, use: (path: string) => Promise<T>) => Promise<T>;
  /**
   * Does the same for the final copy of a volume that no node holds, or else, if requested, the newest copy. Returns
   * false if there is none here.
   */
  readonly frozenCopy: (volume: string, orOutdated: boolean, use: (path: string) => Promise<void>) => Promise<boolean>;
  /** The mount of the volume's journal, beside which nothing may write. */
  readonly mountOf?: (volume: string) => Promise<string | undefined>;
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
/** A trial must neither evict pods nor make the trash give up data. */
const SPARED_BY_TRIAL = [0.15, Infinity] as const;

export function archiveHandlers(deps: VolumeArchivesDeps): NodeHandlers {
  const archives = new VolumeArchives(deps);
  return {
    'archives.save': async ({ volume, orOutdated }) => ({
      warning: (await archives.hasNested(volume))
        ? warningOf([`the archive of ${volume} is incomplete: ${NESTED_TEXT}`])
        : undefined,
      content: await archives.save(volume, orOutdated === 'true'),
    }),
    'archives.savePath': async ({ path }) => ({ content: await archives.savePath(path) }),
    'archives.loadPath': ({ path, replace, archiveBytes }, { data }) =>
      archives.hostDirectories.load(path, replace, archiveBytes, data.iterator({ destroyOnReturn: false }) as Bytes),
    async 'archives.load'(parameters, { data }) {
      const notes = await archives.take(parameters, data.iterator({ destroyOnReturn: false }) as Bytes);
      return { warning: notes.length > 0 ? warningOf(notes) : undefined };
    },
  };
}

/** Erases the scratch volumes of a trial or a backup that was under way when the agent ended. */
export function trialCleaner({ trash, log }: Pick<VolumeArchivesDeps, 'trash' | 'log'>): Service {
  let erasing = Promise.resolve();
  return {
    name: 'trial-cleaner',
    start() {
      erasing = Promise.all(
        [TRIAL_VOLUME, INSTANT_VOLUME].map((volume) =>
          trash.eraseScratch(volume).catch((error: unknown) => {
            log.warn('failed to erase a scratch volume', { volume, error: errorText(error) });
          }),
        ),
      ).then(() => undefined);
      return Promise.resolve();
    },
    stop: () => erasing,
  };
}

type Load = ParametersOf<'archives.load'>;
const bytesIn = (text: string | undefined) => (text === undefined ? undefined : Number(text));

class VolumeArchives {
  readonly hostDirectories: HostDirectories;
  private readonly loading = new Set<string>();
  private readonly trials = new KeyedMutex();
  private readonly filler: VolumeFiller;
  private readonly directories: DirectorySaver;

  constructor(private readonly deps: VolumeArchivesDeps) {
    this.filler = new VolumeFiller(deps.command, deps.pool);
    this.hostDirectories = new HostDirectories(deps, this.filler);
    this.directories = new DirectorySaver(deps, this.filler);
  }

  /** Resolves with the notes on how the volume differs from the archive. */
  async take(load: Load, archive: Bytes): Promise<string[]> {
    const { volume } = load;
    if (volume === TRIAL) return this.trials.take('', () => this.try(load, archive));
    const notes = await this.load(load, archive);
    if (notes.length > 0) this.deps.log.warn('a loaded volume differs from its archive', { volume, notes });
    return notes;
  }

  async hasNested(volume: string): Promise<boolean> {
    const { pool } = this.deps;
    const path = await pool.find(volume);
    return path?.startsWith(pool.mount) === true && (await pool.extents.quotas(path)).nested.length > 0;
  }

  /** Resolves as soon as the archive begins. The snapshot behind it is kept until the stream has ended. */
  save(volume: string, orOutdated: boolean): Promise<Readable> {
    const begun = Promise.withResolvers<Readable>();
    const content = new PassThrough().on('error', () => undefined);
    const send = async (still: string) => {
      begun.resolve(content);
      await (still.startsWith(this.deps.pool.mount) ? pack(still, content) : this.directories.save(still, content));
    };
    this.withStill(volume, orOutdated, send).catch((error: unknown) => {
      this.deps.log.warn('failed to make the archive of a volume', { volume, error: errorText(error) });
      begun.reject(error);
      if (!content.writableEnded) content.destroy(error as Error);
    });
    return begun.promise;
  }

  async savePath(path: string): Promise<Readable> {
    const directory = await this.hostDirectories.source(path);
    const content = new PassThrough().on('error', () => undefined);
    this.directories.save(directory, content).catch((error: unknown) => {
      this.deps.log.warn('failed to make the archive of a path', { path, error: errorText(error) });
      content.destroy(error as Error);
    });
    return content;
  }

  private async withStill(volume: string, orOutdated: boolean, use: (path: string) => Promise<void>): Promise<void> {
    const { pool, node, has, frozen, frozenCopy } = this.deps;
    const path = await pool.find(volume);
    if (path !== undefined && (await has(volume))) return frozen(volume, path, use);
    if (!(await frozenCopy(volume, orOutdated, use)))
      throw new Refusal(`node ${node} does not have the volume ${volume}`);
  }

  private async load({ volume, archiveBytes }: Load, archive: Bytes): Promise<string[]> {
    const { deps, loading } = this;
    if (await deps.isCopy(volume))
      throw new Refusal(`node ${deps.node} has a copy of the volume ${volume}: nothing was changed`);
    if (loading.has(volume)) throw new Refusal(`the volume ${volume} is being loaded already: nothing was changed`);
    loading.add(volume);
    try {
      const notes = await this.fillBesideTrash(volume, bytesIn(archiveBytes), archive);
      await deps.loaded(volume);
      return notes;
    } finally {
      loading.delete(volume);
    }
  }

  /** Whoever deletes a claim and loads an archive into its successor replaces data, and may need the old again. */
  private async fillBesideTrash(volume: string, archiveBytes: number | undefined, archive: Bytes): Promise<string[]> {
    const { trash, node } = this.deps;
    const expected = await expectedVolume(this.deps, volume);
    if (!expected) throw new Refusal(`the volume ${volume} does not belong on node ${node}`);
    return trash.keepDuring(expected.claim, (kept) =>
      this.fill(volume, expected, archiveBytes, archive).catch(async (error: unknown) => {
        if (!kept || !(error instanceof PoolError) || error.code !== 'ERR_POOL_FULL') throw error;
        const earlier = `the claim's earlier data takes ${bytesText(await trash.usedBytes(kept))} in the trash`;
        const advice = `\`skein volume trash purge ${node}/${kept.id}\` gives it up`;
        throw new PoolError(error.code, `${error.message}: ${earlier}, and ${advice}`, { cause: error });
      }),
    );
  }

  private async fill(
    volume: string,
    expected: ExpectedVolume,
    archiveBytes: number | undefined,
    archive: Bytes,
  ): Promise<string[]> {
    const { pool, trash, has, unpacked } = this.deps;
    const kept = await pool.find(volume);
    if (kept !== undefined) await refuseUnlessEmpty(volume, kept);
    const filling = { ...expected, archiveBytes, spared: SPARED_BY_LOAD };
    if (await has(volume)) {
      const directory = await this.deps.mountOf?.(volume);
      return this.filler.fill({ ...filling, name: volume, isInUse: true, ...(directory && { directory }) }, archive);
    }
    // A volume that is not here yet gets its name when all files are in it: pods wait for that.
    const name = loadingNameOf(volume);
    await trash.put(volume, { cause: 'set-aside', reason: 'Overwritten', note: 'An archive was loaded in its place.' });
    return this.inScratch(name, expected, async (path) => {
      const notes = await this.filler.fill({ ...filling, name, isInUse: false }, archive);
      await unpacked(volume);
      await renameForGood(path, join(dirname(path), volume));
      if (path.startsWith(pool.mount)) await pool.adjust(volume, expected.bytes);
      return notes;
    });
  }

  private try(load: Load, archive: Bytes): Promise<string[]> {
    const bytes = bytesIn(load.volumeBytes) ?? 0;
    const archiveBytes = bytesIn(load.archiveBytes);
    const isDirectory = load.isDirectory === 'true';
    return this.inScratch(TRIAL_VOLUME, { bytes, isDirectory }, async (path) => {
      if ((archiveBytes ?? 0) > (await this.filler.roomAt(path, SPARED_BY_TRIAL)))
        throw new PoolError('ERR_POOL_FULL', 'not enough free space for a trial');
      const filling = { name: TRIAL_VOLUME, bytes, archiveBytes, isInUse: false, spared: SPARED_BY_TRIAL };
      return this.filler.fill(filling, archive);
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
