/** Wires the parts of the image registry. */
import { once, setMaxListeners } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { blobsOf, recordOf } from '../api/registry/records.js';
import type { ConfigMap } from '../api/types/core-v1.js';
import { DistributionApi } from './server/handlers.js';
import { Uploads } from './server/uploads.js';
import type { OwnRegistry } from '../federation/images/registry-copies.js';
import { BlobStore } from './blobs/blob-store.js';
import { Catalog } from './blobs/catalog.js';
import { BlobKeeper } from './blobs/keeper.js';
import { locateImage } from './blobs/locate.js';
import { LoopbackRegistry } from './blobs/loopback.js';
import { localReader } from './blobs/reader.js';
import { SharedBlobs, type BlobPeers } from './blobs/shared-blobs.js';
import type { NodeDeps } from '../agent/kubelet.js';
import type { NodeSettings } from '../agent/node-settings.js';

export type RegistrySettings = Pick<NodeSettings, 'config' | 'nodeName' | 'peerServers'> & {
  readonly sites: Pick<NodeSettings['sites'], 'servers'>;
};

export type RegistryParts = ReturnType<typeof registryParts>;

/** Without a byte in either direction. A peer that is sent a blob syncs it to disk before it answers. */
const SILENCE_MS = { HEAD: 5_000, GET: 60_000, PUT: 300_000 };

function blobPeers({ nodeName, peerServers, sites }: RegistrySettings, signal: AbortSignal): BlobPeers {
  return {
    self: nodeName,
    others: () => peerServers().map(({ name }) => name),
    async request(peer, method, path, body) {
      const server = sites.servers.kubelet(peer);
      if (!server) throw new Error(`the address of ${peer} is not known`);
      const headers = body ? { 'Content-Length': body.size } : {};
      const request = httpsRequest({ ...server, method, path, headers, signal, timeout: SILENCE_MS[method] });
      request.on('timeout', () => request.destroy(new Error(`${peer} does not answer`)));
      // After the response has begun, its reader sees the failure.
      request.on('error', () => undefined);
      if (body) body.content.on('error', (error) => request.destroy(error)).pipe(request);
      else request.end();
      return ((await once(request, 'response')) as [IncomingMessage])[0];
    },
  };
}

export function registryParts(deps: NodeDeps, settings: RegistrySettings, directory: string) {
  const { config, nodeName } = settings;
  const stopping = new AbortController();
  setMaxListeners(0, stopping.signal);
  const store = new BlobStore(deps.random, directory);
  const blobs = new SharedBlobs(store, blobPeers(settings, stopping.signal), deps.log);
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
