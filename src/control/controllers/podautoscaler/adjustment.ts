/**
 * One reconcile of one autoscaler: computes the scale that its target needs, applies it and records it. The messages
 * are upstream's.
 */
import { isDeepStrictEqual } from 'node:util';
import { rfc3339 } from '../../../base/clock.js';
import { errorText } from '../../../base/log.js';
import { withCondition } from '../../../api/conditions.js';
import type { DeepReadonly, Stored } from '../../../api/object.js';
import { HORIZONTALPODAUTOSCALERS } from '../../../api/resource.js';
import { parseLabelSelector, type LabelMatcher } from '../../../api/selectors/label.js';
import type {
  HorizontalPodAutoscaler,
  HorizontalPodAutoscalerCondition,
  HorizontalPodAutoscalerSpec,
  HorizontalPodAutoscalerStatus,
  MetricStatus,
} from '../../../api/types/autoscaling-v2.js';
import type { Pod } from '../../../api/types/core-v1.js';
import type { SharedDeps } from '../deps.js';
import { ProposalError, type Proposal, type Proposals, type Workload } from './proposals.js';
import type { ScalingHistory } from './scaling-history.js';
import type { ScaleTarget, ScaleTargets } from './scale-targets.js';

export interface AdjustmentDeps extends Pick<SharedDeps, 'client' | 'clock' | 'events'> {
  readonly targets: ScaleTargets;
  readonly proposals: Pick<Proposals, 'of'>;
}

/** What an autoscaler has to know of the cluster and of its own past. */
export interface Surroundings {
  /** Returns the history, starting one with this many replicas if there is none. */
  historyOf(replicas: number): ScalingHistory;
  /** The pods of a selector, and the autoscalers that scale some of them. */
  select(selector: LabelMatcher): { readonly pods: readonly Stored<Pod>[]; readonly claimants: readonly string[] };
  /** Whether the pod's state cannot be observed. */
  isOutOfReach(pod: DeepReadonly<Pod>): boolean;
}

/** Upstream's default for how long the highest recommendation holds, if the behavior does not specify it. */
const DOWNSCALE_MS = 300_000;
const COMPONENT = 'horizontal-pod-autoscaler';

interface Change {
  readonly replicas: number;
  readonly reason: string;
  readonly metrics: MetricStatus[];
}

export class Adjustment {
  private readonly namespace: string;
  private readonly spec: HorizontalPodAutoscalerSpec;
  private conditions: readonly HorizontalPodAutoscalerCondition[];

  constructor(
    private readonly deps: AdjustmentDeps,
    private readonly surroundings: Surroundings,
    private readonly autoscaler: Stored<HorizontalPodAutoscaler>,
  ) {
    this.namespace = autoscaler.metadata.namespace;
    this.spec = autoscaler.spec ?? { maxReplicas: 0, scaleTargetRef: { kind: '', name: '' } };
    this.conditions = autoscaler.status?.conditions ?? [];
  }

  /** Does what there is to do, and notes why. What fails is noted too; only a status that cannot be written rejects. */
  async make(): Promise<void> {
    const { scaleTargetRef, minReplicas: min = 1, maxReplicas: max } = this.spec;
    let target: ScaleTarget;
    try {
      target = await this.deps.targets.get(this.namespace, scaleTargetRef);
    } catch (error) {
      const why = errorText(error);
      this.event('Warning', 'FailedGetScale', why);
      this.set(false, 'AbleToScale', 'FailedGetScale', `${UNABLE} to get the target's current scale: ${why}`);
      return this.write({});
    }
    this.set(true, 'AbleToScale', 'SucceededGetScale', `${ABLE} to get the target's current scale`);
    const current = target.scale.spec?.replicas ?? 0;
    const history = this.surroundings.historyOf(current);
    const metrics: MetricStatus[] = [];
    if (current === 0 && min !== 0) {
      this.set(false, 'ScalingActive', 'ScalingDisabled', DISABLED);
      return this.write({ currentReplicas: 0, desiredReplicas: 0, currentMetrics: metrics });
    }
    const outside = current > max ? 'above Spec.MaxReplicas' : current < min ? 'below Spec.MinReplicas' : undefined;
    if (outside === undefined) return this.follow(target, history);
    const reason = `Current number of replicas ${outside}`;
    return this.rescale(target, history, { replicas: current > max ? max : min, reason, metrics });
  }

  /** Does as the metrics say. */
  private async follow(target: ScaleTarget, history: ScalingHistory): Promise<void> {
    const current = target.scale.spec?.replicas ?? 0;
    const workload = this.workloadOf(target);
    if (!workload) return this.write({ currentReplicas: current, currentMetrics: [] });
    const { best, metrics } = await this.ask(workload);
    if (!best) return this.write({ currentReplicas: current, currentMetrics: metrics });
    // Looked at after the metrics: a node that was lost before they were read is known as lost by then.
    const hidden = best.replicas < current ? workload.pods.filter((pod) => this.surroundings.isOutOfReach(pod)) : [];
    const desired = hidden.length > 0 ? current : best.replicas;
    const { behavior, minReplicas: min = 1, maxReplicas: max } = this.spec;
    const nowMs = this.deps.clock.monotonicMs();
    const wish = { current, desired, min, max, behavior, downscaleMs: DOWNSCALE_MS, nowMs };
    const { replicas, stabilized = READY, limited, limit } = history.settle(wish);
    this.set(true, 'AbleToScale', stabilized.reason, stabilized.message);
    this.set(limited, 'ScalingLimited', limit.reason, limit.message);
    if (hidden.length > 0) {
      const message = `not scaled down: what ${hidden.length} of the pods do cannot be seen, for their nodes are out of reach`;
      this.set(true, 'ScalingLimited', 'PodsOutOfReach', message);
    }
    if (replicas === current) {
      return this.write({ currentReplicas: current, desiredReplicas: current, currentMetrics: metrics });
    }
    const reason = desired > current ? `${best.metric} above target` : 'All metrics below target';
    return this.rescale(target, history, { replicas, reason, metrics });
  }

