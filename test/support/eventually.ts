/**
 * The one way in which tests wait for a condition in real time. The condition holds when the probe returns a truthy value,
 * so `false`, `undefined`, `null`, `0` and `''` all mean "not yet". A probe that only asserts must return `true`.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { PATIENCE } from './patience.js';

const POLL_MS = 50;

type Truthy<T> = Exclude<T, false | undefined | null | void>;

export interface Polling {
  /** The first pause between two probes. */
  readonly pollMs?: number;
  /** The pause grows to this, for tests in which many wait at a time. */
  readonly mostPollMs?: number;
  /** An error of the probe ends the wait. By default it counts as "not yet", and the last one is reported at the timeout. */
  readonly failOnError?: boolean;
  /** Runs after each probe that did not hold, for example to advance a manual clock. */
  readonly between?: () => unknown;
  /** Describes the state for the error of a timeout. */
  readonly describe?: () => string;
}

/** Resolves with the first truthy value of `probe` and the time that took. Rejects after `timeoutMs`, times {@link PATIENCE}. */
export async function eventually<T>(
  what: string,
  timeoutMs: number,
  probe: () => T | Promise<T>,
  polling: Polling = {},
): Promise<{ value: Truthy<T>; tookMs: number }> {
  const { pollMs = POLL_MS, mostPollMs = pollMs } = polling;
  const start = performance.now();
  for (let pauseMs = pollMs; ; pauseMs = Math.min(mostPollMs, pauseMs * 1.5)) {
    let cause: unknown;
    try {
      const value = await probe();
      if (value) return { value: value as Truthy<T>, tookMs: Math.round(performance.now() - start) };
    } catch (error) {
      if (polling.failOnError) throw error;
      cause = error;
    }
    if (performance.now() - start > timeoutMs * PATIENCE) {
      const why = cause instanceof Error ? `: ${cause.message}` : '';
      const state = polling.describe ? `\n${polling.describe()}` : '';
      throw new Error(`${what}: not within ${timeoutMs} ms${why}${state}`, { cause });
    }
    await polling.between?.();
    await sleep(pauseMs);
  }
}

/** `eventually` with the timeout and polling of one file. Without a description, an error quotes the probe. */
export function waiter(timeoutMs: number, polling: Polling = {}) {
  return async <T>(...args: [what: string, probe: () => T | Promise<T>] | [probe: () => T | Promise<T>]) => {
    const [what, probe] = args.length === 1 ? [String(args[0]), args[0]] : args;
    return (await eventually(what, timeoutMs, probe, polling)).value;
  };
}
