/** The Events, metrics and faults of sleep. */
import { PODS } from '../../api/resource.js';
import { SLEEP_AFTER, SLEEPING, wakeTimeoutMs } from '../../api/skein/sleep.js';
import type { Pod } from '../../api/types/core-v1.js';
import { bytesText } from '../../base/bytes-text.js';
import type { Counter, Gauge, Histogram } from '../../base/metrics.js';
import { createEventRecorder, type EventRecorder, type EventType } from '../../client/event-recorder.js';
import type { MemoryHolder } from '../../node/kubelet/eviction/node-memory.js';
import type { NodeDeps } from '../../node/kubelet/node-kubelet.js';
import type { SyncedPod } from '../../node/kubelet/pod-sleep.js';

/** Events expire after an hour, so a lasting obstacle is reported again. */
const REPEAT_MS = 30 * 60_000;

const nameOf = ({ metadata }: Pod) => `${metadata.namespace}/${metadata.name}`;

export class SleepReport {
  private readonly events: EventRecorder;
  private readonly obstacles = new WeakMap<SyncedPod, { readonly text: string; readonly atMs: number }>();
  private readonly clientsAtMs = new WeakMap<SyncedPod, number>();
  private shownWaiter: string | undefined;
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

  madeRoom(synced: SyncedPod): void {
    this.event(
      synced,
      'Normal',
      SLEEPING,
      'Another pod needs the memory: the containers stop until the next connection',
    );
  }

  sentBack(synced: SyncedPod): void {
    this.wakes.inc({ result: 'no-memory' });
    this.event(
      synced,
      'Warning',
      'FailedToWake',
      'The node ran short of memory at the start: the containers stop again',
    );
  }

  /** Names the pod that has waited longest. The text stays meanwhile, so that it causes no further writes. */
  waitsForMemory(waiter: { pod: Pod; neededBytes: number } | undefined, largest: () => MemoryHolder | undefined): void {
    const uid = waiter?.pod.metadata.uid;
    if (uid === this.shownWaiter) return;
    this.shownWaiter = uid;
    const holder = waiter && largest();
    const held = holder ? ` Pod ${nameOf(holder.pod)} holds the most: ${bytesText(holder.heldBytes)}.` : '';
    const text = waiter && `Pod ${nameOf(waiter.pod)} needs ${bytesText(waiter.neededBytes)} to wake.${held}`;
    this.deps.faults?.set('WakeWaitsForMemory', text);
  }

  /** Says who keeps the pod awake, unless that was said lately. Never rejects. */
  async keptAwake(synced: SyncedPod, findClients: () => Promise<readonly string[]>): Promise<void> {
    const nowMs = this.deps.clock.monotonicMs();
    if (nowMs - (this.clientsAtMs.get(synced) ?? -Infinity) < REPEAT_MS) return;
    this.clientsAtMs.set(synced, nowMs);
    const clients = await findClients().catch(() => []);
    const names = await Promise.all(clients.map((address) => this.clientText(synced.pod, address)));
    this.event(
      synced,
      'Normal',
      'KeptAwake',
      `Kept awake by traffic${names.length > 0 ? ` from ${names.join(', ')}` : ''}`,
    );
  }

  /** Whoever reads the Event may have no right to know the pods of other namespaces. */
  private async clientText({ metadata: { namespace } }: SyncedPod['pod'], address: string): Promise<string> {
    const selection = { namespace, fieldSelector: `status.podIP=${address}` };
    const listed = await this.deps.client.list(PODS, selection).catch(() => undefined);
    const pod = listed?.items.find(({ spec, status }) => !spec?.hostNetwork && status?.phase === 'Running');
    return pod ? `${address} (pod ${pod.metadata.name})` : address;
  }

  staysAwake(synced: SyncedPod, text: string): void {
    const last = this.obstacles.get(synced);
    const atMs = this.deps.clock.monotonicMs();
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
      const text = `Woken by ${cause}, but not ready and listening after ${wakeTimeoutMs(synced.pod) / 1000} s`;
      return this.event(synced, 'Warning', 'FailedToWake', text);
    };
  }

  private event({ pod }: SyncedPod, type: EventType, reason: string, message: string): void {
    this.events.event({ ...pod, apiVersion: 'v1', kind: 'Pod' }, type, reason, message);
  }
}
