/** Keeps the Endpoints object of every Service that has a selector. Writes only what changed. */
import { isDeepStrictEqual } from 'node:util';
import { isAlreadyExists, isNotFound } from '../../../api/errors.js';
import { keyOf, splitKey, type Stored } from '../../../api/object.js';
import { ENDPOINTS, PODS, SERVICES } from '../../../api/resource.js';
import type { Endpoints } from '../../../api/types/core-v1.js';
import { Controller } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { withLabels } from '../informer-set.js';
import { planEndpoints } from './plan.js';
import { hasSelector } from './service-pods.js';
import { ServiceWaker } from './wake.js';

export interface EndpointsOptions {
  /** Services reconciled at once; 5 by default. */
  readonly workers?: number;
}

export function endpointsController(deps: SharedDeps, options: EndpointsOptions = {}): Controller {
  const services = deps.informers.of(SERVICES);
  const pods = deps.informers.of(PODS);
  const endpoints = deps.informers.of(ENDPOINTS);
  const controller = new Controller(deps, {
    name: 'endpoints',
    workers: options.workers ?? 5,
    waitFor: [services, pods, endpoints],
    reconcile,
  });
  const waker = new ServiceWaker(services, pods, controller.queue);
  services.addHandler({
    onUpsert: (service) => controller.queue.add(keyOf(service)),
    onDelete: (service) => controller.queue.add(keyOf(service)),
  });
  endpoints.addHandler({
    onUpsert: (object) => waker.soon(keyOf(object)),
    onDelete: (object) => controller.queue.add(keyOf(object)),
  });

  async function reconcile(key: string): Promise<void> {
    waker.reset(key);
    const { namespace, name } = splitKey(key);
    const service = services.get(namespace, name);
    const present = endpoints.get(namespace, name);
    if (!service) {
      // Only Endpoints that this controller created are deleted; those that users maintain without a Service stay.
      if (present?.metadata.labels?.['endpoints.kubernetes.io/managed-by'] === 'endpoint-controller')
        await remove(present);
      return;
    }
    if (!hasSelector(service) || service.metadata.deletionTimestamp) return;
    const behind = withLabels(pods, namespace, service.spec?.selector ?? {});
    waker.publishing(key, behind);
    const wanted = planEndpoints(service, behind, present);
    if (!present) {
      try {
        await deps.client.create(ENDPOINTS, wanted);
      } catch (error) {
        // Made by the step before; the cache is about to show it, which wakes us.
        if (!isAlreadyExists(error)) throw error;
      }
    } else if (!isDeepStrictEqual(present, wanted)) await deps.client.update(ENDPOINTS, wanted);
  }

  async function remove({ metadata }: Stored<Endpoints>): Promise<void> {
    const { namespace, name, uid } = metadata;
    try {
      await deps.client.delete(ENDPOINTS, namespace, name, { preconditions: { uid } });
    } catch (error) {
      if (!isNotFound(error)) throw error;
    }
  }
  return controller;
}
