/** The metrics of work queues, named as in client-go. */
import type { Metrics } from '../base/metrics.js';
import type { QueueObserver } from './work-queue.js';

const BUCKETS = [0.0001, 0.001, 0.01, 0.1, 1, 10, 100, 1000];

export interface QueueMetrics extends QueueObserver {
  /** Records that one key has been processed. */
  worked(seconds: number): void;
}

export function queueMetrics(metrics: Metrics, name: string): QueueMetrics {
  const labelNames = ['name'];
  const labels = { name };
  const histogram = { labelNames, buckets: BUCKETS };
  const adds = metrics.counter('workqueue_adds_total', 'Keys added', labelNames);
  const retries = metrics.counter('workqueue_retries_total', 'Keys added again after a failure', labelNames);
  const depth = metrics.gauge('workqueue_depth', 'Keys that wait', labelNames);
  const waited = metrics.histogram('workqueue_queue_duration_seconds', 'How long a key waited', histogram);
  const worked = metrics.histogram('workqueue_work_duration_seconds', 'How long a key took', histogram);
  adds.inc(labels, 0);
  retries.inc(labels, 0);
  return {
    added: (waiting) => {
      adds.inc(labels);
      depth.set(waiting, labels);
    },
    taken: (waitedMs, waiting) => {
      waited.observe(waitedMs / 1000, labels);
      depth.set(waiting, labels);
    },
    retried: () => retries.inc(labels),
    worked: (seconds) => worked.observe(seconds, labels),
  };
}
