/** Loads the sharing of volumes over NFS once a volume needs it. */
import type { Service } from '../../base/lifecycle.js';
import { errorText } from '../../base/log.js';
import { PODS } from '../../api/resource.js';
import { isSharedOverNfs } from '../../api/storage/claims.js';
import type { Node, PersistentVolume } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import { Informer } from '../../client/informer.js';
import type { NfsSharing, NfsSharingDeps } from './sharing.js';
import { exportedVolumes } from '../replicated/volume-users.js';
import { lazyHandlers, type NodeHandlers } from '../../client/node-calls/calls.js';

export interface LazyNfsSharing extends Service {
  readonly handlers: NodeHandlers;
  readonly mount: NfsSharing['mounts']['mount'];
  /** Stops serving a volume that is to be deleted. */
  readonly unexport: (volume: string) => Promise<void>;
  readonly isServing: () => boolean;
}

export function lazyNfsSharing(
  deps: NfsSharingDeps & {
    readonly client: Client;
    readonly volumes: Informer<PersistentVolume>;
    readonly nodes: Informer<Node>;
    readonly leasesSynced: Promise<void>;
  },
  nodeName: string,
  dataDir: string,
): LazyNfsSharing {
  let loading: Promise<NfsSharing> | undefined;
  let sharing: NfsSharing | undefined;
  let isStopped = false;
  const pods = new Informer(deps, PODS, { fieldSelector: `spec.nodeName=${nodeName}` });
  const load = () =>
    (loading ??= (async () => {
      const module = await import('./sharing.js');
      // Until the caches have synced, every volume seems to be gone, and its server would be stopped.
      await Promise.all([deps.volumes.synced, deps.nodes.synced, deps.leasesSynced]);
      sharing = new module.NfsSharing({ ...deps, pods }, nodeName, dataDir);
      if (isStopped) sharing.stop();
      else await pods.start();
      return sharing;
    })());
  const begin = () =>
    void load().catch((error: unknown) => deps.log.error('failed to load NFS sharing', { error: errorText(error) }));
  return {
    name: 'volumes/nfs',
    async start() {
      deps.volumes.addHandler({ onUpsert: (volume) => (isSharedOverNfs(volume) ? begin() : undefined) });
      if ((await exportedVolumes(dataDir)).length > 0) begin();
    },
    async stop() {
      isStopped = true;
      sharing?.stop();
      await pods.stop();
    },
    handlers: lazyHandlers('nfs', async () => (await load()).exports.handlers),
    mount: async (...args) => (await load()).mounts.mount(...args),
    isServing: () => sharing?.exports.isServing === true,
    unexport: async (volume) => (await loading)?.exports.remove(volume),
  };
}
