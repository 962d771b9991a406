/** Keeps the EndpointSlices of every Service that has a selector. */
import { keyOf, splitKey } from '../../../api/object.js';
import { ENDPOINTSLICES, NODES, PODS, SERVICES } from '../../../api/resource.js';
import { zoneOf } from '../../../api/topology.js';
import type { Node } from '../../../api/types/core-v1.js';
import type { EndpointSlice } from '../../../api/types/discovery-v1.js';
import { sleepLabels } from '../../../api/skein/sleep.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { hasSelector } from '../endpoints/service-pods.js';
import { ServiceWaker } from '../endpoints/wake.js';
import { withLabels } from '../informer-set.js';
import { SeenWrites } from '../seen-writes.js';
import { executeSlices } from './execute.js';
import { isTopologyAuto, weightOf, withTopology } from './hints.js';
import { MANAGED_BY, planSlices, SERVICE_NAME } from './plan.js';
import { TriggerTimes, withTriggerTime } from './trigger-times.js';
import { CONTROLLER, familiesOf, groupsOf, sliceMetadata } from './service-groups.js';

export interface EndpointSliceOptions {
  /** Endpoints in one slice at most; 100 by default. */
  readonly maxEndpoints?: number;
  /** Services reconciled at once; 5 by default. */
  readonly workers?: number;
}

/** The key of the Service whose slice this controller made. */
function serviceOf({ metadata }: EndpointSlice): string | undefined {
  const name = metadata.labels?.[SERVICE_NAME];
  return name && metadata.labels?.[MANAGED_BY] === CONTROLLER ? `${metadata.namespace}/${name}` : undefined;
}

export function endpointSliceController(deps: SharedDeps, options: EndpointSliceOptions = {}): Controller {
  const services = deps.informers.of(SERVICES);
  const pods = deps.informers.of(PODS);
  const slices = deps.informers.of(ENDPOINTSLICES);
  const nodes = deps.informers.of(NODES);
  const seen = new SeenWrites<EndpointSlice>(deps.clock, slices);
  const triggers = new TriggerTimes();
  const controller = new Controller(deps, {
    name: 'endpointslice',
    workers: options.workers ?? 5,
    waitFor: [services, pods, slices, nodes],
    reconcile,
  });
  const waker = new ServiceWaker(services, pods, controller.queue);
  services.addHandler({
    onUpsert: (service) => controller.queue.add(keyOf(service)),
    onDelete: (service) => controller.queue.add(keyOf(service)),
  });
  slices.addHandler({
    onUpsert: (slice, previous) => {
      for (const key of new Set([serviceOf(slice), previous && serviceOf(previous)])) if (key) waker.soon(key);
    },
    onDelete: (slice) => {
      const key = serviceOf(slice);
      if (!key) return;
      seen.gone(key, slice);
      controller.queue.add(key);
    },
  });
  const nodeChanged = (node: Node | undefined, before: Node | undefined) => {
    const moved = zoneOf(node) !== zoneOf(before);
    if (!moved && (node && weightOf(node)) === (before && weightOf(before))) return;
    for (const service of services.list()) if (moved || isTopologyAuto(service)) controller.queue.add(keyOf(service));
  };
  nodes.addHandler({ onUpsert: nodeChanged, onDelete: (node) => nodeChanged(undefined, node) });

  async function reconcile(key: string): Promise<ReconcileResult | void> {
    waker.reset(key);
    const { namespace, name } = splitKey(key);
    const service = services.get(namespace, name);
    const existing = withLabels(slices, namespace, { [SERVICE_NAME]: name }).filter(
      (slice) => serviceOf(slice) === key,
    );
    if (!service || service.metadata.deletionTimestamp || !hasSelector(service)) {
      // Without a selector, a Service's slices are managed by users, except those created here.
      seen.forget(key);
      triggers.forget(key);
      const orphaned = !service || service.spec?.type === 'ExternalName' || !hasSelector(service);
      if (orphaned) await executeSlices(deps.client, key, { create: [], update: [], remove: existing }, seen);
      return;
    }
    if (!seen.allSeen(key)) return { requeueAfterMs: 1_000 };
    const behind = withLabels(pods, namespace, service.spec?.selector ?? {});
    waker.publishing(key, behind);
    const topology = { node: (one: string) => nodes.get('', one), nodes: () => nodes.list() };
    const metadata = sliceMetadata(service);
    const plan = planSlices({
      groups: groupsOf(service, behind).map((group) => withTopology(service, group, topology)),
      existing,
      metadata: { ...metadata, labels: { ...metadata.labels, ...sleepLabels(behind) } },
      maxEndpoints: options.maxEndpoints ?? 100,
      placeholders: familiesOf(service),
    });
    await executeSlices(deps.client, key, withTriggerTime(plan, triggers.of(key, service, behind)), seen);
  }
  return controller;
}
