/**
 * The agent thread's side of the watchdog: keeps the work board current.
 *
 * A run is followed across `await`s with V8's promise hooks, which are installed only while there are asynchronous
 * runs. Timer and socket callbacks do not inherit a run, and neither does anything that outlives it: shared machinery
 * that a run merely woke up is not attributed to it.
 */
import { getHeapStatistics, promiseHooks } from 'node:v8';
import type { Cancel, Clock } from '../../../base/clock.js';
import { SLOTS, type WorkBoard } from './work-board.js';

/** The same as the heartbeats between peers, so that both share a wake-up. */
const BEAT_MS = 250;
/** Reading the heap's size takes microseconds, so it is done for at most one step in this many milliseconds. */
const HEAP_SAMPLE_MS = 2;

interface Run {
  readonly slot: number;
  ended: boolean;
  heapAtStart: number | undefined;
  allocatedBytes: number;
}

const RUN = Symbol('run');
type TaggedPromise = Promise<unknown> & { [RUN]?: Run };

export class WorkTracker {
  private readonly freeSlots = Array.from({ length: SLOTS }, (_, index) => SLOTS - 1 - index);
  private current: Run | undefined;
  private lastId = 0;
  private asyncRuns = 0;
  private removeHooks: (() => void) | undefined;
  private heapBytes = 0;
  private heapSampledMs = -Infinity;
  /** The heap was sampled when the current step began, and so is sampled when it ends. */
  private measuring = false;

  constructor(
    private readonly clock: Clock,
    private readonly board: WorkBoard,
  ) {}

  /** Shows that the event loop turns, until cancelled. */
  start(): Cancel {
    const cancel = this.clock.interval(BEAT_MS, () => {
      this.board.beat();
      this.switchTo(undefined);
      if (this.asyncRuns === 0) this.unhook();
    });
    return () => {
      cancel();
      this.unhook();
    };
  }

  runSync<T>(label: string, work: () => T): T {
    const run = this.open(label);
    if (!run) return work();
    try {
      return this.within(run, work);
    } finally {
      this.close(run);
    }
  }

  async run<T>(label: string, work: () => Promise<T>): Promise<T> {
    const run = this.open(label);
    if (!run) return work();
    this.asyncRuns += 1;
    this.hook();
    try {
      return await this.within(run, work);
    } finally {
      this.asyncRuns -= 1;
      this.close(run);
    }
  }

  private within<T>(run: Run, work: () => T): T {
    const outer = this.current;
    this.switchTo(run);
    try {
      return work();
    } finally {
      this.switchTo(outer);
    }
  }

  private open(label: string): Run | undefined {
    const slot = this.freeSlots.at(-1);
    if (slot === undefined || !this.board.open(slot, ++this.lastId, label)) return undefined;
    this.freeSlots.pop();
    return { slot, ended: false, heapAtStart: undefined, allocatedBytes: 0 };
  }

  private close(run: Run): void {
    if (this.current === run) this.switchTo(undefined);
    run.ended = true;
    this.board.close(run.slot);
    this.freeSlots.push(run.slot);
  }

  private switchTo(next: Run | undefined): void {
    const nowMs = this.clock.monotonicMs();
    if (this.measuring || nowMs - this.heapSampledMs >= HEAP_SAMPLE_MS) {
      this.sampleHeap();
      this.heapSampledMs = nowMs;
      this.measuring = !this.measuring && next !== undefined;
    }
    this.current = next;
    if (!next) return this.board.leave();
    next.heapAtStart ??= this.heapBytes;
    this.board.enter(next.slot);
  }

  private sampleHeap(): void {
    const bytes = getHeapStatistics().used_heap_size;
    const run = this.current;
    if (run) {
      run.allocatedBytes += bytes - this.heapBytes;
      // Garbage that was collected during another run's step must not accumulate.
      this.board.setRetained(run.slot, Math.min(run.allocatedBytes, bytes - (run.heapAtStart ?? bytes)));
    }
    this.heapBytes = bytes;
    this.board.setHeapUsed(bytes);
  }

  private hook(): void {
    this.removeHooks ??= promiseHooks.createHook({
      init: (promise: TaggedPromise) => {
        if (this.current) promise[RUN] = this.current;
      },
      before: (promise: TaggedPromise) => {
        const run = promise[RUN];
        if (run && !run.ended) this.switchTo(run);
      },
      after: () => {
        if (this.current) this.switchTo(undefined);
      },
    }) as () => void;
  }

  private unhook(): void {
    this.removeHooks?.();
    this.removeHooks = undefined;
  }
}
