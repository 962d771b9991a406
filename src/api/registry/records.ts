/**
 * What the registry keeps in the cluster's state: one ConfigMap for each manifest and each tag. They are in
 * kube-system, because whoever writes a record can name any blob in it. The blobs, manifests included, are files on the
 * machines. Pure.
 */
import { createHash } from 'node:crypto';
import type { ConfigMap } from '../types/core-v1.js';
import { isDescriptor, type Descriptor, type ManifestContent } from './manifest.js';
import { isDigest, isTag, parseRepository, type Repository } from './names.js';

export const RECORD_NAMESPACE = 'kube-system';
/** The label of all records; its value is the image's namespace. */
export const RECORD_LABEL = 'registry.skein.dev/namespace';
/** On a manifest's record: since when no workload has named it. */
export const UNUSED_SINCE = 'registry.skein.dev/unused-since';

export interface ManifestRecord extends ManifestContent, Descriptor {
  readonly kind: 'manifest';
  readonly repository: Repository;
  /** It may be deleted when nothing uses it: a deployment has built it, or somebody has deleted its last tag. */
  readonly expires?: true;
}

export interface TagRecord {
  readonly kind: 'tag';
  readonly repository: Repository;
  readonly tag: string;
  readonly digest: string;
}

export type ImageRecord = ManifestRecord | TagRecord;

/** `reference` is a tag or a digest. */
export const recordName = ({ path }: Repository, reference: string): string =>
  `image-${createHash('sha256').update(`${path} ${reference}`).digest('hex').slice(0, 40)}`;

/**
 * The namespace is the record's effective owner: `namespaceUid` distinguishes it from a later namespace of the same
 * name.
 */
export function toConfigMap(record: ImageRecord, namespaceUid: string): ConfigMap {
  const { repository, digest } = record;
  const details =
    record.kind === 'tag'
      ? { tag: record.tag }
      : {
          mediaType: record.mediaType,
          size: String(record.size),
          blobs: JSON.stringify(record.blobs),
          manifests: JSON.stringify(record.manifests),
          ...(record.expires && { expires: 'true' }),
        };
  return {
    metadata: {
      namespace: RECORD_NAMESPACE,
      name: recordName(repository, record.kind === 'tag' ? record.tag : digest),
      labels: { [RECORD_LABEL]: repository.namespace },
      ownerReferences: [{ apiVersion: 'v1', kind: 'Namespace', name: repository.namespace, uid: namespaceUid }],
    },
    data: { repository: repository.path, digest, ...details },
  };
}

function descriptorsIn(text: string | undefined): Descriptor[] | undefined {
  try {
    const values: unknown = JSON.parse(text ?? '');
    return Array.isArray(values) && values.every(isDescriptor) ? values : undefined;
  } catch {
    return undefined;
  }
}

function decode({ metadata, data = {} }: ConfigMap): ImageRecord | undefined {
  const { digest, tag, mediaType } = data;
  const repository = parseRepository(data['repository'] ?? '');
  if (metadata.namespace !== RECORD_NAMESPACE || !repository || !isDigest(digest)) return undefined;
  if (metadata.name !== recordName(repository, tag ?? digest)) return undefined;
  if (tag !== undefined) return isTag(tag) ? { kind: 'tag', repository, tag, digest } : undefined;
  const [blobs, manifests, size] = [
    descriptorsIn(data['blobs']),
    descriptorsIn(data['manifests']),
    Number(data['size']),
  ];
  if (!blobs || !manifests || !Number.isSafeInteger(size) || !/^[\w./+-]+$/.test(mediaType ?? '')) return undefined;
  const expiry = data['expires'] === 'true' && ({ expires: true } as const);
  return { kind: 'manifest', repository, digest, size, mediaType: mediaType ?? '', blobs, manifests, ...expiry };
}

const decoded = new WeakMap<ConfigMap, ImageRecord | undefined>();

/** Undefined for a ConfigMap that is not a well-formed record. */
export function recordOf(map: ConfigMap): ImageRecord | undefined {
  if (!decoded.has(map)) decoded.set(map, decode(map));
  return decoded.get(map);
}

/** The size of every file that these records need, by digest. */
export function blobsOf(records: readonly (ImageRecord | undefined)[]): Map<string, number> {
  const all = records.flatMap((record) => (record?.kind === 'manifest' ? [record, ...record.blobs] : []));
  return new Map(all.map(({ digest, size }) => [digest, size]));
}
