/**
 * Tells whether the engine may have discarded the end of a program's output. It does that, without a sign, if its
 * buffer is still full two seconds after the program's exit. The agent reads ahead to prevent it, but cannot while it
 * is paused itself, as by swapping. So output is in doubt if the program was gone after a pause, and a full buffer
 * followed.
 */
import { waitAtMost } from '../../../base/at-most.js';
import type { Cancel, Clock } from '../../../base/clock.js';

const TICK_MS = 200;
/** The rest of the two seconds may pass before the exit is noticed. */
const PAUSE_MS = 1_000;
/** Reading waits this long for the program's state. Otherwise the program could finish before it is seen running. */
const ANSWER_MS = 400;
/** The engine buffers 1,000,000 bytes of a stream. */
const FULL_BYTES = 950_000;
/** More than this comes only from a program that outlasted the pause. */
const MAX_BUFFERED_BYTES = 4 * 2 ** 20;

export class LossWatch {
  private tickedMs: number;
  /** Pauses in quick succession add up. */
  private pausedMs = 0;
  /** What has arrived since the first pause that the program may not have outlasted. */
  private bytes: number | undefined;
  private pauses = 0;
  private asking: Promise<unknown> | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly hasExited: () => Promise<boolean>,
  ) {
    this.tickedMs = clock.monotonicMs();
  }

  start(): Cancel {
    return this.clock.interval(TICK_MS, () => this.tick());
  }

  get isInDoubt(): boolean {
    return this.bytes !== undefined && this.bytes >= FULL_BYTES && this.bytes <= MAX_BUFFERED_BYTES;
  }

  /** Resolves when more may be read. */
  async received(bytes: number): Promise<void> {
    this.tick();
    await this.asking;
    if (this.bytes !== undefined) this.bytes += bytes;
  }

  private tick(): void {
    const nowMs = this.clock.monotonicMs();
    const gapMs = nowMs - this.tickedMs;
    this.tickedMs = nowMs;
    this.pausedMs = gapMs > 2 * TICK_MS ? this.pausedMs + gapMs - TICK_MS : Math.max(0, this.pausedMs - gapMs);
    if (this.pausedMs < PAUSE_MS) return;
    this.pausedMs = 0;
    if (this.bytes === undefined || this.bytes > MAX_BUFFERED_BYTES) this.bytes = 0;
    const pause = ++this.pauses;
    const answered = this.hasExited().then((hasExited) => {
      if (!hasExited && pause === this.pauses) this.bytes = undefined;
    });
    // Without an answer the doubt remains.
    this.asking = Promise.allSettled([waitAtMost(this.clock, ANSWER_MS, answered)]);
  }
}
