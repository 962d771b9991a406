/**
 * The clock seam. Every component takes a `Clock`; nothing outside `base/` calls `Date.now` or `setTimeout`, so the
 * simulator can run the real code on virtual time.
 */
import { CoalescedIntervals } from './coalesced-intervals.js';

/** Cancels a timer; calling it again, or after the timer fired, does nothing. */
export type Cancel = () => void;

export interface Clock {
  /** Wall-clock time in milliseconds since the Unix epoch. May jump. */
  nowMs(): number;
  /** Monotonic milliseconds from an arbitrary origin. Never goes backwards. Use it for durations. */
  monotonicMs(): number;
  /** Resolves after `ms`. Rejects with the signal's reason if it aborts first. */
  sleep(ms: number, signal?: AbortSignal): Promise<void>;
  /**
   * Calls `fn` once after `ms`; 0: as soon as what is waiting has had its turn. Does not keep the process alive by
   * itself.
   */
  timer(ms: number, fn: () => void): Cancel;
  /**
   * Calls `fn` every `ms`, but some of them a little early or late, so that the process is woken less often. Does not
   * keep the process alive by itself.
   */
  interval(ms: number, fn: () => void): Cancel;
  /**
   * Calls `fn` soon after the wall clock was set, or advanced while the machine slept, so that code that waits for a
   * time of day can check it again. Does not keep the process alive by itself.
   */
  onStep(fn: () => void): Cancel;
}

/** Node's timers hold 31 bits of milliseconds, and fire at once beyond. */
const LONGEST_TIMEOUT_MS = 2 ** 31 - 1;
/** The interval between checks for a clock step, and the smallest change that counts as one, in milliseconds. */
const STEP_LOOK_MS = 1_000;
const LEAST_STEP_MS = 500;

const pulse = new CoalescedIntervals();
const steps = new Set<() => void>();
let endLooks: Cancel | undefined;

/** The machine's clock. */
export const systemClock: Clock = {
  nowMs: () => Date.now(),
  monotonicMs: () => performance.now(),
  sleep(ms, signal) {
    return new Promise((resolve, reject) => {
      if (signal?.aborted) {
        reject(abortReason(signal));
        return;
      }
      const onAbort = () => {
        cancel();
        reject(abortReason(signal as AbortSignal));
      };
      const cancel = timeout(ms, true, () => {
        signal?.removeEventListener('abort', onAbort);
        resolve();
      });
      signal?.addEventListener('abort', onAbort, { once: true });
    });
  },
  timer(ms, fn) {
    if (ms <= 0) {
      // A timeout of 0 waits a whole millisecond. Not unreferenced: an idle process would sleep on until something else
      // happens.
      const next = setImmediate(fn);
      return () => clearImmediate(next);
    }
    return timeout(ms, false, fn);
  },
  interval(ms, fn) {
    if (ms > LONGEST_TIMEOUT_MS) {
      let cancel: Cancel = () => undefined;
      const again = () => {
        cancel = timeout(ms, false, () => {
          again();
          fn();
        });
      };
      again();
      return () => cancel();
    }
    return pulse.join(ms, fn);
  },
  onStep(fn) {
    // Each listener is one of its own, also when two are the same function.
    const listener = () => fn();
    steps.add(listener);
    endLooks ??= lookForSteps();
    return () => {
      steps.delete(listener);
      if (steps.size > 0) return;
      endLooks?.();
      endLooks = undefined;
    };
  },
};

/** A timeout of any length. */
function timeout(ms: number, keepsAlive: boolean, fn: () => void): Cancel {
  let handle: NodeJS.Timeout;
  const arm = (leftMs: number) => {
    const partMs = Math.min(leftMs, LONGEST_TIMEOUT_MS);
    handle = setTimeout(() => (leftMs > partMs ? arm(leftMs - partMs) : fn()), partMs);
    if (!keepsAlive) handle.unref();
  };
  arm(ms);
  return () => clearTimeout(handle);
}

function lookForSteps(): Cancel {
  const offset = () => Date.now() - performance.now();
  let known = offset();
  return pulse.join(STEP_LOOK_MS, () => {
    const now = offset();
    const stepMs = Math.abs(now - known);
    // A clock that is only slewed is followed, and is never a step.
    known = now;
    if (stepMs >= LEAST_STEP_MS) for (const listener of steps) listener();
  });
}

/**
 * How far ahead a time that a machine of the cluster wrote down may be, in milliseconds, before its clock has been set
 * back since.
 */
const LARGEST_SKEW_MS = 60_000;

/** Whether a time of day that was written down when it was now lies well ahead: its clock has been set back since. */
export const isTakenBack = (thenMs: number, nowMs: number): boolean => thenMs - nowMs > LARGEST_SKEW_MS;

/**
 * The milliseconds left of `delayMs`, counted from `sinceMs`. Returns 0 if the clock has since been set back far before
 * that time, so that the caller does not wait for it again.
 */
export function remainingMs(sinceMs: number, delayMs: number, nowMs: number): number {
  return isTakenBack(sinceMs, nowMs) ? 0 : Math.max(0, sinceMs + delayMs - nowMs);
}

/** The error an aborted wait rejects with. */
export function abortReason(signal: AbortSignal): Error {
  return signal.reason instanceof Error ? signal.reason : new Error('aborted', { cause: signal.reason });
}

export { rfc3339 } from './rfc3339.js';

/** RFC 3339 with microseconds, the form of `metav1.MicroTime`. */
export function rfc3339Micro(ms: number): string {
  return new Date(ms).toISOString().replace(/Z$/, '000Z');
}
