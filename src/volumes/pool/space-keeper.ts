/**
 * Keeps the limits of this machine's volumes in step with their files, and reclaims their overhead (ADR 69).
 *
 * A volume with many files is counted less often and delays no other, and a guard bounds it meanwhile. One volume at a
 * time is reclaimed.
 */
import type { Cancel, Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import { annotationOf, capacityOf, COPIES, nodesOfVolume, SKEIN_DRIVER } from '../../api/storage/claims.js';
import type { PersistentVolume } from '../../api/types/core-v1.js';
import type { Lister } from '../../client/informer.js';
import type { MachinePool } from './machine-pool.js';
import { isWasteful, overheadOf, toleranceOf, type Footprint } from './quota-plan.js';

export interface SpaceKeeperDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly pool: Pick<MachinePool, 'adjust' | 'guard' | 'quotaOf' | 'reclaim'>;
  readonly volumes: Pick<Lister<PersistentVolume>, 'list'>;
  /** Whether this node may write to a replicated volume. Moved data counts as a change, which must reach its copies. */
  readonly holds: (volume: string) => boolean;
  /** Whether its copies are behind. Reclaiming then waits until the overhead is as large as the files. */
  readonly isCatchingUp?: (volume: string) => boolean;
  /** A volume was bound, or has filled up or emptied noticeably. */
  readonly onNews: () => void;
}

interface Tended {
  volume: PersistentVolume;
  running?: Promise<void> | undefined;
  guarding?: Promise<void> | undefined;
  guardFromMs?: number;
  reported?: string;
  adjustedAtMs: number;
  restsUntilMs: number;
  reclaimFromMs: number;
  /** What the volume was like when there was nothing to move. */
  fruitless?: Footprint | undefined;
}

const TICK_MS = 1_000;
/** Finds what the counters do not show, such as a new nested subvolume. */
const REFRESH_MS = 30_000;
const WITHOUT_COUNTERS_MS = 5_000;
const HANDOVER_MS = 120_000;
const RETRY_MS = 10_000;
/** Work that takes longer than `QUICK_MS` is followed by a rest of this many times the excess. */
const [REST_FACTOR, QUICK_MS] = [20, 500];
const restAfter = (tookMs: number) => REST_FACTOR * Math.max(0, tookMs - QUICK_MS);

export class SpaceKeeper implements Service {
  readonly name = 'volumes/space';
  private readonly tended = new Map<string, Tended>();
  private readonly stopped = new AbortController();
  private reclaiming: { readonly name: string; readonly abort: AbortController; done: Promise<void> } | undefined;
  private cancel: Cancel | undefined;

  constructor(
    private readonly deps: SpaceKeeperDeps,
    private readonly node: string,
  ) {}

  start(): Promise<void> {
    this.cancel = this.deps.clock.interval(TICK_MS, () => this.tick());
    return Promise.resolve();
  }

  async stop(): Promise<void> {
    this.cancel?.();
    this.stopped.abort();
    this.reclaiming?.abort.abort();
    for (const { running, guarding } of this.tended.values()) await Promise.allSettled([running, guarding]);
    await this.reclaiming?.done;
  }

  /** Ends the reclaiming in a volume that is about to be handed over. */
  async leaveAlone(name: string): Promise<void> {
    if (this.reclaiming?.name === name) {
      this.reclaiming.abort.abort();
      await this.reclaiming.done;
    }
    const one = this.tended.get(name);
    if (one) one.reclaimFromMs = this.deps.clock.monotonicMs() + HANDOVER_MS;
  }

  private tick(): void {
    const nowMs = this.deps.clock.monotonicMs();
    const gone = new Set(this.tended.keys());
    for (const volume of this.deps.volumes.list()) {
      const { driver, volumeHandle: name = '' } = volume.spec?.csi ?? {};
      if (driver !== SKEIN_DRIVER || !nodesOfVolume(volume).includes(this.node)) continue;
      gone.delete(name);
      const one = this.tended.get(name) ?? { volume, adjustedAtMs: -Infinity, restsUntilMs: 0, reclaimFromMs: 0 };
      if (one.volume.status?.phase !== volume.status?.phase) one.adjustedAtMs = -Infinity;
      one.volume = volume;
      this.tended.set(name, one);
      if (nowMs >= one.restsUntilMs) one.running ??= this.adjust(name, one).finally(() => (one.running = undefined));
      if (this.deps.pool.quotaOf(name)?.needsGuard() && nowMs >= (one.guardFromMs ?? 0))
        one.guarding ??= this.guard(name, one).finally(() => (one.guarding = undefined));
    }
    for (const name of gone) this.tended.delete(name);
    if (!this.reclaiming) this.reclaimNext(nowMs);
    else if (!this.mayChange(this.reclaiming.name)) this.reclaiming.abort.abort();
  }

