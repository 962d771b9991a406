/** Records in each Service with published ports which nodes open them, as {@link planScope} decides. */
import { isNotFound } from '../../../api/errors.js';
import { keyOf, type Stored } from '../../../api/object.js';
import { NODES, PODS, SERVICES } from '../../../api/resource.js';
import { networkOf } from '../../../api/skein/node-lans.js';
import { entryOf, isPublished, SCOPE_CONDITION, scopeConditionOf } from '../../../api/skein/port-scope.js';
import type { Node, Service } from '../../../api/types/core-v1.js';
import { rfc3339 } from '../../../base/rfc3339.js';
import { sameJson } from '../../../base/same-json.js';
import { Controller } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { BY_NAMESPACE, withLabels } from '../informer-set.js';
import { planScope } from './scope.js';

const factsOf = (node: Node) => [entryOf(node), networkOf(node), node.status?.addresses];

export function portScopeController(deps: SharedDeps): Controller {
  const services = deps.informers.of(SERVICES);
  const nodes = deps.informers.of(NODES);
  const pods = deps.informers.of(PODS);
  const controller = new Controller(deps, { name: 'port-scope', waitFor: [services, nodes, pods], reconcile });
  const wake = (service: Stored<Service>) => (isPublished(service) ? controller.queue.add(keyOf(service)) : undefined);
  const wakeAll = () => services.list().forEach(wake);
  services.addHandler({ onUpsert: wake });
  nodes.addHandler({
    onUpsert: (node, before) => (before && sameJson(factsOf(node), factsOf(before)) ? undefined : wakeAll()),
    onDelete: wakeAll,
  });
  const undecided = new Set<string>();
  pods.addHandler({
    onUpsert: ({ metadata: { namespace } }) =>
      undecided.delete(namespace) ? services.byIndex(BY_NAMESPACE, namespace).forEach(wake) : undefined,
  });

  async function reconcile(key: string): Promise<void> {
    const [namespace = '', name = ''] = key.split('/');
    const service = services.get(namespace, name);
    if (!service || !isPublished(service)) return;
    const present = scopeConditionOf(service);
    const selected = withLabels(pods, namespace, service.spec?.selector ?? {});
    // Under the policy Local, the choice depends on where the pods are.
    const isLocal = service.spec?.externalTrafficPolicy === 'Local';
    const known = selected.filter(({ spec }) => !isLocal || spec?.nodeName);
    const scope = planScope(service, nodes.list(), known);
    if ((scope ?? present)?.reason !== 'Recorded') undecided.add(namespace);
    if (!scope) return;
    const [{ reason }, message] = [scope, scope.entries.join(', ')];
    if (present?.reason === reason && present.message === message) return;
    const lastTransitionTime = present?.lastTransitionTime ?? rfc3339(deps.clock.nowMs());
    const conditions = [
      ...(service.status?.conditions ?? []).filter((one) => one !== present),
      { type: SCOPE_CONDITION, status: 'True', reason, message, lastTransitionTime },
    ];
    try {
      await deps.client.updateStatus(SERVICES, { ...service, status: { ...service.status, conditions } });
    } catch (error) {
      if (!isNotFound(error)) throw error;
    }
  }

  return controller;
}
