/**
 * Finds the largest packet that a path carries by sending padded probes, so that it works where ICMP is filtered (RFC
 * 8899). Driven by ticks; it sends nothing itself. A size that is answered counts at once. The result falls only after
 * a whole round without an answer.
 */

/** WireGuard pads to multiples of 16. */
const SIZES = [1440, 1420, 1408, 1400, 1392, 1376, 1360, 1344, 1328, 1312, 1296, 1280, 1216, 1152, 1024];
const ROUND_TICKS = 5;
const PAUSE_TICKS = 60;

export class MtuSearch {
  private ticks = 0;
  private bestOfRound = 0;

  constructor(
    readonly max: number,
    private found: number | undefined,
  ) {}

  get result(): number | undefined {
    return this.found === undefined ? undefined : Math.min(this.found, this.max);
  }

  /** The sizes to send now. */
  tick(): readonly number[] {
    const tick = this.ticks;
    this.ticks = (tick + 1) % (ROUND_TICKS + PAUSE_TICKS);
    if (tick === 0) {
      this.bestOfRound = 0;
      return [...new Set([this.max, this.result ?? this.max])];
    }
    // The last tick of a round only waits for answers.
    if (tick < ROUND_TICKS - 1) {
      return [this.max, ...SIZES.filter((size) => size < this.max)].filter((size) => size > this.bestOfRound);
    }
    if (tick === ROUND_TICKS && this.bestOfRound > 0) this.found = this.bestOfRound;
    // Nothing was answered, as when the other agent was restarting.
    if (tick === ROUND_TICKS + 1 && this.bestOfRound === 0) this.restart();
    return [];
  }

  answered(size: number): void {
    this.bestOfRound = Math.max(this.bestOfRound, size);
    // Before the first result, a smaller size is likely to be followed by a larger one.
    if (size > (this.found ?? this.max - 1)) this.found = size;
  }

  /** Starts a new round with the next tick. */
  restart(): void {
    this.ticks = 0;
  }
}
