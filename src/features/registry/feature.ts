/** The cluster's image registry on this peer. Its code is loaded when an image is first pushed or used. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { RECORD_LABEL, RECORD_NAMESPACE } from '../../api/registry/records.js';
import { CONFIGMAPS } from '../../api/resource.js';
import type { Feature } from '../feature.js';
import type { NodeDeps } from '../../node/kubelet/node-kubelet.js';
import { registryImagesController } from './collector/controller.js';
import { registryRoutes } from './server/routes.js';
import { ServiceGroup, type Service } from '../../base/lifecycle.js';
import { Controller } from '../../client/controller.js';
import { Informer } from '../../client/informer.js';
import type { ClusterImages } from '../../node/images/cluster-images.js';
import { lazyHandlers } from '../../client/node-calls/calls.js';
import type { RegistryParts, RegistrySettings } from './parts.js';

const KEY = 'blobs';
/** The copies of a machine that has died are replaced within this time. */
const SWEEP_MS = 60_000;

export interface Registry extends Feature {
  /** For copies from and to linked clusters. */
  readonly own: () => Promise<RegistryParts['own']>;
  readonly images: ClusterImages;
  /** For backups. */
  readonly parts: () => Promise<Pick<RegistryParts, 'store' | 'blobs'>>;
}

export function createRegistry(
  deps: NodeDeps,
  settings: RegistrySettings & { readonly isCurrent: () => boolean },
): Registry {
  const directory = join(settings.config.dataDir, 'registry');
  const records = new Informer(deps, CONFIGMAPS, {
    namespace: RECORD_NAMESPACE,
    labelSelector: RECORD_LABEL,
  });
  const keeper = new Controller(deps, {
    name: 'registry',
    waitFor: [records],
    async reconcile() {
      // A replica that is behind would take new blobs for garbage.
      if (settings.isCurrent()) await (await load()).sweep(records.list());
      return { requeueAfterMs: SWEEP_MS };
    },
  });
  let parts: Promise<RegistryParts> | undefined;
  function load(): Promise<RegistryParts> {
    if (!parts) keeper.queue.add(KEY);
    return (parts ??= import('./parts.js').then(({ registryParts }) => registryParts(deps, settings, directory)));
  }
  records.addHandler({ onUpsert: () => keeper.queue.add(KEY) });
  if (existsSync(directory)) keeper.queue.add(KEY);
  const loaded: Service = {
    name: 'registry-parts',
    start: () => Promise.resolve(),
    stop: async () => (await parts)?.stop(),
  };
  const endpoints = new Set([`127.0.0.1:${settings.config.registryPort}`]);
  return {
    services: { beforeNode: new ServiceGroup('registry', [keeper, records, loaded], deps.log) },
    controller: (shared) => registryImagesController(shared, settings.config.registryRetentionDays),
    parts: load,
    routes: registryRoutes(async () => (await load()).handlers),
    own: async () => (await load()).own,
    nodeHandlers: lazyHandlers('blobs', async () => (await load()).blobHandlers),
    images: {
      async locate(image, namespace) {
        const located = await (await load()).locate(image, namespace);
        endpoints.add(located.reference.slice(0, located.reference.indexOf('/')));
        return located;
      },
      isEndpoint: (domain) => endpoints.has(domain),
    },
  };
}
