/** The wait between a pod's reservation on a node and its binding, while its volumes or devices are prepared. */
import type { Cancel, Clock } from '../../base/clock.js';

export interface BindingWait {
  readonly clock: Pick<Clock, 'timer'>;
  readonly view: { onChange(listener: () => void): Cancel };
  readonly signal: AbortSignal;
  readonly timeoutMs: number;
  readonly timeoutMessage: string;
}

/**
 * Calls `states` now and after each change of the view. Resolves when all are `done`, and rejects with the first error.
 */
export function untilAll<State>(
  wait: BindingWait,
  done: State,
  states: () => readonly (State | Error)[],
): Promise<void> {
  const { clock, view, signal } = wait;
  return new Promise((resolve, reject) => {
    const end = (error?: Error) => {
      cancel();
      unsubscribe();
      signal.removeEventListener('abort', aborted);
      if (error) reject(error);
      else resolve();
    };
    const aborted = () => end(new Error('the scheduler stops'));
    const look = () => {
      const all = states();
      const failure = all.find((state) => state instanceof Error);
      if (failure || all.every((state) => state === done)) end(failure);
    };
    const cancel = clock.timer(wait.timeoutMs, () => end(new Error(wait.timeoutMessage)));
    const unsubscribe = view.onChange(look);
    signal.addEventListener('abort', aborted, { once: true });
    if (signal.aborted) aborted();
    else look();
  });
}
