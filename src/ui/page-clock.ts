/** The clock seam of pages in a browser, whose timers are numbers. */

/** Cancels a timer; calling it again, or after the timer fired, does nothing. */
type Cancel = () => void;

export interface PageClock {
  /** Wall-clock time in milliseconds since the Unix epoch. */
  nowMs(): number;
  /** Resolves after `ms`, or as soon as the signal aborts. */
  sleep(ms: number, signal?: AbortSignal): Promise<void>;
  timer(ms: number, fn: () => void): Cancel;
  interval(ms: number, fn: () => void): Cancel;
}

export const pageClock: PageClock = {
  nowMs: () => Date.now(),
  sleep: (ms, signal) =>
    new Promise((resolve) => {
      if (signal?.aborted) {
        resolve();
        return;
      }
      const end = () => {
        clearTimeout(handle);
        signal?.removeEventListener('abort', end);
        resolve();
      };
      const handle = setTimeout(end, ms);
      signal?.addEventListener('abort', end);
    }),
  timer(ms, fn) {
    const handle = setTimeout(fn, ms);
    return () => clearTimeout(handle);
  },
  interval(ms, fn) {
    const handle = setInterval(fn, ms);
    return () => clearInterval(handle);
  },
};
