/**
 * The only place that erases volume data. Whoever wants a volume or a snapshot out of the way puts it here, and it
 * stays on the same file system under another name until `purge-plan.ts` or an administrator says otherwise.
 *
 * The age of an entry is the running time of agents, measured with the monotonic clock and saved in its record. A wrong
 * wall clock therefore erases nothing, and a crash or a machine that is switched off only keeps data longer.
 * Data without a readable record counts as set aside.
 */
import { rfc3339, type Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import { isStaged } from '../../api/storage/staging.js';
import type { TrashCause, TrashOrigin, TrashRecord } from '../../api/storage/trash.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { checkVolumeName, PoolError } from '../pool/volume-pool.js';
import { isFull, isUnderPressure, nextPurge, type AreaState, type Entry, type PurgeReason } from './purge-plan.js';
import type { Area, Room, TrashDisk } from './trash-disk.js';
import { Weights } from './weights.js';

/** Why data goes to the trash. */
export interface Disposal {
  /** `deleted` is only for the reclaim path, copies of data that lives on elsewhere, and removed containers. */
  readonly cause: TrashCause;
  /** One word, such as `StaleWriter`, `ReplacedCopy` or `Overwritten`. */
  readonly reason: string;
  /** A sentence for the administrator who must decide whether the data is still needed. */
  readonly note?: string;
  /** Defaults to the result of {@link TrashDeps.originOf}. */
  readonly claim?: TrashOrigin | undefined;
  /** See {@link TrashRecord.awaitsSuccessor}. */
  readonly awaitsSuccessor?: boolean;
}

export type TrashChange =
  | { readonly type: 'put' | 'restored' | 'threatened' | 'unreferenced'; readonly entry: Entry }
  | { readonly type: 'purged'; readonly entry: Entry; readonly reason: PurgeReason | 'Requested' };

export interface TrashDeps {
  readonly disk: TrashDisk;
  readonly clock: Pick<Clock, 'nowMs' | 'monotonicMs'>;
  readonly log: Logger;
  readonly originOf?: (volume: string) => TrashOrigin | undefined;
  /** Whether the objects of the cluster show that the data which replaces an entry is not complete. */
  readonly awaitsReplacement?: (entry: Entry) => boolean;
  readonly onChange?: (change: TrashChange) => void;
}

export const DAY_MS = 86_400_000;
export const DEFAULT_RETENTION_MS = 7 * DAY_MS;
/** A crash adds at most this much to the time that an entry is kept. */
const SAVE_AGE_MS = 3_600_000;
/** Volumes with these prefixes hold a second copy of data while it is unpacked or tested. */
const SCRATCH_PREFIXES = ['loading-', 'trial-'];
const MAX_NOTE_LENGTH = 1_000;
/** A load that has failed is tried again, and what it wrote takes a while to be freed. */
const AFTER_FAILED_LOAD_MS = 10 * 60_000;

export const isScratch = (volume: string): boolean => SCRATCH_PREFIXES.some((prefix) => volume.startsWith(prefix));

interface Held {
  /** The entry, with the age that it had at `sinceMs`. */
  readonly entry: Entry;
  readonly sinceMs: number;
  /** False while the disk had no room for the record. */
  readonly isSaved: boolean;
}

export class Trash {
  private readonly turns = new KeyedMutex();
  private readonly weights: Weights;
  private held: Map<string, Held> | undefined;
  /** Whether {@link held} must be read from the disk again. */
  private isStale = false;
  private readonly fullSinceMs = new Map<Area, number>();
  /** Areas whose free space may not yet reflect what was erased. An earlier agent may have erased something. */
  private readonly unsettled = new Set<Area>(['btrfs', 'plain']);

  /** By id, the entries that a load is replacing, with the time until which that counts. */
  private readonly keptUntilMs = new Map<string, number>();

  /** @param retentionMs for deleted data; 0 erases it at once. */
  constructor(
    private readonly deps: TrashDeps,
    readonly retentionMs = DEFAULT_RETENTION_MS,
  ) {
    this.weights = new Weights(deps);
  }

  /**
   * Moves a volume to the trash. Returns undefined if it does not exist or has no files, in which case it is just
   * removed. `name` is what the entry calls the volume.
   */
  put(volume: string, disposal: Disposal, name = volume): Promise<Entry | undefined> {
    const { disk } = this.deps;
    return this.inTurn(async (held) => {
      const found = await disk.inspect(volume);
      if (!found) return undefined;
      const { area, isEmpty } = found;
      if (!isEmpty) return this.add(held, area, name, disposal, (id) => disk.moveIn(area, volume, id));
      await disk.eraseVolume(volume);
      return undefined;
    });
  }

  /**
   * Moves the btrfs snapshot at `path`, anywhere in the pool, to the trash. `volume` names what it is a snapshot of.
   */
  putSnapshot(path: string, volume: string, disposal: Disposal): Promise<Entry> {
    return this.inTurn((held) =>
      this.add(held, 'btrfs', volume, disposal, (id) => this.deps.disk.moveSnapshotIn(path, id)),
    );
  }

  /** Erases a scratch volume (`loading-…`, `trial-…` or `staged-…`) at once. Nothing happens if there is none. */
  async eraseScratch(volume: string): Promise<void> {
    if (!isScratch(volume) && !isStaged(volume)) throw new PoolError('ERR_POOL', `${volume} is not a scratch volume`);
    await this.deps.disk.eraseVolume(volume);
    this.unsettled.add('btrfs');
  }

  /** Keeps the data that an earlier claim of this name had last, for as long as `load` fills the present one. */
  async keepDuring<T>(
    { namespace, name }: Pick<TrashOrigin, 'namespace' | 'name'>,
    load: (kept: Entry | undefined) => Promise<T>,
  ): Promise<T> {
    const [kept] = (await this.list())
      .filter(({ cause, claim }) => cause === 'deleted' && claim?.namespace === namespace && claim.name === name)
      .sort((a, b) => a.agedMs - b.agedMs);
    if (!kept) return load(undefined);
    this.keptUntilMs.set(kept.id, Infinity);
    try {
      const result = await load(kept);
      this.keptUntilMs.delete(kept.id);
      return result;
    } catch (error) {
      this.keptUntilMs.set(kept.id, this.deps.clock.monotonicMs() + AFTER_FAILED_LOAD_MS);
      throw error;
    }
  }

  /** The free space, once it reflects all that was erased. */
  async room(area: Area): Promise<Room> {
    if (this.unsettled.has(area)) await this.deps.disk.settle(area);
    return this.deps.disk.room(area);
  }

  async list(): Promise<Entry[]> {
    return this.aged(this.held ?? (await this.inTurn((held) => Promise.resolve(held))));
  }

  async usedBytes({ area, id }: Entry): Promise<number> {
    const { ownBytes, sharedBytes } = await this.deps.disk.weigh(area, id);
    return ownBytes + sharedBytes;
  }

  /** Turns an entry into a volume that does not exist yet. Returns false if there is no such entry. */
  restore(id: string, volume: string, bytes: number): Promise<boolean> {
    return this.inTurn(async (held) => {
      const entry = held.get(id)?.entry;
      if (!entry) return false;
      if (await this.deps.disk.inspect(volume)) throw new PoolError('ERR_POOL', `the volume ${volume} already exists`);
      await this.changing(() => this.deps.disk.moveOut(entry.area, id, volume, bytes));
      held.delete(id);
      this.weights.forget(id);
      this.deps.log.info('restored a volume from the trash', { id, volume });
      this.deps.onChange?.({ type: 'restored', entry });
      return true;
    });
  }

  /** Erases an entry because an administrator asked for it. Returns false if there is no such entry. */
  purge(id: string): Promise<boolean> {
    return this.inTurn(async (held) => {
      const entry = held.get(id)?.entry;
      if (entry) await this.erase(held, entry, 'Requested');
      return entry !== undefined;
    });
  }

  /** Erases what is due and saves the ages. Call it every few seconds. */
  async maintain(): Promise<void> {
    const failures = new Map<string, unknown>();
    for (;;) {
      const measured = await this.list();
      const areas = await this.measure(measured);
      const isDone = await this.inTurn(async (held) => {
        // Something else was erased during the measurement.
        for (const area of this.unsettled) areas.delete(area);
        // An entry that arrived meanwhile has no weight yet, and others must not be erased in its place.
        if (held.size > measured.length) return false;
        this.noteSuccessors(held);
        const entries = this.aged(held).filter(({ id }) => !failures.has(id));
        const awaited = new Set(entries.filter((entry) => this.isAwaited(entry)).map(({ id }) => id));
        const next = nextPurge(entries, areas, this.retentionMs, awaited);
        if (!next) return true;
        // An entry that cannot be erased must not keep the others, nor cost data that was set aside.
        if (next.reason === 'PoolFull' && failures.size > 0) return true;
        await this.erase(held, next.entry, next.reason).catch((error: unknown) => failures.set(next.entry.id, error));
        return false;
      });
      if (isDone) break;
    }
    await this.saveAges(SAVE_AGE_MS);
    for (const error of failures.values()) throw error;
  }

  /** Writes the records whose age on the disk is behind by `behindMs` or more. */
  saveAges(behindMs = 0): Promise<void> {
    return this.inTurn(async (held) => {
      for (const one of held.values()) {
        const sinceMs = this.deps.clock.monotonicMs();
        if (one.isSaved && sinceMs - one.sinceMs < behindMs) continue;
        const entry = agedTo(one, sinceMs);
        held.set(entry.id, { entry, sinceMs, isSaved: await this.save(entry) });
      }
    });
  }

  private isAwaited(entry: Entry): boolean {
    const { clock, awaitsReplacement } = this.deps;
    return clock.monotonicMs() < (this.keptUntilMs.get(entry.id) ?? -Infinity) || awaitsReplacement?.(entry) === true;
  }

  /** An entry whose successor was complete once does not wait again when that is deleted in turn. */
  private noteSuccessors(held: Map<string, Held>): void {
    for (const id of this.keptUntilMs.keys()) if (!held.has(id)) this.keptUntilMs.delete(id);
    for (const one of held.values()) {
      const { awaitsSuccessor, ...entry } = one.entry;
      if (awaitsSuccessor && !this.isAwaited(one.entry)) held.set(entry.id, { ...one, entry, isSaved: false });
    }
  }

  private async add(
    held: Map<string, Held>,
    area: Area,
    volume: string,
    { cause, reason, note, awaitsSuccessor, claim = this.deps.originOf?.(volume) }: Disposal,
    move: (id: string) => Promise<void>,
  ): Promise<Entry> {
    checkVolumeName(volume);
    const { clock, log } = this.deps;
    const trashedAt = rfc3339(clock.nowMs());
    const id = newId(volume, trashedAt, held);
    const details = {
      ...(note ? { note: note.slice(0, MAX_NOTE_LENGTH) } : {}),
      ...(claim ? { claim } : {}),
      ...(awaitsSuccessor && { awaitsSuccessor }),
    };
    const entry: Entry = { id, area, volume, cause, reason, ...details, trashedAt, agedMs: 0 };
    const isSaved = await this.save(entry);
    await this.changing(() => move(id));
    held.set(id, { entry, sinceMs: clock.monotonicMs(), isSaved });
    log.info('moved volume data to the trash', { id, volume, cause, reason });
    if (cause === 'deleted' && this.retentionMs === 0 && !awaitsSuccessor) await this.erase(held, entry, 'Expired');
    else this.deps.onChange?.({ type: 'put', entry });
    return entry;
  }

  /** False on a full disk, where deleting a volume must still work: it is how users make room. */
  private async save({ area, ...record }: Entry): Promise<boolean> {
    try {
      await this.deps.disk.write(area, record);
      return true;
    } catch (error) {
      if (error instanceof PoolError && error.code === 'ERR_POOL_FULL') return false;
      throw error;
    }
  }

  private async erase(held: Map<string, Held>, entry: Entry, reason: PurgeReason | 'Requested'): Promise<void> {
    this.unsettled.add(entry.area);
    await this.changing(() => this.deps.disk.erase(entry.area, entry.id));
    held.delete(entry.id);
    this.weights.forget(entry.id);
    this.deps.log.info('erased volume data from the trash', { id: entry.id, volume: entry.volume, reason });
    this.deps.onChange?.({ type: 'purged', entry, reason });
  }

  /** Leaves out an area whose free space is not known, so that nothing in it is erased for lack of room. */
  private async measure(entries: readonly Entry[]): Promise<Map<Area, AreaState>> {
    const { disk, clock, log } = this.deps;
    const areas = new Map<Area, AreaState>();
    for (const area of ['btrfs', 'plain'] as const) {
      const here = entries.filter((entry) => entry.area === area);
      if (here.length === 0) {
        this.fullSinceMs.delete(area);
        continue;
      }
      try {
        if (this.unsettled.delete(area)) await disk.settle(area);
        const room = await disk.room(area);
        if (!isFull(room)) this.fullSinceMs.delete(area);
        else if (!this.fullSinceMs.has(area)) {
          this.fullSinceMs.set(area, clock.monotonicMs());
          for (const entry of here)
            if (entry.cause === 'set-aside' && !this.isAwaited(entry))
              this.deps.onChange?.({ type: 'threatened', entry });
        }
        const weights = await this.weights.of(isUnderPressure(room) ? here : []);
        const nowMs = clock.monotonicMs();
        areas.set(area, { room, weights, fullForMs: nowMs - (this.fullSinceMs.get(area) ?? nowMs) });
      } catch (error) {
        this.unsettled.add(area);
        this.fullSinceMs.delete(area);
        log.warn('failed to measure the free space of the volume pool', { area, error: errorText(error) });
      }
    }
    return areas;
  }

  /** After a failure it is unknown how far the change got, so the disk is read again. */
  private async changing(change: () => Promise<void>): Promise<void> {
    try {
      await change();
    } catch (error) {
      this.isStale = true;
      throw error;
    }
  }

  private inTurn<T>(work: (held: Map<string, Held>) => Promise<T>): Promise<T> {
    return this.turns.take('', async () => {
      if (!this.held || this.isStale) this.held = await this.load();
      this.isStale = false;
      return work(this.held);
    });
  }

  private async load(): Promise<Map<string, Held>> {
    const stored = await this.deps.disk.load();
    const sinceMs = this.deps.clock.monotonicMs();
    return new Map(
      stored.map(({ id, area, record = unknownRecord(id) }) => [
        id,
        this.held?.get(id) ?? { entry: { ...record, area }, sinceMs, isSaved: true },
      ]),
    );
  }

  private aged(held: ReadonlyMap<string, Held>): Entry[] {
    const nowMs = this.deps.clock.monotonicMs();
    return [...held.values()].map((one) => agedTo(one, nowMs));
  }
}

const agedTo = ({ entry, sinceMs }: Held, nowMs: number): Entry => ({
  ...entry,
  agedMs: entry.agedMs + Math.floor(nowMs - sinceMs),
});

/** The name of the volume and the time, such as `pvc-…-20260131-120000`. */
function newId(volume: string, trashedAt: string, taken: ReadonlyMap<string, unknown>): string {
  const digits = trashedAt.replace(/\D/g, '');
  const base = `${volume.slice(0, 160)}-${digits.slice(0, 8)}-${digits.slice(8, 14)}`;
  let id = base;
  for (let count = 2; taken.has(id); count++) id = `${base}.${count}`;
  return id;
}

const unknownRecord = (id: string): TrashRecord => ({
  id,
  volume: id.split('-').slice(0, -2).join('-') || id,
  cause: 'set-aside',
  reason: 'RecordLost',
  trashedAt: '',
  agedMs: 0,
});
