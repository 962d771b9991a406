/**
 * Decides when each connecting worker gets the shared objects that it lacks. In a large cluster that is megabytes for
 * each, and all workers of a peer connect together when it stalls or fails. Serving them at once would take gigabytes
 * and stall the next peer.
 */
import type { Clock } from '../../../base/clock.js';

/** No further catch-up starts while this much of earlier ones is unread. */
export const CATCH_UP_BYTES = 16 * 2 ** 20;
/** A worker that reads slowly, or not at all, delays the others for at most this long. */
export const CATCH_UP_MS = 5_000;
/** No further catch-up starts in a turn that has taken this long: a worker's own objects are encoded for it alone. */
export const TURN_MS = 25;
/** The pause that ends a turn. */
export const PAUSE_MS = 10;

export class CatchUpQueue<Worker> {
  private readonly waiting = new Set<Worker>();
  /** When each running catch-up started. */
  private readonly running = new Map<Worker, number>();
  private turnBeganMs = 0;
  private servedMs = -Infinity;

  constructor(
    private readonly clock: Pick<Clock, 'monotonicMs'>,
    private readonly unreadBytes: (worker: Worker) => number,
  ) {}

  get isEmpty(): boolean {
    return this.waiting.size === 0;
  }

  add(worker: Worker): void {
    this.waiting.add(worker);
  }

  remove(worker: Worker): void {
    this.waiting.delete(worker);
    this.running.delete(worker);
  }

  /** Starts catch-ups in the order of arrival while there is room. `start` returns the bytes that it has written. */
  serve(start: (worker: Worker) => number): void {
    const nowMs = this.clock.monotonicMs();
    if (nowMs - this.servedMs >= PAUSE_MS) this.turnBeganMs = nowMs;
    let room = CATCH_UP_BYTES;
    for (const [worker, sinceMs] of this.running) {
      const bytes = nowMs - sinceMs < CATCH_UP_MS ? this.unreadBytes(worker) : 0;
      if (bytes === 0) this.running.delete(worker);
      room -= bytes;
    }
    for (const worker of this.waiting) {
      if (room <= 0 || this.servedMs - this.turnBeganMs >= TURN_MS) return;
      this.waiting.delete(worker);
      this.running.set(worker, nowMs);
      room -= start(worker);
      this.servedMs = this.clock.monotonicMs();
    }
  }
}
