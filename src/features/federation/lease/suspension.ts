/**
 * The monotonic clock stops while a machine is suspended, so an earlier lease or permit would seem valid afterwards.
 * The wall clock keeps running, but it may also just have been set. So this only prevents starts until the next
 * renewal, and never stops a container.
 */
import type { Clock } from '../../../base/clock.js';

const TOLERANCE_MS = 2_000;

/** Call it now, and the result later: whether the machine may have been suspended in between. */
export function watchSuspension(clock: Clock): () => boolean {
  const offset = () => clock.nowMs() - clock.monotonicMs();
  const before = offset();
  return () => offset() - before > TOLERANCE_MS;
}
