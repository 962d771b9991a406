/**
 * Federation on this peer. Its code is loaded when the cluster has a link or a link token, or an administrator asks for
 * one.
 */
import type { Feature } from '../feature.js';
import { linkRoutes } from './routes.js';
import { serviceUnavailable } from '../../api/errors.js';
import { LINK_LABEL, LINK_NAMESPACE, LINK_UPGRADE_PATH } from '../../api/skein/links.js';
import { SECRETS } from '../../api/resource.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText } from '../../base/log.js';
import { Informer } from '../../client/informer.js';
import type { FederationParts, FederationSettings } from './parts.js';
import type { NodeDeps } from '../../node/kubelet/node-kubelet.js';

const unavailable = () => serviceUnavailable('this peer is starting, stopping or in safe mode');

export function createFederation(deps: NodeDeps, settings: FederationSettings): Feature {
  const records = new Informer(deps, SECRETS, { namespace: LINK_NAMESPACE, labelSelector: LINK_LABEL });
  const terms = new Set<(parts: FederationParts) => void>();
  const failed = (error: unknown) => deps.log.error('federation could not start', { error: errorText(error) });
  let isRunning = false;
  let loading: Promise<FederationParts> | undefined;
  let loaded: FederationParts | undefined;
  const stopped = Promise.withResolvers<undefined>();

  function load(): Promise<FederationParts> {
    if (!isRunning) return Promise.reject(unavailable());
    return (loading ??= import('./parts.js').then(async ({ federationParts }) => {
      const parts = federationParts(deps, settings);
      // The start waits for the store, which may never answer while the agent stops.
      void stopped.promise.then(() => (loaded ? undefined : parts.service.stop()));
      await parts.service.start();
      if (!isRunning) await parts.service.stop();
      loaded = parts;
      for (const begin of terms) begin(parts);
      return parts;
    }));
  }
  records.addHandler({ onUpsert: () => void (loading ?? load().catch(failed)).catch(() => undefined) });

  function whileElected(term: NodeDeps): Service {
    let started: Promise<Service | void> | undefined;
    const begin = (parts: FederationParts) => {
      const service = parts.whileElected(term);
      started = service.start().then(() => service, failed);
    };
    return {
      name: 'federation',
      start() {
        if (loaded) begin(loaded);
        else terms.add(begin);
        return Promise.resolve();
      },
      async stop() {
        terms.delete(begin);
        await (await started)?.stop();
      },
    };
  }

  return {
    // Links are unavailable until the feature has started, and in safe mode.
    services: {
      beforeNode: {
        name: 'federation',
        start() {
          isRunning = true;
          return records.start();
        },
        async stop() {
          isRunning = false;
          stopped.resolve(undefined);
          await records.stop();
          await loaded?.service.stop();
        },
      },
    },
    whileElected,
    warnings: () => ({ FederationDegraded: loaded?.warnings() ?? [] }),
    routes: linkRoutes({
      async list() {
        if (!isRunning || !records.hasSynced) throw unavailable();
        return (await loading)?.links.list().map((link) => link.summary()) ?? [];
      },
      administration: async () => (await load()).links.administration,
    }),
    upgrade(path, socket) {
      if (path !== LINK_UPGRADE_PATH || !loaded) return false;
      loaded.links.accept(socket);
      return true;
    },
  };
}
