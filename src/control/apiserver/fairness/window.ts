/**
 * Lets a limited amount of work run at once. The rest waits in lanes that take turns, as do the flows within a lane.
 * The lane {@link SPARE} gets only what the others leave.
 *
 * Waiting work starts in a later turn of the event loop than the one that made room for it. So a backlog of work that
 * needs no I/O cannot keep timers and sockets waiting.
 */
import type { Clock } from '../../../base/clock.js';
import type { Release } from './level.js';

export const SPARE = '';

export interface Work {
  readonly lane: string;
  readonly flow: string;
  readonly width: number;
  /** It is refused at the first {@link Window.review} after it has waited for so long. */
  readonly patienceMs: number;
}

interface Waiter {
  readonly width: number;
  readonly untilMs: number;
  readonly resolve: (release: Release | undefined) => void;
}

/** Work stops counting after so many reviews: it waits for a webhook or a slow client, and not for the CPU. */
export const COUNTED_REVIEWS = 8;

export class Window {
  waiting = 0;
  private running = 0;
  /** What still runs of the work that started since the last review, and between the reviews before it. */
  private current = { width: 0 };
  private readonly earlier: { width: number }[] = [];
  /** Both maps are in the order of their turns. */
  private readonly lanes = new Map<string, Map<string, Waiter[]>>();
  private isDue = false;

  constructor(
    private readonly clock: Clock,
    public size: number,
  ) {}

  /** Undefined when the work has to {@link wait}. */
  tryEnter(width: number): Release | undefined {
    return this.waiting === 0 && this.running < this.size ? this.enter(width) : undefined;
  }

  waitingLike({ lane, flow }: Work): number {
    return this.lanes.get(lane)?.get(flow)?.length ?? 0;
  }

  /** Resolves with undefined when the work is refused. */
  wait({ lane, flow, width, patienceMs }: Work): Promise<Release | undefined> {
    const flows = this.lanes.get(lane) ?? new Map<string, Waiter[]>();
    const waiters = flows.get(flow) ?? [];
    this.lanes.set(lane, flows.set(flow, waiters));
    this.waiting++;
    return new Promise((resolve) => waiters.push({ width, untilMs: this.clock.monotonicMs() + patienceMs, resolve }));
  }

  /** Must be called regularly, and after a change of the size. */
  review(): void {
    const oldest = this.earlier.push(this.current) >= COUNTED_REVIEWS ? this.earlier.shift() : undefined;
    if (oldest) this.leave(oldest, oldest.width);
    this.current = { width: 0 };
    this.refuseLate();
    this.dispatchSoon();
  }

  private refuseLate(): void {
    const nowMs = this.clock.monotonicMs();
    for (const [lane, flows] of this.lanes) {
      for (const [flow, waiters] of flows) {
        const staying = waiters.filter(({ untilMs }) => untilMs > nowMs);
        for (const { untilMs, resolve } of waiters) if (untilMs <= nowMs) resolve(undefined);
        this.waiting -= waiters.length - staying.length;
        if (staying.length > 0) flows.set(flow, staying);
        else flows.delete(flow);
      }
      if (flows.size === 0) this.lanes.delete(lane);
    }
  }

  private enter(width: number): Release {
    const started = this.current;
    started.width += width;
    this.running += width;
    let held = width;
    return () => {
      this.leave(started, Math.min(held, started.width));
      held = 0;
      this.dispatchSoon();
    };
  }

  private leave(started: { width: number }, width: number): void {
    started.width -= width;
    this.running -= width;
  }

  private dispatchSoon(): void {
    if (this.waiting === 0 || this.isDue) return;
    this.isDue = true;
    this.clock.timer(0, () => {
      this.isDue = false;
      while (this.running < this.size) {
        const next = this.takeNext();
        if (!next) return;
        next.resolve(this.enter(next.width));
      }
    });
  }

  private takeNext(): Waiter | undefined {
    for (const [lane, flows] of this.lanes) {
      const [first] = flows;
      if (!first || (lane === SPARE && this.lanes.size > 1)) continue;
      const [flow, waiters] = first;
      flows.delete(flow);
      this.lanes.delete(lane);
      if (waiters.length > 1) flows.set(flow, waiters);
      if (flows.size > 0) this.lanes.set(lane, flows);
      this.waiting--;
      return waiters.shift();
    }
    return undefined;
  }
}
