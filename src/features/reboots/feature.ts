/** Reboots (ADR 62) and drains (ADR 94) on a full peer. Their code is loaded by a request, a round or a Node. */
import { NODES } from '../../api/resource.js';
import { ServiceGroup, type Service } from '../../base/lifecycle.js';
import { Controller } from '../../client/controller.js';
import { adminRoute, json } from '../../control/apiserver/http/admin-routes.js';
import type { Route, RouteCall } from '../../control/apiserver/http/routes.js';
import type { SharedDeps } from '../../control/controllers/deps.js';
import type { Feature } from '../feature.js';
import type { ObjectReader } from '../../store/object-store.js';
import { ResourceObserver } from '../../store/resource-observer.js';
import type { Coordinator } from './coordinator.js';
import { isActive, readRound, ROUND_OBJECT } from './record.js';
import { isConcerned, rebootWarnings } from './required.js';
import type { RoundDeps } from './round-store.js';

export type RebootsDeps = RoundDeps & { readonly replica: ObjectReader };

const KEY = 'round';

export function createReboots(deps: RebootsDeps): Feature {
  const { replica } = deps;
  return {
    routes: rebootRoutes(deps),
    controller: (shared) => rebootController(shared, deps),
    warnings: () => ({
      RebootPending: rebootWarnings(readRound(replica), { nodes: replica.list(NODES) }),
    }),
  };
}

export function rebootRoutes(deps: RoundDeps): Route[] {
  const load = () => import('./requests.js');
  const status = async () => (await load()).rebootStatus(deps);
  const request = async ({ body }: RouteCall) => (await load()).requestReboots(deps, body);
  const cancel = async () => (await load()).cancelReboots(deps);
  return [
    adminRoute('GET', 'reboots', 'none', json(status)),
    adminRoute('POST', 'reboots', { maxBytes: 64 * 1024 }, json(request, 202)),
    adminRoute('DELETE', 'reboots', 'none', json(cancel)),
  ];
}

/** `load` is a parameter because a simulation cannot wait for an import. */
export function rebootController(
  shared: SharedDeps,
  { replica, calls }: RebootsDeps,
  load: () => Promise<{ readonly Coordinator: typeof Coordinator }> = () => import('./coordinator.js'),
): Service {
  const nodes = shared.informers.of(NODES);
  let coordinator: Coordinator | undefined;
  const controller = new Controller(shared, {
    name: 'reboots',
    waitFor: [nodes],
    subject: () => undefined,
    async reconcile(_, signal) {
      coordinator ??= new (await load()).Coordinator({ ...shared, replica, calls });
      return coordinator.reconcile(signal);
    },
  });
  nodes.addHandler({
    onUpsert: (node, old) => {
      if (isConcerned(node) || (old && isConcerned(old))) controller.queue.add(KEY);
    },
  });
  const changed = () => {
    const round = readRound(replica);
    if (coordinator || isActive(round) || round?.failures.length) controller.queue.add(KEY);
  };
  const { group, resource } = ROUND_OBJECT;
  const observer = new ResourceObserver('reboots', replica, [{ group, resource, reset: changed, changed }], shared.log);
  return new ServiceGroup('reboots', [controller, observer], shared.log);
}
