/**
 * How long a pressure condition outlives its cause. After a single shortage the node takes pods again soon. One that
 * returns, as with the pod that was evicted for it, doubles the time, so that the condition does not flap. Pure.
 */
import { TRANSITION_MS } from './shortage-report.js';

export interface Pressure {
  readonly seenMs: number;
  readonly holdMs: number;
}

/** Longer than the time between two checks. */
const FIRST_HOLD_MS = 15_000;
/** A shortage after this long without one counts as the first. */
const CALM_MS = 2 * TRANSITION_MS;

export const lasts = ({ seenMs, holdMs }: Pressure, nowMs: number): boolean => nowMs - seenMs < holdMs;

export function seenAgain(before: Pressure | undefined, nowMs: number): Pressure {
  if (!before || nowMs - before.seenMs >= CALM_MS) return { seenMs: nowMs, holdMs: FIRST_HOLD_MS };
  return { seenMs: nowMs, holdMs: lasts(before, nowMs) ? before.holdMs : Math.min(2 * before.holdMs, TRANSITION_MS) };
}
