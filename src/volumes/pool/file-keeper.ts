/**
 * Watches a pool file: grows it ahead of its writers, converts it if it is sparse, gives unused room back,
 * and moves it to `volumeDevice`. It also adjusts the limit of unwritten data and the accounting of quotas. At rest, a
 * tick reads five counters in the kernel's memory.
 */
import type { Cancel, Clock } from '../../base/clock.js';
import type { Pod } from '../../api/types/core-v1.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { EventRecorder, EventType } from '../../client/event-recorder.js';
import type { MachinePool } from './machine-pool.js';
import { isDiskShort, isExposed } from './size-plan.js';

export interface FileKeeperDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly events: Pick<EventRecorder, 'event'>;
  readonly runningPods?: () => readonly Pod[];
  readonly pool: Pick<
    MachinePool,
    'poolFile' | 'dirtyLimit' | 'accounting' | 'isFileReadOnly' | 'isMisplaced' | 'moveToDevice'
  >;
}

/** The time between ticks while the pool changes. */
const BUSY_MS = 100;
/** The same while a writer could fill it within a second. */
const EXPOSED_MS = 250;
const REST_MS = 1_000;
/** Finds what the counters do not show, such as room that a short disk has gained. */
const REFRESH_MS = 30_000;
const REFRESH_SOON_MS = 5_000;
/** The pool grows by what its writers add in this time. */
const BURST_MS = 5_000;
/** A smaller change of the counters is not worth a look. */
const NOTICEABLE_BYTES = 4 * 2 ** 20;
const RETRY_MS = 60_000;
/** The time between attempts to shrink the pool. */
const SHRINK_MS = 600_000;
/** The same on a disk that is short of room. */
const SHRINK_SOON_MS = 30_000;
const REPEAT_MS = 3_600_000;

export class FileKeeper implements Service {
  readonly name = 'volumes/pool-file';
  private readonly stopped = new AbortController();
  private cancel: Cancel | undefined;
  private cancelTimer: Cancel | undefined;
  private restsUntilMs = 0;
  private ticking: Promise<void> | undefined;
  private tending: Promise<void> | undefined;
  private seen = { activity: 0, untilMs: 0, pauseMs: REST_MS };
  private tickedAtMs = -Infinity;
  private tendFromMs = 0;
  private shrunkAtMs = -Infinity;
  private readonly saidAtMs = new Map<string, number>();

  constructor(
    private readonly deps: FileKeeperDeps,
    private readonly node: string,
  ) {}

  start(): Promise<void> {
    this.cancel = this.deps.clock.interval(REST_MS, () => {
      this.deps.pool.dirtyLimit?.adjust(() => this.deps.runningPods?.() ?? []);
      void this.deps.pool.accounting?.adjust(this.deps.clock.monotonicMs());
      this.run();
    });
    return Promise.resolve();
  }

  async stop(): Promise<void> {
    this.stopped.abort();
    this.cancel?.();
    this.cancelTimer?.();
    await this.ticking;
    await this.tending;
    await this.deps.pool.accounting?.stop();
  }

  private run(): void {
    this.ticking ??= this.tickAndSchedule().finally(() => (this.ticking = undefined));
  }

  /** The interval shares its wake-up with other services, so a timer is set only for a shorter pause. */
  private async tickAndSchedule(): Promise<void> {
    const { clock, log } = this.deps;
    this.cancelTimer?.();
    try {
      const pauseMs = await this.tick();
      if (pauseMs < REST_MS && !this.stopped.signal.aborted) this.cancelTimer = clock.timer(pauseMs, () => this.run());
    } catch (error) {
      log.warn('failed to grow the volume pool', { error: errorText(error) });
      this.restsUntilMs = clock.monotonicMs() + REFRESH_SOON_MS;
    }
  }

  /** Returns the time until the next tick. */
  private async tick(): Promise<number> {
    const { pool, clock } = this.deps;
    const file = pool.poolFile;
    if (clock.monotonicMs() < this.restsUntilMs) return REST_MS;
    if (!file) {
      if (pool.isMisplaced) this.tendIfDue();
      return REST_MS;
    }
    const nowMs = clock.monotonicMs();
    const activity = file.activity();
    const addedBytes = activity - this.seen.activity;
    const sinceTickMs = Math.max(BUSY_MS, nowMs - this.tickedAtMs);
    this.tickedAtMs = nowMs;
    const isBusy = Math.abs(addedBytes) >= NOTICEABLE_BYTES;
    if (!isBusy && nowMs < this.seen.untilMs) return this.seen.pauseMs;
    this.seen = { ...this.seen, activity, untilMs: nowMs + REFRESH_SOON_MS };
    if (await pool.isFileReadOnly()) return REST_MS;
    this.tendIfDue();
    await file.grow({ burstBytes: (addedBytes * BURST_MS) / sinceTickMs });
    const state = await file.state();
    this.seen.pauseMs = isExposed(state) ? EXPOSED_MS : REST_MS;
    if (!isBusy && !isDiskShort(state)) this.seen.untilMs = nowMs + REFRESH_MS;
    return isBusy ? BUSY_MS : this.seen.pauseMs;
  }

  private tendIfDue(): void {
    if (this.deps.clock.monotonicMs() >= this.tendFromMs)
      this.tending ??= this.tend().finally(() => (this.tending = undefined));
  }

  /** The work that can take long. Never rejects. */
  private async tend(): Promise<void> {
    const { pool, clock, log } = this.deps;
    const { signal } = this.stopped;
    const attempt = async (work: () => Promise<void>, report: (why: string) => void) => {
      try {
        await work();
      } catch (error) {
        this.tendFromMs = clock.monotonicMs() + RETRY_MS;
        if (!signal.aborted) report(errorText(error));
      }
    };
    this.tendFromMs = clock.monotonicMs() + REFRESH_SOON_MS;
    await attempt(
      async () => {
        const device = await pool.moveToDevice(signal);
        if (device !== undefined) this.say('Normal', 'VolumePoolMoved', `The volume pool has moved to ${device}.`);
      },
      (why) => this.say('Warning', 'VolumePoolNotMoved', `The volume pool has not moved to volumeDevice: ${why}.`),
    );
    const file = pool.poolFile;
    if (!file || signal.aborted) return;
    await attempt(
      () => file.own(signal),
      (why) => this.say('Warning', 'VolumePoolSparse', `The volume pool can lose writes on a full disk: ${why}.`),
    );
    await attempt(
      async () => {
        await file.reserveMetadata(signal);
        const sinceMs = clock.monotonicMs() - this.shrunkAtMs;
        if (sinceMs < (isDiskShort(await file.state()) ? SHRINK_SOON_MS : SHRINK_MS)) return;
        await file.shrink(signal).finally(() => (this.shrunkAtMs = clock.monotonicMs()));
      },
      (error) => log.warn('failed to rearrange the volume pool', { error }),
    );
  }

  /** The message is logged too: a peer with a full disk may be unable to store an Event. */
  private say(type: EventType, reason: string, message: string): void {
    const { node, deps } = this;
    const nowMs = deps.clock.monotonicMs();
    if (nowMs - (this.saidAtMs.get(reason) ?? -Infinity) < REPEAT_MS) return;
    this.saidAtMs.set(reason, nowMs);
    deps.log[type === 'Normal' ? 'info' : 'warn']('volume pool file', { reason, message });
    deps.events.event({ apiVersion: 'v1', kind: 'Node', metadata: { name: node, uid: node } }, type, reason, message);
  }
}
