/** Keeps this peer's certificate valid for the workers' addresses, and completes this machine's promotion. */
import { KUBELET_LABEL } from '../../../api/skein/node-kinds.js';
import { NODES } from '../../../api/resource.js';
import type { Node } from '../../../api/types/core-v1.js';
import { WORKER_ID, MESH_ANNOTATION, CA_ANNOTATION } from '../../../api/workers/nodes.js';
import type { ComponentBase } from '../../../client/component.js';
import { Controller } from '../../../client/controller.js';
import type { Informer } from '../../../client/informer.js';
import type { WorkerDirectory } from './directory.js';
import type { WorkersParts } from './parts.js';

/** Each is 6 bytes in every TLS handshake. */
const MAX_CERTIFIED_WORKERS = 256;
const CERTIFY_AFTER_MS = 500;
/** A certificate with many addresses is slow to make, so more joins are gathered for it. */
const CERTIFY_MS_PER_WORKER = 200;

/**
 * A worker's API port passes connections on to a peer, whose certificate must then be valid for the worker's address.
 */
export const workerAddresses = (directory: WorkerDirectory): string[] =>
  directory
    .list()
    .slice(0, MAX_CERTIFIED_WORKERS)
    .flatMap(({ address }) => address ?? []);

interface UpkeepParts extends Pick<WorkersParts, 'replica' | 'directory'> {
  readonly identity: Pick<WorkersParts['identity'], 'nodeName'>;
  readonly certificates: Pick<WorkersParts['certificates'], 'refresh'>;
  readonly mesh: { readonly peerMesh: { readonly selfId: string } };
  readonly api: Pick<WorkersParts['api'], 'client'>;
}

export function workerUpkeep(base: ComponentBase, parts: UpkeepParts, nodes: Informer<Node>) {
  const { certificates, replica, api, directory } = parts;
  const { nodeName } = parts.identity;
  const upkeep = new Controller(base, {
    name: 'workers',
    waitFor: [nodes],
    async reconcile() {
      await certificates.refresh();
      const isRegistered = replica.registry?.peers.some(({ id }) => id === parts.mesh.peerMesh.selfId) === true;
      if (!directory.named(nodeName)) return {};
      if (!isRegistered) return { requeueAfterMs: CERTIFY_AFTER_MS };
      // This machine was promoted. Without its id on the Node, its worker certificates are no longer valid.
      const annotations = { [WORKER_ID]: null, [MESH_ANNOTATION]: null, [CA_ANNOTATION]: null };
      await api.client.patch(NODES, '', nodeName, 'merge', {
        metadata: { labels: { [KUBELET_LABEL]: null }, annotations },
      });
      return {};
    },
  });
  function onWorkers(): void {
    const certified = directory.named(nodeName) ? 0 : Math.min(MAX_CERTIFIED_WORKERS, directory.size);
    upkeep.queue.addAfter('workers', CERTIFY_AFTER_MS + certified * CERTIFY_MS_PER_WORKER);
  }

  return { upkeep, onWorkers };
}
