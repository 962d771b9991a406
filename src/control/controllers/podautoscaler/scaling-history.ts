/**
 * What keeps an autoscaled workload calm: it takes the highest number of replicas that was asked for lately before it
 * shrinks, the lowest before it grows, and changes no faster than its policies allow. After upstream's controller.
 *
 * Bounds: recommendations are kept for the longest window (an hour at most), changes for the longest period (half an
 * hour).
 */
import type { DeepReadonly } from '../../../api/object.js';
import type {
  HorizontalPodAutoscalerBehavior,
  HPAScalingPolicy,
  HPAScalingRules,
} from '../../../api/types/autoscaling-v2.js';

/** What is wanted for an autoscaler at one moment. */
export interface Wish {
  readonly current: number;
  readonly desired: number;
  readonly min: number;
  readonly max: number;
  readonly behavior: DeepReadonly<HorizontalPodAutoscalerBehavior> | undefined;
  /** Milliseconds for which the highest recommendation holds where the behavior does not say. */
  readonly downscaleMs: number;
  readonly nowMs: number;
}

export interface Verdict {
  readonly replicas: number;
  readonly reason: string;
  readonly message: string;
}

export interface Settled {
  readonly replicas: number;
  /** Why it is another number than was recommended; undefined when it is not. */
  readonly stabilized: Omit<Verdict, 'replicas'> | undefined;
  readonly limited: boolean;
  /** What limits it, or that nothing does. */
  readonly limit: Omit<Verdict, 'replicas'>;
}

interface Past {
  readonly amount: number;
  readonly atMs: number;
}

type Rules = DeepReadonly<HPAScalingRules> | undefined;

const IN_RANGE = {
  reason: 'DesiredWithinRange',
  message: 'the desired count is within the acceptable range',
};
const TOO_MANY = {
  reason: 'TooManyReplicas',
  message: 'the desired replica count is more than the maximum replica count',
};
const TOO_FEW = {
  reason: 'TooFewReplicas',
  message: 'the desired replica count is less than the minimum replica count',
};
const TOO_FAST_UP = {
  reason: 'ScaleUpLimit',
  message: 'the desired replica count is increasing faster than the maximum scale rate',
};
const TOO_FAST_DOWN = {
  reason: 'ScaleDownLimit',
  message: 'the desired replica count is decreasing faster than the maximum scale rate',
};
const WERE_HIGHER = {
  reason: 'ScaleDownStabilized',
  message: 'recent recommendations were higher than current one, applying the highest recent recommendation',
};
const WERE_LOWER = {
  reason: 'ScaleUpStabilized',
  message: 'recent recommendations were lower than current one, applying the lowest recent recommendation',
};

const sumSince = (past: readonly Past[], sinceMs: number) =>
  past.reduce((sum, { amount, atMs }) => (atMs > sinceMs ? sum + amount : sum), 0);
const longestMs = (rules: Rules) =>
  Math.max(0, ...(rules?.policies ?? []).map(({ periodSeconds }) => periodSeconds * 1_000));

export class ScalingHistory {
  private recommendations: readonly Past[];
  private grown: readonly Past[] = [];
  private shrunk: readonly Past[] = [];

  /** What is there when nothing is known of the past counts as recommended. */
  constructor(replicas: number, nowMs: number) {
    this.recommendations = [{ amount: replicas, atMs: nowMs }];
  }

  /** What becomes of a recommendation, which is remembered. */
  settle(wish: Wish): Settled {
    const { desired, current, behavior } = wish;
    const steady = behavior ? this.steadied(wish, behavior) : this.highest(wish);
    const { replicas, ...limit } = behavior
      ? this.limited({ ...wish, desired: steady }, behavior)
      : withinDefaults({ ...wish, desired: steady });
    const cause = behavior && desired >= current ? WERE_LOWER : WERE_HIGHER;
    return { replicas, stabilized: steady === desired ? undefined : cause, limited: replicas !== steady, limit };
  }

