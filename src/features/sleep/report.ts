/** The Events and metrics of sleep. */
import { SLEEP_AFTER, SLEEPING, WAKE_TIMEOUT_MS } from '../../api/skein/sleep.js';
import type { Counter, Gauge, Histogram } from '../../base/metrics.js';
import { createEventRecorder, type EventRecorder, type EventType } from '../../client/event-recorder.js';
import type { NodeDeps } from '../../node/kubelet/node-kubelet.js';
import type { SyncedPod } from '../../node/kubelet/pod-sleep.js';

/** Events expire after an hour, so a lasting obstacle is reported again. */
const REPEAT_MS = 30 * 60_000;

export class SleepReport {
  private readonly events: EventRecorder;
  private readonly obstacles = new WeakMap<SyncedPod, { readonly text: string; readonly atMs: number }>();
  private readonly sleeping: Gauge;
  private readonly wakes: Counter;
  private readonly durations: Histogram;

  constructor(
    private readonly deps: NodeDeps,
    nodeName: string,
  ) {
    const { metrics } = deps;
    this.events = createEventRecorder(deps, { component: 'skein', host: nodeName });
    this.sleeping = metrics.gauge('skein_sleep_pods', 'Pods of this node that are asleep.');
    this.wakes = metrics.counter('skein_sleep_wakes_total', 'Wakes of sleeping pods, by result.', ['result']);
    this.durations = metrics.histogram('skein_sleep_wake_duration_seconds', 'Time until a woken pod listens.', {
      buckets: [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60],
    });
  }

  count(sleeping: number): void {
    this.sleeping.set(sleeping);
  }

  fellAsleep(synced: SyncedPod): void {
    const after = synced.pod.metadata.annotations?.[SLEEP_AFTER];
    this.event(synced, 'Normal', SLEEPING, `No traffic for ${after}: the containers stop until the next connection`);
  }

  staysAwake(synced: SyncedPod, text: string): void {
    const [last, atMs] = [this.obstacles.get(synced), this.deps.clock.monotonicMs()];
    if (last?.text === text && atMs - last.atMs < REPEAT_MS) return;
    this.obstacles.set(synced, { text, atMs });
    this.event(synced, 'Warning', 'CannotSleep', `The pod stays awake, because ${text}`);
  }

  /** Call the result when the wake is over. Only then is its Event written, so that no client waits for that write. */
  waking(synced: SyncedPod, cause: string): (hasWoken: boolean) => void {
    const { clock } = this.deps;
    const beganMs = clock.monotonicMs();
    return (hasWoken) => {
      this.wakes.inc({ result: hasWoken ? 'success' : 'timeout' });
      if (hasWoken) {
        this.durations.observe((clock.monotonicMs() - beganMs) / 1000);
        return this.event(synced, 'Normal', 'Woken', `Woken by ${cause}`);
      }
      const text = `Woken by ${cause}, but not ready and listening after ${WAKE_TIMEOUT_MS / 1000} s`;
      return this.event(synced, 'Warning', 'FailedToWake', text);
    };
  }

  private event({ pod }: SyncedPod, type: EventType, reason: string, message: string): void {
    this.events.event({ ...pod, apiVersion: 'v1', kind: 'Pod' }, type, reason, message);
  }
}
