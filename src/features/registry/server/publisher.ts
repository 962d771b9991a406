/**
 * Accepts a manifest: checks that the namespace has all it refers to, copies that to a second machine, and only then
 * records it.
 */
import { createHash } from 'node:crypto';
import { Readable } from 'node:stream';
import { RegistryError } from '../../../api/registry/errors.js';
import { parseManifest } from '../../../api/registry/manifest.js';
import { isDigest, isTag, type Repository } from '../../../api/registry/names.js';
import { blobsOf, type ImageRecord, type ManifestRecord } from '../../../api/registry/records.js';
import type { BlobStore } from '../blobs/blob-store.js';
import type { Catalog } from '../blobs/catalog.js';
import type { SharedBlobs } from '../blobs/shared-blobs.js';
import type { Uploads } from './uploads.js';

/** Manifests and tags together. */
const MAX_RECORDS_PER_NAMESPACE = 2000;
/** Each takes about 100 bytes in every peer's store, where no ResourceQuota counts it. */
const MAX_REFERENCES_PER_NAMESPACE = 50_000;

export interface PublisherDeps {
  readonly catalog: Catalog;
  readonly store: BlobStore;
  readonly blobs: SharedBlobs;
  readonly uploads: Uploads;
}

export interface Push {
  readonly repository: Repository;
  readonly reference: string;
  readonly bytes: Buffer;
  readonly contentType: string;
  /** A deployment has built it, and can do so again. */
  readonly isBuilt?: boolean;
}

const referencesIn = (records: readonly ImageRecord[]) =>
  records.reduce((sum, one) => sum + (one.kind === 'manifest' ? one.blobs.length + one.manifests.length : 0), 0);

function checkReferences(
  manifest: ManifestRecord,
  present: readonly ImageRecord[],
  uploaded: (digest: string) => number | undefined,
): void {
  const { path } = manifest.repository;
  const known = blobsOf(present);
  const siblings = blobsOf(present.filter((one) => one.repository.path === path).map((one) => ({ ...one, blobs: [] })));
  const unknown =
    manifest.blobs.find(({ digest, size }) => (uploaded(digest) ?? known.get(digest)) !== size) ??
    manifest.manifests.find(({ digest, size }) => siblings.get(digest) !== size);
  if (unknown)
    throw new RegistryError(
      'MANIFEST_BLOB_UNKNOWN',
      `${unknown.digest} with ${unknown.size} bytes was not pushed to ${path}`,
    );
}

/** `isRedundant` is false if a second machine is up but did not take its copy. */
export async function publish(
  { catalog, store, blobs, uploads }: PublisherDeps,
  { repository, reference, bytes, contentType, isBuilt }: Push,
): Promise<{ readonly digest: string; readonly isRedundant: boolean }> {
  const digest = `sha256:${createHash('sha256').update(bytes).digest('hex')}`;
  if (isDigest(reference) ? reference !== digest : !isTag(reference))
    throw new RegistryError('MANIFEST_INVALID', `the reference is neither a tag nor the manifest's digest, ${digest}`);
  const manifest: ManifestRecord = {
    kind: 'manifest',
    repository,
    digest,
    size: bytes.length,
    ...parseManifest(bytes, contentType),
  };
  const owner = await catalog.uidOf(repository.namespace);
  const present = await catalog.records(repository.namespace);
  if (present.length >= MAX_RECORDS_PER_NAMESPACE)
    throw new RegistryError('DENIED', `the namespace has ${MAX_RECORDS_PER_NAMESPACE} manifests and tags: delete some`);
  if (referencesIn([...present, manifest]) > MAX_REFERENCES_PER_NAMESPACE)
    throw new RegistryError(
      'DENIED',
      `the namespace's manifests would list more than ${MAX_REFERENCES_PER_NAMESPACE} layers: delete some`,
    );
  checkReferences(manifest, present, (blob) => uploads.sizeOf(owner, blob));
  await store.put(digest, { size: bytes.length, content: Readable.from([bytes]) });
  let isRedundant = true;
  for (const blob of [...manifest.blobs, manifest]) {
    if (await blobs.replicate(blob)) continue;
    isRedundant = false;
    if ((await blobs.nearestHolder(blob.digest)) === undefined)
      throw new RegistryError('MANIFEST_BLOB_UNKNOWN', `no machine that is up has ${blob.digest}: push again`);
  }
  // A build that gives an image which somebody has pushed does not take it over.
  const isKept = present.some(
    (one) =>
      one.kind === 'manifest' && one.digest === digest && one.repository.path === repository.path && !one.expires,
  );
  await catalog.put(isBuilt && !isKept ? { ...manifest, expires: true } : manifest, owner);
  if (reference !== digest) await catalog.put({ kind: 'tag', repository, tag: reference, digest }, owner);
  uploads.forget(
    owner,
    manifest.blobs.map((blob) => blob.digest),
  );
  return { digest, isRedundant };
}
