/** The scheduler's metrics, under upstream's names and this project's older ones. */
import type { Metrics } from '../../base/metrics.js';

export type AttemptResult = 'scheduled' | 'unschedulable' | 'error';

const PROFILE = 'default-scheduler';
const ALGORITHM_SECONDS = [0.0001, 0.00025, 0.0005, 0.001, 0.002, 0.004, 0.008, 0.016, 0.064, 0.256, 1.024];

export class SchedulerMetrics {
  private readonly attempts;
  private readonly own;
  private readonly seconds;
  private readonly algorithmSeconds;
  private readonly ownSeconds;
  private readonly untilBound;
  private readonly pendingPods;
  private readonly ownPending;

  constructor(metrics: Metrics) {
    const byResult = ['result', 'profile'];
    this.attempts = metrics.counter(
      'scheduler_schedule_attempts_total',
      'Attempts to place a pod, by result',
      byResult,
    );
    this.seconds = metrics.histogram('scheduler_scheduling_attempt_duration_seconds', 'Time to choose a node', {
      labelNames: byResult,
      buckets: [0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5],
    });
    this.algorithmSeconds = metrics.histogram(
      'scheduler_scheduling_algorithm_duration_seconds',
      'Time to filter and score nodes for a pod',
      { buckets: ALGORITHM_SECONDS },
    );
    this.untilBound = metrics.histogram(
      'scheduler_pod_scheduling_sli_duration_seconds',
      'Time from the creation of a pod until it had a node',
      {
        buckets: [
          0.01, 0.02, 0.04, 0.08, 0.16, 0.32, 0.64, 1.28, 2.56, 5.12, 10.24, 20.48, 40.96, 81.92, 163.84, 327.68,
        ],
      },
    );
    this.pendingPods = metrics.gauge('scheduler_pending_pods', 'Pods without a node, by queue', ['queue']);
    this.own = metrics.counter('skein_scheduler_attempts_total', 'Attempts to place a pod, by result', ['result']);
    this.ownSeconds = metrics.histogram('skein_scheduler_decision_seconds', 'Time to choose a node for one pod', {
      buckets: [0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.05],
    });
    this.ownPending = metrics.gauge('skein_scheduler_pending_pods', 'Pods without a node, by queue', ['queue']);
  }

  decided(result: AttemptResult, seconds: number): void {
    this.attempted(result);
    this.seconds.observe(seconds, { result, profile: PROFILE });
    this.algorithmSeconds.observe(seconds);
    this.ownSeconds.observe(seconds);
  }

  attempted(result: AttemptResult): void {
    this.attempts.inc({ result, profile: PROFILE });
    this.own.inc({ result });
  }

  bound(secondsSinceCreation: number): void {
    if (secondsSinceCreation >= 0) this.untilBound.observe(secondsSinceCreation);
  }

  pending(active: number, unschedulable: number): void {
    for (const gauge of [this.pendingPods, this.ownPending]) {
      gauge.set(active, { queue: 'active' });
      gauge.set(unschedulable, { queue: 'unschedulable' });
    }
  }
}
