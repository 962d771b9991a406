/** How far behind a process is, judged by how late a regular timer fires. Reads no clock. */

/** A timer that is later than this shows a lack of CPU. A CPU quota alone stops a process for nearly as long. */
export const LAG_LIMIT_MS = 120;
/** One long stop, such as that of a frozen process, does not predict another. */
const SINGLE_LAG_MS = 500;
/** How long lag and overload are remembered. */
const MEMORY_MS = 10_000;
/** Overload comes in waves, and the next one can stop the process before it has told anybody. */
const WARY_MS = 60_000;
/** The first samples are late because code is being loaded, which predicts nothing either. */
const STARTING_SAMPLES = 12;

export class EventLoopLoad {
  /** The newest sample. */
  lagMs = 0;
  /** The sum of recent lags, in which each fades. */
  private strainMs = 0;
  private samples = 0;
  private sampledMs = 0;
  private overloadedMs = -Infinity;

  sample(lagMs: number, nowMs: number): void {
    this.strainMs *= Math.exp((this.sampledMs - nowMs) / MEMORY_MS);
    if (++this.samples > STARTING_SAMPLES && lagMs > LAG_LIMIT_MS) this.strainMs += Math.min(lagMs, SINGLE_LAG_MS);
    this.lagMs = Math.max(0, Math.round(lagMs));
    this.sampledMs = nowMs;
  }

  /** Work is being held back for lack of CPU. That keeps the lag low, so the samples alone do not show it. */
  noteOverload(): void {
    if (this.samples > STARTING_SAMPLES) this.overloadedMs = this.sampledMs;
  }

  get isOverloaded(): boolean {
    return this.sampledMs - this.overloadedMs < MEMORY_MS;
  }

  get wasOverloaded(): boolean {
    return this.sampledMs - this.overloadedMs < WARY_MS;
  }

  /** For how much longer than usual the process may stand still without having failed. Callers set a limit. */
  get pauseMs(): number {
    return this.wasOverloaded ? Infinity : Math.max(0, Math.round(this.strainMs - SINGLE_LAG_MS));
  }
}
