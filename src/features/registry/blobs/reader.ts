/** Reading the registry: what both its API and a node's loopback endpoint answer to GET and HEAD. */
import type { OutgoingHttpHeaders } from 'node:http';
import type { Readable } from 'node:stream';
import { RegistryError } from '../../../api/registry/errors.js';
import type { Descriptor } from '../../../api/registry/manifest.js';
import type { Repository } from '../../../api/registry/names.js';
import { blobsOf } from '../../../api/registry/records.js';
import type { Catalog } from './catalog.js';
import type { SharedBlobs } from './shared-blobs.js';

export interface Content extends Descriptor {
  readonly mediaType: string;
  open(): Promise<Readable>;
}

/** Both methods throw a {@link RegistryError} for content that does not exist. */
export interface RegistryReader {
  manifest(repository: Repository, reference: string): Promise<Content>;
  blob(repository: Repository, digest: string): Promise<Content>;
}

export const headersOf = ({ mediaType, size, digest }: Content): OutgoingHttpHeaders => ({
  'Content-Type': mediaType,
  'Content-Length': size,
  'Docker-Content-Digest': digest,
  // The dashboard shares this origin, and a blob is arbitrary user content.
  'X-Content-Type-Options': 'nosniff',
});

/** A namespace sees only the blobs of its own manifests, and those that it has just sent according to `uploaded`. */
export function localReader(
  catalog: Catalog,
  blobs: SharedBlobs,
  uploaded: (namespaceUid: string, digest: string) => number | undefined,
): RegistryReader {
  const contentOf = (descriptor: Descriptor, mediaType: string): Content => ({
    digest: descriptor.digest,
    size: descriptor.size,
    mediaType,
    open: async () => (await blobs.open(descriptor)).content,
  });
  return {
    async manifest(repository, reference) {
      const record = await catalog.resolve(repository, reference);
      return contentOf(record, record.mediaType);
    },
    async blob({ namespace }, digest) {
      const owner = await catalog.findUid(namespace);
      const size =
        (owner === undefined ? undefined : uploaded(owner, digest)) ??
        blobsOf(await catalog.records(namespace)).get(digest);
      // A blob that no live machine has counts as unknown, so that pushing the image again restores it.
      if (size === undefined || (await blobs.nearestHolder(digest)) === undefined)
        throw new RegistryError('BLOB_UNKNOWN', `no machine that is up has ${digest} for the namespace ${namespace}`);
      return contentOf({ digest, size }, 'application/octet-stream');
    },
  };
}

/** This cluster's registry. */
export interface OwnRegistry extends RegistryReader {
  addBlob(namespace: string, blob: Descriptor, content: Readable): Promise<void>;
  addManifest(push: {
    repository: Repository;
    reference: string;
    bytes: Buffer;
    contentType: string;
  }): Promise<unknown>;
}
