/** Rebalancing on a full peer (ADR 63). The code that plans and moves is loaded when there is a use for it. */
import type { Client } from '../../client/client.js';
import type { ControllerDeps } from '../../client/controller.js';
import { adminRoute, json } from '../../control/apiserver/http/admin-routes.js';
import type { Route } from '../../control/apiserver/http/routes.js';
import type { Feature } from '../feature.js';
import type { Replica } from '../../store/replication/replica.js';
import { firstSetting } from './first-setting.js';
import { rebalancingController, type LoadRebalancer } from './starter.js';

export interface RebalancingDeps extends ControllerDeps {
  readonly client: Client;
  readonly replica: Pick<Replica, 'registry' | 'view' | 'get' | 'list'>;
  /** Is present while a cluster that this machine created lacks its first settings. */
  readonly newCluster: { readonly configured: () => Promise<void> } | undefined;
}

export function createRebalancing(
  deps: RebalancingDeps,
  load: LoadRebalancer = () => import('./rebalancer.js'),
): Feature {
  const { replica, clock, newCluster } = deps;
  const absentPeers = () => {
    const { registry, view } = replica;
    const absent = registry?.peers.filter(({ id, witness }) => !witness && view && !view.voters.includes(id));
    return (absent ?? []).map(({ id, name }) => name || id);
  };
  return {
    services: newCluster ? { beforeNode: firstSetting(deps, newCluster.configured) } : {},
    controller: (shared) => rebalancingController(shared, absentPeers, load),
    routes: rebalancingRoutes(async () =>
      (await import('./status.js')).rebalancingStatus(deps, replica, absentPeers(), clock.nowMs()),
    ),
  };
}

export const rebalancingRoutes = (status: () => Promise<unknown>): Route[] => [
  adminRoute('GET', 'rebalancing', 'none', json(status)),
];