  /** Returns the workload to scale. If its pods cannot be determined, records that and returns undefined. */
  private workloadOf({ scale }: ScaleTarget): Workload | undefined {
    const { selector = '', replicas: present = 0 } = scale.status ?? {};
    if (selector === '') {
      this.event('Warning', 'SelectorRequired', 'selector is required');
      this.set(false, 'ScalingActive', 'InvalidSelector', "the HPA target's scale is missing a selector");
      return undefined;
    }
    let matcher: LabelMatcher;
    try {
      matcher = parseLabelSelector(selector);
    } catch (error) {
      const what = "couldn't convert selector into a corresponding internal selector object";
      return this.unfit('InvalidSelector', `${what}: ${errorText(error)}`);
    }
    const { pods, claimants } = this.surroundings.select(matcher);
    if (claimants.length > 1) {
      const all = claimants.toSorted().join(' ');
      return this.unfit('AmbiguousSelector', `pods by selector ${selector} are controlled by multiple HPAs: [${all}]`);
    }
    return {
      namespace: this.namespace,
      selector,
      pods,
      wanted: scale.spec?.replicas ?? 0,
      present,
      behavior: this.spec.behavior,
    };
  }

  private unfit(reason: string, message: string): undefined {
    this.event('Warning', reason, message);
    this.set(false, 'ScalingActive', reason, message);
  }

  /**
   * The highest proposal. None when nothing can be read, nor when what cannot be read might speak against shrinking.
   */
  private async ask(workload: Workload): Promise<{ readonly best?: Proposal; readonly metrics: MetricStatus[] }> {
    const specs = this.spec.metrics ?? [];
    const metrics: MetricStatus[] = [];
    const failures: ProposalError[] = [];
    let best: Proposal | undefined;
    for (const spec of specs) {
      try {
        const proposal = await this.deps.proposals.of(spec, workload);
        metrics.push(proposal.status);
        if (!best || proposal.replicas > best.replicas) best = proposal;
      } catch (error) {
        if (!(error instanceof ProposalError)) throw error;
        // Each status has the same index as its metric.
        metrics.push({ type: '' });
        failures.push(error);
        this.event('Warning', error.reason, error.message);
      }
    }
    const [first] = failures;
    if (first && (!best || best.replicas < workload.wanted)) {
      const message = `the HPA was unable to compute the replica count: ${first.message}`;
      this.set(false, 'ScalingActive', first.reason, message);
      const count = `${failures.length} invalid out of ${specs.length}`;
      const summary = `invalid metrics (${count}), first error is: ${first.summary}`;
      this.event('Warning', 'FailedComputeMetricsReplicas', summary);
      return { metrics };
    }
    if (!best) return { metrics };
    const message = `the HPA was able to successfully calculate a replica count from ${best.metric}`;
    this.set(true, 'ScalingActive', 'ValidMetricFound', message);
    return { best, metrics };
  }

  private async rescale(
    target: ScaleTarget,
    history: ScalingHistory,
    { replicas, reason, metrics: currentMetrics }: Change,
  ): Promise<void> {
    const currentReplicas = target.scale.spec?.replicas ?? 0;
    try {
      await this.deps.targets.set(this.namespace, this.spec.scaleTargetRef, target, replicas);
    } catch (error) {
      const why = errorText(error);
      this.event('Warning', 'FailedRescale', `New size: ${replicas}; reason: ${reason}; error: ${why}`);
      this.set(false, 'AbleToScale', 'FailedUpdateScale', `${UNABLE} to update the target scale: ${why}`);
      return this.write({ currentReplicas, currentMetrics });
    }
    this.set(true, 'AbleToScale', 'SucceededRescale', `${ABLE} to update the target scale to ${replicas}`);
    this.event('Normal', 'SuccessfulRescale', `New size: ${replicas}; reason: ${reason}`);
    history.changed(currentReplicas, replicas, this.spec.behavior, this.deps.clock.monotonicMs());
    const lastScaleTime = rfc3339(this.deps.clock.nowMs());
    return this.write({ currentReplicas, desiredReplicas: replicas, currentMetrics, lastScaleTime });
  }

  private set(isTrue: boolean, type: string, reason: string, message: string): void {
    const condition = { type, status: isTrue ? 'True' : 'False', reason, message };
    this.conditions = withCondition(this.conditions, condition, this.deps.clock.nowMs());
  }

  private async write(changes: Partial<HorizontalPodAutoscalerStatus>): Promise<void> {
    const { currentMetrics = [], ...status } = { desiredReplicas: 0, ...this.autoscaler.status, ...changes };
    const metrics = currentMetrics.length > 0 ? { currentMetrics } : {};
    const next = { ...status, ...metrics, conditions: [...this.conditions] };
    if (isDeepStrictEqual(next, this.autoscaler.status)) return;
    await this.deps.client.updateStatus(HORIZONTALPODAUTOSCALERS, { ...this.autoscaler, status: next });
  }

  private event(type: 'Normal' | 'Warning', reason: string, message: string): void {
    this.deps.events(COMPONENT).event(this.autoscaler, type, reason, message);
  }
}

const ABLE = 'the HPA controller was able';
const UNABLE = 'the HPA controller was unable';
const DISABLED = 'scaling is disabled since the replica count of the target is zero';
const READY = { reason: 'ReadyForNewScale', message: 'recommended size matches current size' };