  private async adjust(name: string, one: Tended): Promise<void> {
    const { clock, pool, log } = this.deps;
    const startMs = clock.monotonicMs();
    const sinceMs = startMs - one.adjustedAtMs;
    try {
      const hasDrifted = pool.quotaOf(name)?.hasDrifted() ?? sinceMs >= WITHOUT_COUNTERS_MS;
      if (!hasDrifted && sinceMs < REFRESH_MS) return;
      one.adjustedAtMs = startMs;
      await pool.adjust(name, capacityOf(one.volume).value, this.stopped.signal);
      one.restsUntilMs = startMs + restAfter(clock.monotonicMs() - startMs);
      this.report(name, one);
    } catch (error) {
      if (this.stopped.signal.aborted) return;
      one.restsUntilMs = clock.monotonicMs() + RETRY_MS;
      log.warn('failed to adjust the quota of a volume', { volume: name, error: errorText(error) });
    }
  }

  private async guard(name: string, one: Tended): Promise<void> {
    const { clock, pool, log } = this.deps;
    try {
      await pool.guard(name, this.stopped.signal);
      this.report(name, one);
    } catch (error) {
      if (this.stopped.signal.aborted) return;
      one.guardFromMs = clock.monotonicMs() + RETRY_MS;
      log.warn('failed to check the growth of a volume', { volume: name, error: errorText(error) });
    }
  }

  private report(name: string, one: Tended): void {
    const now = this.deps.pool.quotaOf(name)?.last;
    const tenths = now && Math.ceil((10 * now.usedBytes) / now.sizeBytes);
    const state = [one.volume.status?.phase, tenths, now?.quotas.nested.length === 0].join();
    if (state !== one.reported) this.deps.onNews();
    one.reported = state;
  }

  private mayChange(name: string): boolean {
    const volume = this.tended.get(name)?.volume;
    const now = this.deps.pool.quotaOf(name)?.last;
    if (now && overheadOf(now) < now.usedBytes && this.deps.isCatchingUp?.(name)) return false;
    return volume !== undefined && (annotationOf(volume, COPIES) === undefined || this.deps.holds(name));
  }

  /** Volumes take turns. */
  private reclaimNext(nowMs: number): void {
    for (const [name, one] of [...this.tended].sort(([, a], [, b]) => a.reclaimFromMs - b.reclaimFromMs)) {
      const now = this.deps.pool.quotaOf(name)?.last;
      if (!now || nowMs < one.reclaimFromMs || !isWasteful(now) || !this.mayChange(name)) continue;
      if (one.fruitless && Math.abs(overheadOf(now) - overheadOf(one.fruitless)) < toleranceOf(now.usedBytes)) continue;
      const abort = new AbortController();
      const done = this.reclaim(name, one, now, abort.signal).finally(() => (this.reclaiming = undefined));
      this.reclaiming = { name, abort, done };
      return;
    }
  }

  private async reclaim(name: string, one: Tended, before: Footprint, signal: AbortSignal): Promise<void> {
    const { clock, pool, log } = this.deps;
    const startMs = clock.monotonicMs();
    let restMs = RETRY_MS;
    try {
      const movedBytes = await pool.reclaim(name, signal);
      one.fruitless = movedBytes === 0 ? before : undefined;
      if (movedBytes) log.debug('reclaimed overwritten extents', { volume: name, movedBytes });
      else restMs += restAfter(clock.monotonicMs() - startMs);
    } catch (error) {
      if (!signal.aborted) log.warn('failed to reclaim space', { volume: name, error: errorText(error) });
    }
    one.reclaimFromMs = clock.monotonicMs() + restMs;
  }
}
