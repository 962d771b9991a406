/**
 * The images of the cluster's registry on a worker, which keeps no blobs. The code is loaded when a pod first names
 * one.
 */
import { join } from 'node:path';
import { RegistryError } from '../../../api/registry/errors.js';
import type { Service } from '../../../base/lifecycle.js';
import type { HttpConnection } from '../../../client/http-connection.js';
import type { ClusterImages } from '../../../node/images/cluster-images.js';
import type { RegistryReader } from '../../registry/blobs/reader.js';
import { readIfPresent, writePrivate } from './files.js';
import type { NodeDeps } from '../../../node/kubelet/node-kubelet.js';
import { WORKER_DIRECTORY } from '../../../security/ca/has-identity.js';

const MAX_REMEMBERED = 512;

/** Remembers which digest each tag had, so that a pod whose image is on the machine starts with no peer in reach. */
async function remembering(reader: RegistryReader, path: string): Promise<RegistryReader> {
  const digests = new Map(JSON.parse((await readIfPresent(path)) ?? '[]') as [string, `sha256:${string}`][]);
  let saving = Promise.resolve();
  return {
    blob: (repository, digest) => reader.blob(repository, digest),
    async manifest(repository, reference) {
      const key = `${repository.path} ${reference}`;
      try {
        const content = await reader.manifest(repository, reference);
        if (digests.get(key) === content.digest) return content;
        digests.delete(key);
        digests.set(key, content.digest as `sha256:${string}`);
        const text = JSON.stringify([...digests].slice(-MAX_REMEMBERED));
        // A full disk must not keep the pod from starting now.
        await (saving = saving.then(() => writePrivate(path, [text])).catch(() => undefined));
        return content;
      } catch (error) {
        const digest = digests.get(key);
        if (!digest || !(error instanceof RegistryError) || error.code !== 'UNAVAILABLE') throw error;
        return { digest, size: 0, mediaType: '', open: () => Promise.reject(error) };
      }
    },
  };
}

export function createWorkerImages(
  deps: NodeDeps,
  { dataDir, registryPort }: { readonly dataDir: string; readonly registryPort: number },
  connection: () => HttpConnection,
): { readonly images: ClusterImages; readonly service: Service } {
  async function load() {
    const [{ remoteRegistry }, { LoopbackRegistry }, { locateImage }] = await Promise.all([
      import('./remote-registry.js'),
      import('../../registry/blobs/loopback.js'),
      import('../../registry/blobs/locate.js'),
    ]);
    const reader = remoteRegistry(connection);
    const tags = await remembering(reader, join(dataDir, WORKER_DIRECTORY, 'images.json'));
    const loopback = new LoopbackRegistry({ ...deps, reader }, registryPort);
    return { loopback, locate: (image: string, namespace: string) => locateImage(tags, loopback, image, namespace) };
  }
  let parts: ReturnType<typeof load> | undefined;
  const endpoints = new Set([`127.0.0.1:${registryPort}`]);
  return {
    service: { name: 'registry', start: () => Promise.resolve(), stop: async () => (await parts)?.loopback.stop() },
    images: {
      async locate(image, namespace) {
        const located = await (await (parts ??= load())).locate(image, namespace);
        endpoints.add(located.reference.slice(0, located.reference.indexOf('/')));
        return located;
      },
      isEndpoint: (domain) => endpoints.has(domain),
    },
  };
}
