/**
 * On a peer with `ingress: false`, runs the controllers of Ingresses and Gateways for as long as another peer serves
 * them. If no peer does, they stay off, so that skein adds no class or definition beside the user's own controller.
 */
import { NODES } from '../../../api/resource.js';
import { ingressSettingOf } from '../../../api/skein/ingress-peers.js';
import { ServiceGroup, type Service } from '../../../base/lifecycle.js';
import { Controller } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { InformerSet } from '../informer-set.js';

const NAME = 'ingress-served-elsewhere';

export function whileServedElsewhere(deps: SharedDeps, create: (deps: SharedDeps) => Service[]): Service {
  const nodes = deps.informers.of(NODES);
  let running: Service | undefined;

  async function reconcile(): Promise<void> {
    if (!nodes.list().some(ingressSettingOf)) {
      await running?.stop();
      running = undefined;
    } else if (!running) {
      // The shared set takes no new informers or handlers after its start.
      const informers = new InformerSet(deps);
      const group = new ServiceGroup(NAME, [...create({ ...deps, informers }), informers], deps.log);
      await group.start();
      running = group;
    }
  }

  const controller = new Controller(deps, { name: NAME, waitFor: [nodes], reconcile });
  const wake = () => controller.queue.add(NAME);
  nodes.addHandler({
    onUpsert: (node, before) => (ingressSettingOf(node) === (before && ingressSettingOf(before)) ? undefined : wake()),
    onDelete: (node) => (ingressSettingOf(node) ? wake() : undefined),
  });
  return {
    name: NAME,
    start: () => controller.start(),
    async stop() {
      await controller.stop();
      await running?.stop();
    },
  };
}
