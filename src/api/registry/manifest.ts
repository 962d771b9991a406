/** Reads what an OCI or Docker manifest or index refers to. Pure. */
import { isRecord } from '../../base/is-record.js';
import { RegistryError } from './errors.js';
import { isDigest } from './names.js';

export const OCI_MANIFEST = 'application/vnd.oci.image.manifest.v1+json';
const MANIFESTS = new Set([OCI_MANIFEST, 'application/vnd.docker.distribution.manifest.v2+json']);
const INDEXES = new Set([
  'application/vnd.oci.image.index.v1+json',
  'application/vnd.docker.distribution.manifest.list.v2+json',
]);

export const MAX_MANIFEST_BYTES = 1024 * 1024;
const MAX_REFERENCES = 256;

export interface Descriptor {
  readonly digest: string;
  readonly size: number;
}

export interface ManifestContent {
  readonly mediaType: string;
  /** The configuration and the layers. */
  readonly blobs: readonly Descriptor[];
  /** The entries of an index. */
  readonly manifests: readonly Descriptor[];
}

const invalid = (why: string) => new RegistryError('MANIFEST_INVALID', `invalid manifest: ${why}`);

export const isDescriptor = (value: unknown): value is Descriptor =>
  isRecord(value) && isDigest(value['digest']) && Number.isSafeInteger(value['size']) && Number(value['size']) >= 0;

function descriptors(values: unknown): Descriptor[] {
  if (!Array.isArray(values)) throw invalid('it has no list of layers or manifests');
  if (values.length > MAX_REFERENCES) throw invalid(`it refers to more than ${MAX_REFERENCES} blobs`);
  return values.map((value: unknown) => {
    if (!isDescriptor(value)) throw invalid('each reference needs a sha256 digest and a size');
    // A runtime would fetch such a layer from any URL in the manifest.
    if ('urls' in value) throw invalid('layers at other URLs are not supported');
    return { digest: value.digest, size: value.size };
  });
}

/** Throws a {@link RegistryError}. */
export function parseManifest(bytes: Buffer, contentType: string): ManifestContent {
  let value: unknown;
  try {
    value = JSON.parse(bytes.toString());
  } catch {
    throw invalid('it is not JSON');
  }
  if (!isRecord(value) || value['schemaVersion'] !== 2) throw invalid('schemaVersion must be 2');
  const mediaType = contentType.split(';')[0]?.trim() ?? '';
  if ((value['mediaType'] ?? mediaType) !== mediaType) throw invalid('its mediaType differs from the Content-Type');
  if (INDEXES.has(mediaType)) return { mediaType, blobs: [], manifests: descriptors(value['manifests']) };
  if (!MANIFESTS.has(mediaType))
    throw invalid(`the media type ${JSON.stringify(mediaType.slice(0, 100))} is not supported`);
  return { mediaType, blobs: [...descriptors([value['config']]), ...descriptors(value['layers'])], manifests: [] };
}
