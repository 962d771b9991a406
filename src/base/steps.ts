/**
 * Long pure work as a generator that yields between its steps. The same code can then run synchronously where that is
 * simplest, and with pauses for the event loop in an agent. The value that a step yields describes the next step, such
 * as whose work it is.
 */
import type { Clock } from './clock.js';

export type Steps<Result, Label = never> = Generator<Label | undefined, Result, void>;

/** How long steps may follow each other before the event loop gets a turn. */
const SLICE_MS = 20;

export function atOnce<Result>(steps: Iterator<unknown, Result, void>): Result {
  for (;;) {
    const step = steps.next();
    if (step.done) return step.value;
  }
}

/** Counts the time of synchronous work, and lets the event loop turn when a slice is used up. */
export class Pacer {
  private usedMs = 0;

  constructor(private readonly clock: Clock) {}

  get isDue(): boolean {
    return this.usedMs >= SLICE_MS;
  }

  step<T>(work: () => T): T {
    const beganMs = this.clock.monotonicMs();
    const result = work();
    this.usedMs += this.clock.monotonicMs() - beganMs;
    return result;
  }

  pause(): Promise<void> {
    this.usedMs = 0;
    return this.clock.sleep(0);
  }
}

/** `around` runs each step, and is given what the step before it yielded. */
export async function paced<Result, Label>(
  clock: Clock,
  steps: Steps<Result, Label>,
  around: <T>(label: Label | undefined, step: () => T) => T = (_, step) => step(),
): Promise<Result> {
  const pacer = new Pacer(clock);
  const next = (label: Label | undefined) => pacer.step(() => around(label, () => steps.next()));
  let step = next(undefined);
  while (!step.done) {
    if (pacer.isDue) await pacer.pause();
    step = next(step.value);
  }
  return step.value;
}
