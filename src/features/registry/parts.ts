/** Wires the parts of the image registry. */
import { setMaxListeners } from 'node:events';
import { blobsOf, recordOf } from '../../api/registry/records.js';
import type { ConfigMap } from '../../api/types/core-v1.js';
import type { NodeCalls } from '../../client/node-calls/calls.js';
import type { NodeDeps } from '../../node/kubelet/node-kubelet.js';
import { DistributionApi } from './server/handlers.js';
import { Uploads } from './server/uploads.js';
import { BlobStore } from './blobs/blob-store.js';
import { Catalog } from './blobs/catalog.js';
import { BlobKeeper } from './blobs/keeper.js';
import { locateImage } from './blobs/locate.js';
import { LoopbackRegistry } from './blobs/loopback.js';
import { localReader, type OwnRegistry } from './blobs/reader.js';
import { blobHandlers, SharedBlobs } from './blobs/shared-blobs.js';

export interface RegistrySettings {
  readonly config: Readonly<Record<'registryPort' | 'registryGigabytes' | 'registryRetentionDays', number>> & {
    readonly dataDir: string;
  };
  readonly nodeName: string;
  /** The other live peers. */
  readonly peerServers: () => readonly { readonly name: string }[];
  readonly calls: NodeCalls;
}

export type RegistryParts = ReturnType<typeof registryParts>;

export function registryParts(deps: NodeDeps, settings: RegistrySettings, directory: string) {
  const { config, nodeName } = settings;
  const stopping = new AbortController();
  setMaxListeners(0, stopping.signal);
  const store = new BlobStore(deps.random, directory);
  const others = () => settings.peerServers().map(({ name }) => name);
  const peers = { self: nodeName, others, calls: settings.calls, signal: stopping.signal };
  const blobs = new SharedBlobs(store, peers, deps.log);
  const catalog = new Catalog(deps.client);
  const uploads = new Uploads({ ...deps, store });
  const reader = localReader(catalog, blobs, (owner, digest) => uploads.sizeOf(owner, digest));
  const loopback = new LoopbackRegistry({ ...deps, reader }, config.registryPort);
  const keeper = new BlobKeeper({ ...deps, self: nodeName, store, blobs });
  const missing = deps.metrics.gauge(
    'skein_registry_missing_blobs',
    'Blobs that this peer is to keep and could not fetch',
  );
  const handlers = new DistributionApi({ catalog, store, blobs, uploads, reader }, config.registryGigabytes * 2 ** 30);
  const own: OwnRegistry = {
    ...reader,
    addBlob: (namespace, blob, content) => handlers.addBlob(namespace, blob, content),
    addManifest: (push) => handlers.addManifest(push),
  };
  return {
    store,
    blobs,
    handlers,
    blobHandlers: blobHandlers(store),
    own,
    locate: (image: string, namespace: string) => locateImage(reader, loopback, image, namespace),
    sweep: async (records: readonly ConfigMap[]) => missing.set(await keeper.sweep(blobsOf(records.map(recordOf)))),
    async stop() {
      stopping.abort();
      uploads.stop();
      await loopback.stop();
    },
  };
}
