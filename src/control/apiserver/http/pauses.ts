/** Keeps the making of a long answer from holding the thread, which also has to answer the peers. */
import type { Clock } from '../../../base/clock.js';

const SLICE_MS = 10;

/** Call the result between two steps. When a slice of time is used up, it resolves after a turn of the event loop. */
export function pauses(clock: Pick<Clock, 'monotonicMs' | 'timer'>): () => Promise<void> | undefined {
  let sinceMs = clock.monotonicMs();
  return () => {
    if (clock.monotonicMs() - sinceMs < SLICE_MS) return undefined;
    return new Promise<void>((resolve) => void clock.timer(0, resolve)).then(
      () => void (sinceMs = clock.monotonicMs()),
    );
  };
}
