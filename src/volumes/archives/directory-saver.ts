/**
 * Saves a plain directory, which has no snapshots, as it was at one instant, or says in the archive's note that it
 * could not.
 *
 * A quiet directory is read in place. A busy one is copied to a scratch volume first. Then its writers are frozen while
 * what has changed meanwhile is copied again, and the archive is made of the copy. In both cases two listings prove
 * that nothing changed, so a writer that cannot be frozen, such as a process of the machine, is noticed too.
 */
import { chmod, mkdir, rm, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { PassThrough, type Writable } from 'node:stream';
import { noteBlock } from '../../api/backups/archive-note.js';
import type { ArchiveNote } from '../../api/backups/resources.js';
import type { Clock } from '../../base/clock.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Command } from '../../platform/host/command.js';
import type { MachinePool } from '../pool/machine-pool.js';
import type { Trash } from '../trash/trash.js';
import { writeBack } from '../write-back.js';
import { planCatchUp, type Copied } from './catch-up-plan.js';
import { pack } from './pack.js';
import { survey, type Listing } from './tree-listing.js';
import type { VolumeFiller } from './volume-filler.js';

export interface DirectorySaverDeps {
  readonly clock: Clock;
  readonly command: Command;
  readonly log: Logger;
  readonly pool: Pick<MachinePool, 'create' | 'find'>;
  readonly trash: Pick<Trash, 'eraseScratch'>;
  /** Freezes the containers that mount the directory while `work` runs. Thaws them and rejects after `limitMs`. */
  readonly whileFrozen: (directory: string, work: () => Promise<void>, limitMs: number) => Promise<void>;
}

export const INSTANT_VOLUME = 'trial-instant';
/** A directory counts as busy for this long after a change. */
const BUSY_MS = 5 * 60_000;
/** The caller gives up after 20 minutes without a byte. */
const COPY_MS = 15 * 60_000;
export const FREEZE_MS = 10_000;
/** More than this would hardly be copied within {@link FREEZE_MS}, so the writers are thawed at once. */
const MAX_CATCH_UP_BYTES = 4 * 2 ** 30;
/** Three listings are in memory at once. */
export const MAX_BUSY_ENTRIES = 100_000;
/** The copy must not cause the eviction of pods. */
const SPARED_SHARE = 0.15;

async function listingOf(directory: string, signal: AbortSignal): Promise<{ listing: Listing; digest: string }> {
  const { listing, isWhole, digest } = await survey(directory, MAX_BUSY_ENTRIES, signal);
  if (!listing) throw new Error(`it has more than ${MAX_BUSY_ENTRIES} files`);
  if (!isWhole) throw new Error('its files could not be listed');
  return { listing, digest };
}

export class DirectorySaver {
  private readonly turns = new KeyedMutex();

  constructor(
    private readonly deps: DirectorySaverDeps,
    private readonly filler: Pick<VolumeFiller, 'unpackInto'>,
  ) {}

  /** Ends `output` only if the archive is whole. */
  async save(directory: string, output: Writable): Promise<void> {
    const { clock } = this.deps;
    const { digest, lastChangeMs, hasMounts, isWhole, bytes } = await survey(directory, 0);
    const wasBusy = !isWhole || lastChangeMs > clock.nowMs() - BUSY_MS;
    const end = (torn: ArchiveNote['torn']) => void output.end(noteBlock({ wasBusy, torn, hasMounts }));
    const failure = wasBusy
      ? await this.turns.take('', () => this.saveCopy(directory, bytes, output))
      : 'it was quiet before';
    if (failure === undefined) return end(undefined);
    // See `copy` for the reason.
    if (wasBusy) await writeBack(this.deps.command, directory);
    const hasChanged = await pack(directory, output, { keepsOpen: true });
    const after = await survey(directory, 0);
    end(hasChanged || !after.isWhole || after.digest !== digest ? failure : undefined);
  }

  /** Resolves with the reason if there is no copy of one instant. Nothing has been written to `output` then. */
  private async saveCopy(directory: string, bytes: number, output: Writable): Promise<string | undefined> {
    const { clock, log, trash } = this.deps;
    const abort = new AbortController();
    const cancel = clock.timer(COPY_MS, () => abort.abort(new Error('copying it first took too long')));
    const abandon = () => abort.abort(new Error('the caller has left'));
    output.once('close', abandon);
    try {
      let copy: string;
      try {
        copy = await this.scratch(bytes);
        await this.copy(directory, copy, abort);
      } catch (error) {
        const reason = errorText(abort.signal.aborted ? abort.signal.reason : error);
        log.warn('failed to copy a directory at one instant', { directory, reason });
        return reason;
      }
      await pack(copy, output, { keepsOpen: true });
      return undefined;
    } finally {
      cancel();
      output.off('close', abandon);
      await trash.eraseScratch(INSTANT_VOLUME);
    }
  }

  private async scratch(bytes: number): Promise<string> {
    const { pool, trash } = this.deps;
    await trash.eraseScratch(INSTANT_VOLUME);
    await pool.create(INSTANT_VOLUME, bytes, true);
    const volume = await pool.find(INSTANT_VOLUME);
    if (volume === undefined) throw new Error('there is no scratch volume');
    await chmod(volume, 0o700);
    const { bavail, blocks, bsize } = await statfs(volume);
    if (bytes > (bavail - blocks * SPARED_SHARE) * bsize) throw new Error("the node's disk has no room for a copy");
    await mkdir(join(volume, 'files'));
    return join(volume, 'files');
  }

  private async copy(directory: string, copy: string, abort: AbortController): Promise<void> {
    const { clock, command, whileFrozen } = this.deps;
    const { signal } = abort;
    const listedMs = clock.nowMs();
    // What this listing misses counts as changed.
    const before = (await survey(directory, MAX_BUSY_ENTRIES, signal)).listing;
    if (!before) throw new Error(`it has more than ${MAX_BUSY_ENTRIES} files`);
    // A write to a mapped page moves the file's change time only if the page has been written back since the last.
    await writeBack(command, directory);
    await this.transfer(directory, copy, undefined, signal);
    const copied = { before, listedMs, copy: (await listingOf(copy, signal)).listing };
    let work: Promise<void> | undefined;
    try {
      await whileFrozen(directory, () => (work = this.catchUp(directory, copy, copied, signal)), FREEZE_MS);
    } catch (error) {
      abort.abort(error);
      await Promise.allSettled([work]);
      throw error;
    }
  }

  private async catchUp(directory: string, copy: string, copied: Copied, signal: AbortSignal): Promise<void> {
    const { listing, digest } = await listingOf(directory, signal);
    const plan = planCatchUp(copied, listing);
    if (plan.bytes > MAX_CATCH_UP_BYTES) throw new Error('too much of it changes to be copied during a short freeze');
    // These paths come from the copy, which nobody else writes to, and lead through no symbolic link.
    for (const path of plan.removed)
      await rm(Buffer.concat([Buffer.from(`${copy}/`), Buffer.from(path, 'latin1')]), { recursive: true });
    await this.transfer(directory, copy, plan.copied, signal);
    if ((await survey(directory, 0, signal)).digest !== digest)
      throw new Error('something writes to it that cannot be frozen');
  }

  private async transfer(from: string, to: string, only: readonly string[] | undefined, signal: AbortSignal) {
    const content = new PassThrough({ signal }).on('error', () => undefined);
    const packed = pack(from, content, { only }).catch((error: unknown) => void content.destroy(error as Error));
    try {
      const omitted = await this.filler.unpackInto(to, content);
      if (omitted > 0) throw new Error('a copy would lack some of its devices, owners or attributes');
    } finally {
      content.destroy();
      await packed;
    }
  }
}
