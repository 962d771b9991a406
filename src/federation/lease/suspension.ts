/**
 * The monotonic clock stands still while a machine is suspended, so a lease or permit from before would seem valid
 * afterwards. The wall clock goes on. It may also just have been set: so this only prevents starts until the next
 * renewal, and never stops a container.
 */
import type { Clock } from '../../base/clock.js';

const TOLERANCE_MS = 2_000;

/** Call it now, and the result later: whether the machine may have been suspended in between. */
export function watchSuspension(clock: Clock): () => boolean {
  const offset = () => clock.nowMs() - clock.monotonicMs();
  const before = offset();
  return () => offset() - before > TOLERANCE_MS;
}
