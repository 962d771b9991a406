/** How long a pod may stay on a node with NoExecute taints. Pure. */
import { isTakenBack } from '../../../base/clock.js';
import { tolerates } from '../../../api/placement/taints.js';
import type { Pod, Taint } from '../../../api/types/core-v1.js';
import { UNREACHABLE } from './plan.js';

/** Whether the pod tolerates an unreachable node as admission has it by default, which nothing else records. */
export function hasDefaultToleration({ spec }: Pod, defaultSeconds: number): boolean {
  const [first, ...others] = (spec?.tolerations ?? []).filter((toleration) =>
    tolerates(toleration, { key: UNREACHABLE, effect: 'NoExecute' }),
  );
  return others.length === 0 && first?.key === UNREACHABLE && first.tolerationSeconds === defaultSeconds;
}

/**
 * When the pod is to be evicted, in milliseconds since the epoch: -Infinity for at once, undefined for never. Seconds
 * count from when the taint was added (or the pod made, if later), so a new controller goes on where the last one was;
 * for a taint that does not say (`kubectl taint` writes none that do), from `seenMs`, when it was first seen; so do
 * times that were taken back, as the clock was set since.
 */
export function evictionMs(
  { metadata, spec }: Pod,
  taints: readonly Taint[],
  seenMs: number,
  nowMs: number,
): number | undefined {
  const created = Date.parse(metadata.creationTimestamp ?? '') || 0;
  let due: number | undefined;
  for (const taint of taints) {
    if (taint.effect !== 'NoExecute') continue;
    const matching = (spec?.tolerations ?? []).filter((toleration) => tolerates(toleration, taint));
    if (matching.length === 0) return -Infinity;
    const noted = Math.max(created, Date.parse(taint.timeAdded ?? '') || seenMs);
    const since = isTakenBack(noted, nowMs) ? seenMs : noted;
    for (const { tolerationSeconds } of matching) {
      if (tolerationSeconds === undefined) continue;
      const end = tolerationSeconds <= 0 ? -Infinity : since + Number(tolerationSeconds) * 1000;
      due = Math.min(due ?? end, end);
    }
  }
  return due;
}
