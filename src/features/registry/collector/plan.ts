/** Which images of the cluster's registry are in use, and which have been unused for too long. Pure. */
import type { Stored } from '../../../api/object.js';
import { isDigest, parseClusterImage, parseImageName, SHARED_NAMESPACE } from '../../../api/registry/names.js';
import { recordOf, UNUSED_SINCE, type ManifestRecord } from '../../../api/registry/records.js';
import type { ConfigMap, PodSpec } from '../../../api/types/core-v1.js';

const UNTAGGED_MS = 24 * 3_600_000;

export type UsedImage = NonNullable<ReturnType<typeof parseImageName>>;

export interface CollectionPlan {
  /** Records whose annotation is to be set, or removed. */
  readonly unused: readonly Stored<ConfigMap>[];
  readonly usedAgain: readonly Stored<ConfigMap>[];
  /** Tags first. */
  readonly expired: readonly Stored<ConfigMap>[];
}

const keyOf = (path: string, reference: string) => `${path} ${reference}`;

function imagesOf({
  containers = [],
  initContainers = [],
  ephemeralContainers = [],
  volumes = [],
}: Partial<PodSpec> = {}): string[] {
  const all = [...containers, ...initContainers, ...ephemeralContainers].map(({ image }) => image);
  return [...all, ...volumes.map(({ image }) => image?.reference)].flatMap((image) => image ?? []);
}

/**
 * Upstream kubelets pull from `PEER:6443`, under any name or address of a peer, and a pull secret may be for another
 * namespace. So every other host counts: a wrong match only keeps an image.
 */
function usedImage(namespace: string, image: string): ReturnType<typeof parseImageName> {
  const own = parseClusterImage(image);
  if (own) return [namespace, SHARED_NAMESPACE].includes(own.repository.namespace) ? own : undefined;
  const [host = '', ...path] = image.split('/');
  return /[.:]/.test(host) || host === 'localhost' ? parseImageName(path.join('/')) : undefined;
}

export const usedImages = (namespace: string, spec: PodSpec | undefined): UsedImage[] =>
  imagesOf(spec).flatMap((image) => usedImage(namespace, image) ?? []);

/** Only images that are marked so expire. `taggedMs` is how long an unused one with a tag is kept. */
export function planCollection(
  maps: readonly Stored<ConfigMap>[],
  images: readonly UsedImage[],
  nowMs: number,
  taggedMs: number,
): CollectionPlan {
  const manifests = new Map<
    string,
    { readonly map: Stored<ConfigMap>; readonly record: ManifestRecord; readonly tags: Stored<ConfigMap>[] }
  >();
  const targets = new Map<string, string>();
  for (const map of maps) {
    const record = recordOf(map);
    if (record?.kind === 'manifest')
      manifests.set(keyOf(record.repository.path, record.digest), { map, record, tags: [] });
  }
  const orphanedTags: Stored<ConfigMap>[] = [];
  const used = new Set<string>();
  for (const map of maps) {
    const record = recordOf(map);
    if (record?.kind !== 'tag') continue;
    targets.set(keyOf(record.repository.path, record.tag), record.digest);
    (manifests.get(keyOf(record.repository.path, record.digest))?.tags ?? orphanedTags).push(map);
  }
  for (const { repository, reference } of images) {
    const digest = isDigest(reference) ? reference : targets.get(keyOf(repository.path, reference));
    used.add(keyOf(repository.path, digest ?? ''));
  }
  // The entries of an index stay for as long as the index does.
  for (const { record } of manifests.values())
    for (const { digest } of record.manifests) used.add(keyOf(record.repository.path, digest));

  const plan = { unused: [] as Stored<ConfigMap>[], usedAgain: [] as Stored<ConfigMap>[], expired: orphanedTags };
  for (const [key, { map, record, tags }] of manifests) {
    const sinceMs = Date.parse(map.metadata.annotations?.[UNUSED_SINCE] ?? '');
    if (used.has(key) || !record.expires) plan.usedAgain.push(...(Number.isNaN(sinceMs) ? [] : [map]));
    else if (Number.isNaN(sinceMs)) plan.unused.push(map);
    else if (nowMs - sinceMs >= (tags.length > 0 ? taggedMs : UNTAGGED_MS)) plan.expired.push(...tags, map);
  }
  return plan;
}
