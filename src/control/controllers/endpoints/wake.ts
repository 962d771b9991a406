/**
 * Decides when a Service's endpoints are reconciled. Each time costs as much as the Service has pods, here, on every
 * peer and on every node. So a Service with many ready pods takes in new ones in batches. What takes traffic away from
 * a pod never waits.
 */
import { keyOf } from '../../../api/object.js';
import { isReady } from '../../../api/readiness.js';
import type { Pod, Service } from '../../../api/types/core-v1.js';
import type { Informer } from '../../../client/informer.js';
import type { WorkQueue } from '../../../client/work-queue.js';
import { BY_NAMESPACE } from '../informer-set.js';
import { changesEndpoints, hasSelector, isBehind, selects } from './service-pods.js';

/** Up to so many ready pods, one more matters and is added at once. */
const FEW_PODS = 10;
const BATCH_MS_PER_POD = 25;
const MAX_BATCH_MS = 2_000;

export class ServiceWaker {
  private readonly batchMs = new Map<string, number>();

  constructor(
    private readonly services: Informer<Service>,
    pods: Informer<Pod>,
    private readonly queue: WorkQueue,
  ) {
    pods.addHandler({
      onUpsert: (pod, previous) => {
        if (changesEndpoints(pod, previous)) this.onPod(pod, previous);
      },
      onDelete: (pod) => this.onPod(undefined, pod),
    });
  }

  /** For a change that can wait for the next batch. */
  soon(key: string): void {
    this.queue.addAfter(key, this.batchMs.get(key) ?? 0);
  }

  /** Called when a reconcile begins. If it publishes nothing, the next one must not wait. */
  reset(key: string): void {
    this.batchMs.delete(key);
  }

  /** Called with the pods that a reconcile is about to publish. */
  publishing(key: string, pods: readonly Pod[]): void {
    const ready = pods.filter((pod) => isReady(pod) && isBehind(pod, false)).length;
    if (ready > FEW_PODS) this.batchMs.set(key, Math.min(MAX_BATCH_MS, ready * BATCH_MS_PER_POD));
  }

  private onPod(pod: Pod | undefined, previous: Pod | undefined): void {
    const listed = [pod, previous].filter((one): one is Pod => one !== undefined && isBehind(one, true));
    const [first] = listed;
    if (!first) return;
    const wasListed = previous !== undefined && listed.includes(previous);
    for (const service of this.services.byIndex(BY_NAMESPACE, first.metadata.namespace ?? '')) {
      if (!hasSelector(service) || !listed.some(({ metadata }) => selects(service, metadata.labels))) continue;
      const hadTraffic = wasListed && (isReady(previous) || service.spec?.publishNotReadyAddresses === true);
      if (hadTraffic) this.queue.add(keyOf(service));
      else this.soon(keyOf(service));
    }
  }
}
