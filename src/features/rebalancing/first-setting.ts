/**
 * Switches rebalancing on in a cluster that this machine has just created. No other peer ever writes a default, and
 * this one only once, so an upgrade, a restore or a merge cannot switch it on.
 */
import { isAlreadyExists, isNotFound } from '../../api/errors.js';
import { switchConfigMap } from '../../api/skein/rebalancing.js';
import { CONFIGMAPS } from '../../api/resource.js';
import type { Service } from '../../base/lifecycle.js';
import type { Client } from '../../client/client.js';
import { Controller, type ControllerDeps } from '../../client/controller.js';

/** The retry interval while the cluster has no namespaces yet, in milliseconds. */
const FOUNDING_MS = 200;

export function firstSetting(deps: ControllerDeps & { readonly client: Client }, onDone: () => Promise<void>): Service {
  const controller = new Controller(deps, {
    name: 'rebalancing-default',
    waitFor: [],
    async reconcile() {
      try {
        await deps.client.create(CONFIGMAPS, switchConfigMap(true));
      } catch (error) {
        if (isNotFound(error)) return { requeueAfterMs: FOUNDING_MS };
        if (!isAlreadyExists(error)) throw error;
      }
      return onDone();
    },
  });
  controller.queue.add('default');
  return controller;
}
