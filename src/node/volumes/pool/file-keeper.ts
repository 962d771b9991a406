/**
 * Watches a pool file: grows it ahead of its writers, converts it if it is sparse, shrinks it when the disk is short of
 * room, and moves it to `volumeDevice`. At rest, a tick reads three counters in the kernel's memory.
 */
import type { Cancel, Clock } from '../../../base/clock.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText, type Logger } from '../../../base/log.js';
import type { EventRecorder, EventType } from '../../../client/event-recorder.js';
import type { MachinePool } from './machine-pool.js';
import { isDiskShort, isExposed } from './size-plan.js';

export interface FileKeeperDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly events: Pick<EventRecorder, 'event'>;
  readonly pool: Pick<MachinePool, 'poolFile' | 'isFileReadOnly' | 'isMisplaced' | 'moveToDevice'>;
}

/** The time between ticks: while the pool changes, while a writer could fill it within a second, and otherwise. */
const [BUSY_MS, EXPOSED_MS, REST_MS] = [100, 250, 1_000];
/** Finds what the counters do not show, such as room that the disk has gained. */
const REFRESH_MS = 5_000;
/** The pool grows by what its writers add in this time. */
const BURST_MS = 5_000;
/** A smaller change of the counters is not worth a look. */
const NOTICEABLE_BYTES = 4 * 2 ** 20;
const RETRY_MS = 60_000;
const REPEAT_MS = 3_600_000;

export class FileKeeper implements Service {
  readonly name = 'volumes/pool-file';
  private readonly stopped = new AbortController();
  private cancel: Cancel | undefined;
  private ticking: Promise<void> | undefined;
  private tending: Promise<void> | undefined;
  private seen = { activity: 0, atMs: -Infinity, pauseMs: REST_MS };
  private tickedAtMs = -Infinity;
  private tendFromMs = 0;
  private shrinkFromMs = 0;
  private readonly saidAtMs = new Map<string, number>();

  constructor(
    private readonly deps: FileKeeperDeps,
    private readonly node: string,
  ) {}

  start(): Promise<void> {
    this.schedule(0);
    return Promise.resolve();
  }

  async stop(): Promise<void> {
    this.stopped.abort();
    this.cancel?.();
    await this.ticking;
    await this.tending;
  }

  private schedule(pauseMs: number): void {
    if (this.stopped.signal.aborted) return;
    this.cancel = this.deps.clock.timer(pauseMs, () => {
      this.ticking = this.tick().then(
        (nextMs) => this.schedule(nextMs),
        (error: unknown) => {
          this.deps.log.warn('failed to grow the volume pool', { error: errorText(error) });
          this.schedule(REFRESH_MS);
        },
      );
    });
  }

  /** Returns the time until the next tick. */
  private async tick(): Promise<number> {
    const { pool, clock } = this.deps;
    const file = pool.poolFile;
    if (!file) {
      if (pool.isMisplaced) this.tendIfDue();
      return REST_MS;
    }
    const [nowMs, activity] = [clock.monotonicMs(), file.activity()];
    const [addedBytes, sinceTickMs] = [activity - this.seen.activity, Math.max(BUSY_MS, nowMs - this.tickedAtMs)];
    this.tickedAtMs = nowMs;
    const isBusy = Math.abs(addedBytes) >= NOTICEABLE_BYTES;
    if (!isBusy && nowMs - this.seen.atMs < REFRESH_MS) return this.seen.pauseMs;
    this.seen = { ...this.seen, activity, atMs: nowMs };
    if (await pool.isFileReadOnly()) return REFRESH_MS;
    this.tendIfDue();
    await file.grow({ burstBytes: (addedBytes * BURST_MS) / sinceTickMs });
    this.seen.pauseMs = isExposed(await file.state()) ? EXPOSED_MS : REST_MS;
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
    this.tendFromMs = clock.monotonicMs() + REFRESH_MS;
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
        if (!isDiskShort(await file.state()) || clock.monotonicMs() < this.shrinkFromMs) return;
        this.shrinkFromMs = clock.monotonicMs() + RETRY_MS / 2;
        await file.giveBack(false, signal);
      },
      (error) => log.warn('failed to shrink the volume pool', { error }),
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
