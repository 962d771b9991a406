/**
 * The watch on progress: work that moves data lives for as long as its bytes advance, however long that takes. Work
 * reports its bytes, or a gauge shows them.
 *
 * The watch counts its own checks instead of reading a clock, so a pause of this process is not blamed on the work.
 */
import { Transform } from 'node:stream';
import type { Cancel, Clock } from './clock.js';

/** Returns a count of bytes that rises while work advances. It must neither throw nor wait for a disk. */
export type Gauge = () => number;

export interface Patience {
  /** How long the work may make no progress. */
  readonly stallMs?: number;
  /** The fewest bytes that are progress; {@link PROGRESS_BYTES} by default. */
  readonly leastBytes?: number;
  /** It is first read a while after the start, so quick work does not pay for it. */
  readonly gauge?: Gauge | undefined;
  /** Names the work in the error, as in "the transfer". */
  readonly what?: string;
}

export interface Progress {
  /** Aborts with a {@link StalledError}. */
  readonly signal: AbortSignal;
  /** Without a number, it reports a finished step of any size. */
  readonly advance: (bytes?: number) => void;
}

export const STALL_MS = 120_000;
/** Fewer bytes than these are no progress: neither a dying disk nor a hostile sender may hold work for ever. */
export const PROGRESS_BYTES = 64 * 1024;
/** About 100 kbit/s. A transfer for a party that is not trusted must reach this rate on average. */
const SLOWEST_BYTES_PER_HOUR = 40 * 2 ** 20;
const CHECKS_PER_STALL = 8;

/** Allows any duration to a transfer that reaches the slowest rate in every period of this length. */
export const slowestPace = (periodMs: number): Patience => ({
  stallMs: periodMs,
  leastBytes: (periodMs / 3_600_000) * SLOWEST_BYTES_PER_HOUR,
});

export class StalledError extends Error {
  readonly code = 'ERR_STALLED';

  constructor(what: string, stallMs: number) {
    super(`${what} has stalled: no progress for ${stallMs / 1000} s`);
  }
}

/** Tells whether a count of bytes has advanced. */
export class ProgressMeter {
  private reportedBytes = 0;
  /** The gauge at the last progress, or at its first reading. */
  private mark: number | undefined;

  constructor(
    private readonly gauge?: Gauge,
    private readonly leastBytes = PROGRESS_BYTES,
  ) {}

  /** Returns whether these bytes complete a step of progress. */
  add(bytes: number): boolean {
    this.reportedBytes += bytes;
    if (this.reportedBytes < this.leastBytes) return false;
    this.reportedBytes = 0;
    return true;
  }

  /** Returns whether the gauge has made a step of progress since it last did. A gauge that falls begins again. */
  read(): boolean {
    if (!this.gauge) return false;
    const bytes = this.gauge();
    const hasAdvanced = this.mark !== undefined && bytes - this.mark >= this.leastBytes;
    if (hasAdvanced || this.mark === undefined || bytes < this.mark) this.mark = bytes;
    return hasAdvanced;
  }
}

/** Calls `onStall` at most once. The caller must `end` the watch. */
export function watchProgress(
  clock: Pick<Clock, 'timer'>,
  { stallMs = STALL_MS, leastBytes, gauge, what = 'the transfer' }: Patience,
  onStall: (error: StalledError) => void,
): { readonly advance: Progress['advance']; readonly end: Cancel } {
  const meter = new ProgressMeter(gauge, leastBytes);
  let checksLeft = 0;
  let cancel: Cancel = () => undefined;
  let isOver = false;
  const check = () => {
    if (meter.read()) return restart();
    if (--checksLeft > 0) return void (cancel = clock.timer(stallMs / CHECKS_PER_STALL, check));
    isOver = true;
    onStall(new StalledError(what, stallMs));
  };
  const restart = () => {
    cancel();
    checksLeft = CHECKS_PER_STALL;
    cancel = clock.timer(stallMs / CHECKS_PER_STALL, check);
  };
  restart();
  return {
    advance(bytes = Infinity) {
      if (!isOver && meter.add(bytes)) restart();
    },
    end() {
      isOver = true;
      cancel();
    },
  };
}

/** Runs `work` with a signal that aborts when it has stalled. It takes the place of `withTimeout` where data moves. */
export async function whileAdvancing<T>(
  clock: Pick<Clock, 'timer'>,
  patience: Patience,
  work: (progress: Progress) => Promise<T>,
): Promise<T> {
  const stalled = new AbortController();
  const { advance, end } = watchProgress(clock, patience, (error) => stalled.abort(error));
  try {
    return await work({ signal: stalled.signal, advance });
  } finally {
    end();
  }
}

/** Passes bytes on, and fails when they stall by any of the rules. It must be read to its end or destroyed. */
export function watchedStream(clock: Pick<Clock, 'timer'>, first: Patience = {}, ...others: Patience[]): Transform {
  const watches = [first, ...others].map((one) => watchProgress(clock, one, (error) => stream.destroy(error)));
  const stream: Transform = new Transform({
    transform(chunk: Buffer, _encoding, done) {
      for (const { advance } of watches) advance(chunk.length);
      done(null, chunk);
    },
    destroy(error, done) {
      for (const { end } of watches) end();
      done(error);
    },
  });
  return stream;
}