  /** Records a change that was made; only policies use it. */
  changed(from: number, to: number, behavior: Wish['behavior'], nowMs: number): void {
    if (!behavior) return;
    const [past, rules] = to > from ? [this.grown, behavior.scaleUp] : [this.shrunk, behavior.scaleDown];
    const recent = past.filter(({ atMs }) => atMs >= nowMs - longestMs(rules));
    const next = [...recent, { amount: Math.abs(to - from), atMs: nowMs }];
    if (to > from) this.grown = next;
    else this.shrunk = next;
  }

  private highest({ desired, downscaleMs, nowMs }: Wish): number {
    const recent = this.recommendations.filter(({ atMs }) => atMs >= nowMs - downscaleMs);
    this.recommendations = [...recent, { amount: desired, atMs: nowMs }];
    return Math.max(...this.recommendations.map(({ amount }) => amount));
  }

  private steadied(
    { current, desired, downscaleMs, nowMs }: Wish,
    { scaleUp, scaleDown }: DeepReadonly<HorizontalPodAutoscalerBehavior>,
  ): number {
    const upMs = (scaleUp?.stabilizationWindowSeconds ?? 0) * 1_000;
    const down = scaleDown?.stabilizationWindowSeconds;
    const downMs = down === undefined ? downscaleMs : down * 1_000;
    const within = (windowMs: number) =>
      this.recommendations.filter(({ atMs }) => atMs > nowMs - windowMs).map(({ amount }) => amount);
    const lowest = Math.min(desired, ...within(upMs));
    const highest = Math.max(desired, ...within(downMs));
    const recent = this.recommendations.filter(({ atMs }) => atMs >= nowMs - Math.max(upMs, downMs));
    this.recommendations = [...recent, { amount: desired, atMs: nowMs }];
    return Math.min(Math.max(current, lowest), highest);
  }

  private limited(wish: Wish, { scaleUp, scaleDown }: DeepReadonly<HorizontalPodAutoscalerBehavior>): Verdict {
    const { current, desired, min, max } = wish;
    if (desired > current) {
      const fastest = Math.max(current, this.reachable(wish, scaleUp, 1));
      const [most, limit] = max > fastest ? [fastest, TOO_FAST_UP] : [max, TOO_MANY];
      if (desired > most) return { replicas: most, ...limit };
    } else if (desired < current) {
      const fastest = Math.min(current, this.reachable(wish, scaleDown, -1));
      const [least, limit] = min < fastest ? [fastest, TOO_FAST_DOWN] : [min, TOO_FEW];
      if (desired < least) return { replicas: least, ...limit };
    }
    return { replicas: desired, ...IN_RANGE };
  }

  /** How far policies let the number go in one direction, by what it was when their periods began. */
  private reachable({ current, nowMs }: Wish, rules: Rules, direction: 1 | -1): number {
    const { selectPolicy = 'Max', policies = [] } = rules ?? {};
    if (selectPolicy === 'Disabled') return current;
    const reached = policies.map((policy) => {
      const sinceMs = nowMs - policy.periodSeconds * 1_000;
      return after(policy, current - sumSince(this.grown, sinceMs) + sumSince(this.shrunk, sinceMs), direction);
    });
    // The policy that allows the most is the highest number when growing, and the lowest when shrinking.
    return (selectPolicy === 'Min') === (direction === 1) ? Math.min(...reached) : Math.max(...reached);
  }
}

function after({ type, value }: DeepReadonly<HPAScalingPolicy>, start: number, direction: 1 | -1): number {
  if (type === 'Pods') return start + direction * value;
  // Integers first: 1.1 times 10 is more than 11.
  const exact = (start * (100 + direction * value)) / 100;
  return direction === 1 ? Math.ceil(exact) : Math.trunc(exact);
}

/** Without a behavior, the replica count may double, or grow to four. */
function withinDefaults({ current, desired, min, max }: Wish): Verdict {
  const fastest = Math.max(2 * current, 4);
  const [most, limit] = max > fastest ? [fastest, TOO_FAST_UP] : [max, TOO_MANY];
  if (desired < min) return { replicas: min, ...TOO_FEW };
  if (desired > most) return { replicas: most, ...limit };
  return { replicas: desired, ...IN_RANGE };
}
